# SPDX-License-Identifier: GPL-2.0-or-later
"""Serves Debian's packages to the hosts, which cannot reach the mirror."""

from kmrtest import build
from kmrtest.hosts import machines, ssh
from kmrtest.lab import base

DIRECTORY = base.DATA + "/mirror"
ADDRESS = base.address("storage", 100)


def offer(hosts, *arguments):
    """Serves what `apt-get install` with these arguments needs on hosts[0]."""
    if not base.pid_of("mirror"):
        base.start("mirror", machines.in_switch(
            "python3", "-m", "http.server", "--directory", DIRECTORY, "80"))
    base.run([build.TESTS / "system/download-packages",
              base.settings()["release"], DIRECTORY, *arguments],
             text=ssh.run(hosts[0], "cat /var/lib/dpkg/status") + "\n")
    ssh.on_each(hosts, ssh.run, "cat >/etc/apt/sources.list; "
                f"""echo 'Acquire::http::Proxy::{ADDRESS} "DIRECT";' """
                ">/etc/apt/apt.conf.d/lab",
                f"deb [trusted=yes] http://{ADDRESS} ./\n")


def install(hosts, *packages):
    arguments = "--no-install-recommends", *packages
    offer(hosts, *arguments)
    # A new initrd would take minutes, and no host boots from its own.
    ssh.on_each(hosts, ssh.run, "echo update_initramfs=no "
                ">/etc/initramfs-tools/update-initramfs.conf")
    ssh.on_each(hosts, ssh.run, "apt-get update && DEBIAN_FRONTEND="
                f"noninteractive apt-get install --yes {' '.join(arguments)}")
