# SPDX-License-Identifier: GPL-2.0-or-later
"""Installs emulators on the lab's nodes, with dpkg and the real scripts."""

import time

from kmrtest import debian
from kmrtest.lab import base, cluster, disks, faults, pair

# With these settings, kemarid chooses among the installed packages.
SETTINGS = "[engine]\nemulator =\n"
LAB_OPTIONS = {
    "why": "the emulator comes from a package, and the timeouts are relaxed",
    "token_ms": cluster.RELAXED_TIMEOUTS["token_ms"],
    "settings": cluster.RELAXED_TIMEOUTS["settings"] + SETTINGS}
PATH = "/usr/libexec/kemari/qemu-system-x86_64-{}"


def install(program, release="10.0", nodes=None):
    """Installs `program` as a new version of kemari-qemu-`release`."""
    package = debian.repack_emulator(
        program, release, time.monotonic_ns(),
        disks.live_path(pair.powered_nodes()[0], base.SHARED))
    for node in nodes or pair.powered_nodes():
        # The nodes share this machine's kernel, and must load no profile.
        faults.install_wrapper(node, "aa-enabled", "#!/bin/false")
        pair.on(node, "dpkg", "--force-unsafe-io", "--install",
                f"{base.SHARED}/{package.name}")
    package.unlink()


def running(vm="vm0"):
    """Returns the files that the primary and the standby run, by the kernel."""
    return [pair.on(node, "readlink",
                    f"/proc/{pair.qemu_pid(node, vm)}/exe").strip()
            for node in pair.sides(vm)]
