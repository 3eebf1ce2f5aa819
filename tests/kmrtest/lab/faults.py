# SPDX-License-Identifier: GPL-2.0-or-later
"""Injects faults into the lab. Faults of links are in net.py."""

import os
import signal

from kmrtest.lab import base, cluster, net, pair, power


def signal_qemu(node, number=signal.SIGKILL, vm="vm0"):
    pair.shell(node, f"kill -{number:d} {pair.qemu_pid(node, vm)}")


def signal_service(node, name, number=signal.SIGKILL):
    pair.shell(node, f"read -r pid _ </run/lab/{name}; kill -{number:d} $pid")


def power_off(node):
    """Cuts a node's power. The cluster fences the node, which boots it."""
    power.command(f"off {node}")


def vanish(node):
    """Cuts the power of a node and of its fence device, until power_on()."""
    power.command(f"vanish {node}")


def power_on(node):
    power.command(f"on {node}")


def repair():
    """Restores all links and nodes, and waits until the cluster is whole."""
    for node in base.nodes():
        power_on(node)
        for link in base.LINKS:
            if net.is_cut(node, link) or os.path.exists(
                    net.degrade_file(node, link)):
                net.heal(node, link)
    cluster.wait_for_cluster()
