# SPDX-License-Identifier: GPL-2.0-or-later
"""Injects faults into the lab. Faults of links are in net.py."""

import contextlib
import os
import signal

from kmrtest.component import HANG
from kmrtest.lab import base, cluster, net, pair, power, timeline
from kmrtest.wait import Timeout, wait_for


def signal_qemu(node, number=signal.SIGKILL, vm="vm0"):
    pair.shell(node, f"kill -{number:d} {pair.qemu_pid(node, vm)}")


def signal_service(node, name, number=signal.SIGKILL):
    pair.shell(node, f"read -r pid _ </run/lab/{name}; kill -{number:d} $pid")


def pause(node, seconds):
    """Stops all processes in the node's PID namespace for a while."""
    pair.shell(node, f"kill -STOP -1; sleep {seconds}; kill -CONT -1")


def systemctl(node, action, name):
    pair.on(node, "systemctl", action, name)


def install_wrapper(node, name, script):
    """Puts a script before the program `name` in the node's PATH."""
    pair.on(node, "sh", "-ec", 'echo "$1" >$0; chmod +x $0; sync $0',
            f"/usr/local/sbin/{name}", script)


@contextlib.contextmanager
def hung(node, directory):
    """Covers `directory` with a file system that never answers."""
    with cluster.spawn(node, "sh", "-ec", HANG, directory) as mount:
        assert mount.stdout.readline()
        yield


def power_off(node):
    """Cuts a node's power. The cluster fences the node, which boots it."""
    power.command(f"off {node}")


def vanish(node):
    """Cuts the power of a node and of its fence device, until power_on()."""
    power.command(f"vanish {node}")


def blackout(*nodes):
    """Makes the nodes vanish, so that none of them sees another one fail."""
    for node in nodes:
        net.silence(node)
    for node in nodes:
        vanish(node)


def power_on(node):
    power.command(f"on {node}")


def wait_fenced(node, since_us):
    """Returns the time at which the PDU confirmed the fencing."""
    return wait_for(f"{node} to be fenced", lambda: timeline.power_time(
        f"{node} reboot confirmed", since_us), 60)


def wait_fencing_failed(node, since_us):
    wait_for(f"a failed attempt to fence {node}", lambda: timeline.power_time(
        f"{node} reboot failed", since_us), 120)


def wait_rebooted():
    """Gives fencing the time to boot the nodes that are off."""
    with contextlib.suppress(Timeout):
        wait_for("all nodes to have power",
                 lambda: pair.powered_nodes() == base.nodes(), 20)


def heal_links():
    for node in base.nodes():
        for link in base.LINKS:
            if net.is_cut(node, link) or os.path.exists(
                    net.degrade_file(node, link)):
                net.heal(node, link)


def repair():
    """Restores all links and nodes, and waits until the cluster is whole."""
    heal_links()
    for node in base.nodes():
        power_on(node)
    cluster.wait_for_cluster()
