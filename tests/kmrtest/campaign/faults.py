# SPDX-License-Identifier: GPL-2.0-or-later
"""The kinds of faults. An administrator's commands count as faults, too."""

import contextlib
import dataclasses
import time
from signal import SIGCONT, SIGKILL, SIGSTOP
from typing import Callable

from kmrtest.lab import base, faults, net, pair
from kmrtest.wait import wait_for


@dataclasses.dataclass(frozen=True)
class Kind:
    """A fault is aimed at a VM, and at the node that has `role` for that VM."""

    name: str
    weight: int
    role: str
    # "qemu": the VM may lose its copy on the node.
    # "node": each VM may lose its copy on the node.
    # "stream": each VM on the node may lose either one of its copies.
    # "delay": each VM on the node may be delayed.
    # "delay-all": each VM may be delayed.
    # "none": no other VM is affected.
    effect: str
    # This function gets the plan.Fault.
    inject: Callable
    # The fault explains a failed action whose result matches this expression.
    explains: str = ""


def signal_qemu(number):
    return lambda fault: faults.signal_qemu(fault.node, number, fault.vm)


def power_off(fault):
    faults.power_off(fault.node)


def vanish(fault):
    faults.vanish(fault.node)
    time.sleep(5)
    faults.power_on(fault.node)


def cut_until_fenced(*links):
    def inject(fault):
        init = base.pid_of(fault.node)
        for link in links:
            net.cut(fault.node, link)
        wait_for(f"{fault.node} to be fenced",
                 lambda: base.pid_of(fault.node) != init, 30)
    return inject


def cut(link, seconds):
    def inject(fault):
        net.cut(fault.node, link)
        time.sleep(seconds)
        net.heal(fault.node, link)
    return inject


def degrade(link, impairment):
    def inject(fault):
        net.degrade(fault.node, link, [impairment])
        time.sleep(5)
        net.heal(fault.node, link)
    return inject


def interrupt_service(name, nodes, stop, seconds):
    """Calls stop(node) for each node, and starts the service again later."""
    def start(node):
        if base.pid_of(node):
            faults.systemctl(node, "start", name)

    # A second fault may take one node down. The others still need a start.
    with contextlib.ExitStack() as restarts:
        for node in nodes:
            stop(node)
            restarts.callback(start, node)
        time.sleep(seconds)


def kill_service(name, everywhere=False):
    return lambda fault: interrupt_service(
        name, fault.nodes.values() if everywhere else [fault.node],
        lambda node: faults.signal_service(node, name), 1)


def kill_corosync(fault):
    faults.signal_service(fault.node, "corosync")


def stop_libvirtd(fault):
    """The pause outlasts each timeout that waits for libvirtd."""
    interrupt_service(
        "libvirtd", [fault.nodes["primary"], fault.nodes["standby"]],
        lambda node: faults.systemctl(node, "stop", "libvirtd"), 30)


def freeze_libvirtd(fault):
    faults.signal_service(fault.node, "libvirtd", SIGSTOP)
    time.sleep(3)
    if base.pid_of(fault.node):
        faults.signal_service(fault.node, "libvirtd", SIGCONT)


def restart_cluster_stack(fault):
    for command in "stop --force", "start":
        if base.pid_of(fault.node):
            pair.shell(fault.node, f"nice pcs cluster {command}")


def run(*commands, pause=0):
    def inject(fault):
        for index, command in enumerate(commands):
            time.sleep(pause if index else 0)
            pair.shell(
                fault.command_node,
                "timeout 60 " + command.format(vm=fault.vm, node=fault.node))
    return inject


NO_KEMARID = "no kemarid|[Nn]ot running"
RESOURCE = "crm_resource -r {vm}-clone"

# No kind aims at the third node, because that node has a role for other VMs.
COMMON = [
    Kind("qemu-killed", 10, "primary", "qemu", signal_qemu(SIGKILL)),
    Kind("qemu-hangs", 5, "primary", "qemu", signal_qemu(SIGSTOP)),
    Kind("standby-killed", 6, "standby", "qemu", signal_qemu(SIGKILL)),
    Kind("standby-hangs", 4, "standby", "qemu", signal_qemu(SIGSTOP)),
    Kind("node-off", 6, "primary", "node", power_off),
    Kind("repl-cut", 4, "primary", "stream", cut("repl", 4)),
    Kind("repl-flaps", 3, "standby", "stream", cut("repl", 0.5)),
    Kind("cluster-cut", 3, "primary", "node", cut_until_fenced("cluster")),
    Kind("all-cut", 2, "primary", "node", cut_until_fenced(*base.LINKS)),
    Kind("repl-loss", 2, "primary", "stream", degrade("repl", "loss=20")),
    Kind("repl-delay", 2, "primary", "stream", degrade("repl", "delay=100")),
    Kind("cluster-loss", 2, "standby", "node", degrade("cluster", "loss=10")),
    Kind("kemarid", 4, "primary", "delay", kill_service("kemarid"), NO_KEMARID),
    Kind("kemarid-standby", 4, "standby", "delay", kill_service("kemarid"),
         NO_KEMARID),
    Kind("kemarid-all", 3, "primary", "delay-all",
         kill_service("kemarid", everywhere=True), NO_KEMARID),
    Kind("libvirtd", 4, "primary", "delay", kill_service("libvirtd")),
    Kind("libvirtd-hangs", 4, "standby", "delay", freeze_libvirtd),
    Kind("libvirtd-stopped", 3, "primary", "delay", stop_libvirtd),
    Kind("pacemaker", 3, "primary", "node", kill_service("pacemaker"),
         "pending|pacemaker|executor|[Ll]ost"),
    # Pacemaker's daemons exit one by one, and a probe may run meanwhile.
    Kind("corosync", 3, "primary", "node", kill_corosync,
         "Lost connection to fencer"),
    Kind("handover", 8, "primary", "qemu", run("kemarictl handover {vm}")),
    Kind("takeover", 4, "primary", "qemu", run("kemarictl takeover {vm}")),
    Kind("move", 5, "primary", "qemu", run(RESOURCE + " --move --promoted")),
    Kind("ban", 3, "primary", "qemu", run(
        RESOURCE + " --ban -N {node} --promoted", RESOURCE + " --clear",
        pause=4)),
    Kind("node-standby", 4, "primary", "node", run(
        "crm_standby -N {node} -v on", "crm_standby -N {node} -D", pause=6)),
    Kind("cluster-left", 3, "primary", "node", restart_cluster_stack),
    Kind("maintenance", 3, "primary", "delay-all", run(
        "crm_attribute -n maintenance-mode -v true",
        "crm_attribute -n maintenance-mode -D", pause=5)),
    Kind("unmanaged", 3, "primary", "none", run(
        RESOURCE + " --meta -p is-managed -v false",
        RESOURCE + " --meta -d is-managed", pause=5)),
    Kind("refresh", 3, "primary", "none", run(*3 * [RESOURCE + " --refresh"])),
]
KINDS = {
    "shared": [*COMMON,
               Kind("storage-cut", 3, "primary", "delay", cut("storage", 2))],
    "replicated": [*COMMON,
                   Kind("node-vanishes", 8, "primary", "node", vanish)],
}
