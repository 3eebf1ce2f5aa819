# SPDX-License-Identifier: GPL-2.0-or-later
"""The lab's links, and their faults.

The switch is a network namespace with one bridge per link. Each node has a veth
pair into each bridge. The machine's own namespace is not changed.
"""

import json
import os

from kmrtest.lab import base, vm
from kmrtest.lab.base import LINKS, RECORDS, LabError, address
from kmrtest.wait import wait_for


def namespace(name):
    pid = base.pid_of(name)
    if pid is None:
        raise LabError(f"{name} is not running")
    return ["nsenter", "-t", str(pid), "-n"]


def ip_batch(where, lines, force=False):
    base.run(namespace(where) + ["ip"] + (["-force"] if force else []) +
             ["-batch", "-"], text="\n".join(lines) + "\n", check=not force)


def start_empty(names):
    """Creates network namespaces. The first one is the switch."""
    for name in names:
        base.start(name, ["unshare", "--net", "sleep", "infinity"])
    own = os.readlink("/proc/self/ns/net")
    for name in names:
        pid = base.pid_of(name)
        wait_for(
            f"namespace {name}",
            lambda pid=pid: os.readlink(f"/proc/{pid}/ns/net") != own, 20)
    no_ipv6(names[0])


def start_namespaces():
    start_empty(["switch", "storage", "client"])
    ip_batch("switch", [
        f"link add br-{link} up type bridge stp_state 0 forward_delay 0 "
        "mcast_snooping 0" for link in LINKS])
    if base.settings()["vm_nodes"]:
        ip_batch("switch", ["link set lo up",
                            f"address add {vm.OUTSIDE}/32 dev lo"])
    plug("storage", "storage", "storage", 100)
    plug("client", "client", "guest", 200)
    record("client")
    if base.settings()["tuned_tcp"]:
        ip_batch("client", [f"route replace {address('guest', 0)}/24 dev guest "
                            f"src {address('guest', 200)} rto_min 20ms"])


def no_ipv6(where):
    base.run(namespace(where) + [
        "sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=1",
        "net.ipv6.conf.default.disable_ipv6=1"], check=False)


def plug(where, owner, link, last):
    """Connects the namespace `where` to a link. `last` ends its address."""
    port = port_name(owner, link)
    ip_batch("switch", [f"link del {port}"], force=True)
    ip_batch("switch", [
        f"link add {port} type veth peer name {link} "
        f"netns {base.pid_of(where)}",
        f"link set {port} master br-{link} up"])
    ip_batch(where, ["link set lo up",
                     f"address add {address(link, last)}/24 dev {link}",
                     f"link set {link} up"])


def port_name(node, link):
    return f"{node}-{link}"


def plug_node(node):
    """Creates the NICs of a node that was just powered on."""
    number = base.number_of(node)
    pid = base.pid_of(node)
    make_ports(node, lambda link: f"link add {port_name(node, link)} "
               f"type veth peer name {link} netns {pid}")
    # MAC addresses are fixed, because the peers' ARP caches outlive a reboot.
    lines = [f"link set {link} address 02:6b:6d:00:{index:02x}:{number:02x}"
             for index, link in enumerate(LINKS)]
    lines += ["link set lo up",
              "link add br-guest type bridge stp_state 0 forward_delay 0 "
              "mcast_snooping 0",
              "link set guest master br-guest up",
              f"address add {address('guest', 10 + number)}/24 dev br-guest",
              "link set br-guest up"]
    for link in ("cluster", "repl", "storage"):
        lines += [f"address add {address(link, 10 + number)}/24 dev {link}",
                  f"link set {link} up"]
    ip_batch(node, lines)
    start_relays(node)


def make_ports(node, how):
    unplug_node(node)
    lines = []
    for link in LINKS:
        lines += [how(link),
                  f"link set {port_name(node, link)} master br-{link}"]
    ip_batch("switch", lines)
    record(node)
    ip_batch("switch", [f"link set {port_name(node, link)} up"
                        for link in LINKS if not is_cut(node, link)])


def start_relays(node):
    for link in LINKS:
        if os.path.exists(degrade_file(node, link)):
            start_relay(node, link)


