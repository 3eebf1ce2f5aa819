# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the manual's commands in containers, which need no tuning of pcs."""

import re

from kmrtest.hosts import install, ssh, state
from kmrtest.hosts.machines import HOSTS
from kmrtest.lab import base


def run(host, script):
    """Runs a block of commands, each of which must succeed."""
    state.log(f"{host}: {script.strip()}")
    # For the cipher, see install.FENCE_DEVICE.
    script = script.replace("lanplus=1", "lanplus=1 cipher=3")
    return ssh.run(host, f"set -e\n{script}")


def crmsh_variant(block):
    """Returns the commands that a block has in comments."""
    return "\n".join(re.findall(r"^# (.*)", block, re.M))


def install_packages(hosts):
    """Installs the packages in /root, with timeouts for a busy machine."""
    ssh.on_each(hosts, run, install.cluster_commands()[0][1])
    ssh.on_each(hosts, ssh.run, "cat >>/etc/kemari/kemari.conf",
                install.KEMARI_CONF)


def create_cluster(nodes=HOSTS):
    numbers = " ".join(str(base.number_of(node)) for node in nodes)
    for hosts, command in install.cluster_commands()[1:]:
        ssh.on_each(nodes[:len(hosts)], run,
                    command.replace(" ".join(HOSTS), " ".join(nodes))
                    .replace("1 2 3", numbers))


def adopt(hosts=HOSTS):
    """Boots vm0 on node1 with Debian's QEMU, and protects it."""
    ssh.on_each(hosts, install.create_vm, "replicated")
    install.boot_plain_guest()
    (_, command), = install.vm_commands("replicated")
    run("node1", command)