def plug_vm(node):
    """Creates the TAP devices of a VM node before it is powered on."""
    port = vm.management_port(node)
    ip_batch("switch", [f"link del {port}"], force=True)
    make_ports(node, lambda link: f"tuntap add dev {port_name(node, link)} "
               "mode tap")
    ip_batch("switch", [f"tuntap add dev {port} mode tap",
                        f"link set {port} up",
                        f"route add {vm.management_address(node)} dev {port} "
                        f"src {vm.OUTSIDE}"])
    start_relays(node)


def unplug_node(node):
    for link in LINKS:
        base.end(f"relay-{node}-{link}")
    base.end(f"record-{node}")
    ip_batch("switch", [f"link del {port_name(node, link)}"
                        for link in LINKS], force=True)


def silence(node):
    """All ports of the node stop forwarding, within some microseconds."""
    lines = [f"link set dev {port_name(node, link)} state 0" for link in LINKS]
    base.run(namespace("switch") + ["bridge", "-force", "-batch", "-"],
             text="\n".join(lines) + "\n", check=False)


def record(node):
    """Captures each frame that the node sends on the guests' link."""
    port = port_name(node, "guest")
    base.start(f"record-{node}", namespace("switch") + [
        base.DATA + "/bin/record", port, f"{RECORDS}/guest-{node}.pcap"])


# ------------------------------------------------------------------- faults

def cut_file(node, link):
    return f"{base.RUN}/cut-{node}-{link}"


def degrade_file(node, link):
    return f"{base.RUN}/degrade-{node}-{link}"


def is_cut(node, link):
    return os.path.exists(cut_file(node, link))


def cut(node, link):
    with base.node_lock(node):
        with open(cut_file(node, link), "w", encoding="utf-8"):
            pass
        if base.pid_of(node):
            ip_batch("switch", [f"link set {port_name(node, link)} down"])
            vm.set_carrier(node, link, False)


def heal(node, link):
    with base.node_lock(node):
        for path in (cut_file(node, link), degrade_file(node, link)):
            if os.path.exists(path):
                os.unlink(path)
        if not base.pid_of(node):
            return
        if base.pid_of(f"relay-{node}-{link}"):
            base.end(f"relay-{node}-{link}")
            ip_batch("switch", [
                f"link set {port_name(node, link)} master br-{link}"])
        ip_batch("switch", [f"link set {port_name(node, link)} up"])
        vm.set_carrier(node, link, True)


DEGRADE = {"delay": (0, 10000), "loss": (0, 100), "loss_out": (0, 100),
           "loss_in": (0, 100), "dup": (0, 100),
           "reorder": (0, 100)}


def degrade(node, link, words):
    values = {}
    for word in words:
        name, _, value = word.partition("=")
        try:
            number = float(value)
            low, high = DEGRADE[name]
            if not low <= number <= high:
                raise ValueError
        except (KeyError, ValueError):
            raise LabError(f"degrade: {word}: not delay=MS, loss=PCT, "
                           "loss_out=PCT, loss_in=PCT, dup=PCT or "
                           "reorder=PCT") from None
        values[name] = number
    if not values:
        raise LabError("degrade: say what: delay=MS loss=PCT "
                       "loss_out=PCT loss_in=PCT dup=PCT reorder=PCT")
    with base.node_lock(node):
        base.write_atomically(degrade_file(node, link), json.dumps(values))
        if base.pid_of(node):
            start_relay(node, link)


def start_relay(node, link):
    """The relay takes the port's place in the bridge."""
    with open(degrade_file(node, link), encoding="utf-8") as file:
        values = json.load(file)
    name, port, tap = f"relay-{node}-{link}", port_name(node, link), \
        f"r{base.number_of(node)}-{link}"
    base.end(name)
    base.start(name, namespace("switch") + [
        base.DATA + "/bin/relay", port, tap] +
        [f"{key}={value:g}" for key, value in values.items()])
    wait_for(f"relay of {port}", lambda: base.run(
        namespace("switch") + ["ip", "link", "show", tap],
        check=False).returncode == 0, 20)
    ip_batch("switch", [f"link set {port} nomaster",
                        f"link set {tap} master br-{link} up"])
