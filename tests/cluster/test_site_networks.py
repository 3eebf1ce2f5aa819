# SPDX-License-Identifier: GPL-2.0-or-later
"""Open vSwitch, precreated TAP devices, NAT, and live changes in libvirt."""

import re

import pytest

from kmrtest.lab import configure, faults, ledger, net, ovs, pacemaker, pair
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.wait import now_us

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

HOSTS = ledger.NODES[:2]
NIC = ("<interface type='{}'><mac address='52:54:00:00:77:01'/>{}"
       "<model type='virtio'/><driver name='qemu'/></interface>")


def prepare(guest, kind, source):
    guest.define()
    guest.install("node1")
    guest.create_image("node2")
    for node in ledger.NODES:
        xml = live_path(node, guest.xml)
        xml.write_text(xml.read_text().replace(
            "</devices>", NIC.format(kind, source) + "</devices>"))


def deploy(guest, kind, source):
    prepare(guest, kind, source)
    guest.create()
    guest.write()
    wait_network(guest, "ok")


def wait_network(guest, state):
    guest.wait(f"to have the network state {state}",
               lambda: guest.status()["network"]["state"] == state)


def test_live_change_survives_a_takeover(guest):
    deploy(guest, "bridge", "<source bridge='br-guest'/>")
    for node in HOSTS:
        net.ip_batch(node, ["link add br-other up type bridge"])
    nic = NIC.format("bridge", "<source bridge='br-other'/>")
    for change in (f'update-device {guest.name} /dev/stdin <<<"{nic}"',
                   f"blkdeviotune {guest.name} vda --total-iops-sec 777"):
        since_us = now_us()
        pair.shell("node1", f"virsh {change}")
        guest.wait("to get a new standby", lambda: pair.transitions(
            since_us, "PROTECTED", vm=guest.name))
    guest.kill("node1")
    pacemaker.wait_promoted("node2", guest.resource)
    guest.write()
    xml = pair.on("node2", "virsh", "dumpxml", guest.name)
    assert "br-other" in xml and ">777<" in xml
    assert len(pair.transitions(0, "changed", vm=guest.name)) == 2


def test_change_while_kemarid_is_stopped(guest):
    guest.deploy()
    faults.systemctl("node1", "restart", "kemarid")
    guest.write()
    assert not pair.transitions(0, "changed", vm=guest.name)
    pair.shell("node1", f"""
        systemctl stop kemarid
        virsh blkdeviotune {guest.name} vda --total-iops-sec 777
        systemctl start kemarid""")
    pair.wait_for_output("node2", f"virsh dumpxml {guest.name}", ">777<", 60)
    guest.write()


def test_network_that_ends_at_the_host_needs_consent(guest):
    def run(command, status, text=""):
        return assert_kemarictl("node1", f"{command} {guest.name}", status,
                                text)

    for node in ledger.NODES:
        pair.shell(node, """
            virsh net-create /dev/stdin <<<"<network><name>lan</name>
                <forward mode='bridge'/><bridge name='br-guest'/></network>"
            virsh net-create /dev/stdin <<<"<network><name>own</name>
                <bridge stp='off'/></network>" """)
    prepare(guest, "network", "<source network='lan'/>")
    pair.on("node1", "virsh", "define", guest.xml)
    assert not re.search("NAT|ends at", run("adopt --dry-run", 0))
    pair.shell("node1", f"sed s/lan/own/ {guest.xml} | virsh define /dev/stdin")
    run("adopt", 1, "add --allow-host-network")
    run("adopt --dry-run", 1, "CONSENT  --allow-host-network")
    run("adopt --allow-host-network", 0, "is protected")
    warning = "a network of the guest ends at node1"
    assert_kemarictl("node3", f"status {guest.name}", 1, warning)
    assert_kemarictl("node3", "overview", 0, "WARNING")
    assert_kemarictl("node3", "drain node1 --dry-run", 1, warning)
    run("drill", 1, warning)
    run("handover --dry-run", 0, f"WARNING: {warning}")
    run("handover", 0)
    guest.write()


def test_network_without_probes_needs_consent(guest):
    def run(command, status, text=""):
        return assert_kemarictl("node1", f"{command} {guest.name}", status,
                                text)

    for node in ledger.NODES:
        net.ip_batch(node, ["link add br-routed up type bridge"])
    prepare(guest, "bridge", "<source bridge='br-routed'/>")
    guest.create()
    guest.write()
    warning = "cannot be probed on node1: its bridge has no uplink"
    run("protect", 0, warning)
    run("status", 1, "network-unchecked")
    for command in "handover", "handover --dry-run", "drill":
        run(command, 1, warning)
    assert_kemarictl("node3", "drain node1 --dry-run", 1, warning)
    for node in ledger.NODES:
        configure.kemarid(node, f"[health {guest.name}]", "network_probes = no")
    guest.wait("to lose its warning",
               lambda: not guest.status()["network"]["reason"])
    run("handover", 0)
    guest.write()
    for node in ledger.NODES:
        configure.kemarid(node)


def test_precreated_tap_is_probed(guest):
    for node in HOSTS:
        net.ip_batch(node, ["tuntap add port0 mode tap",
                            "link set port0 master br-guest up"])
    deploy(guest, "ethernet", "<target dev='port0' managed='no'/>")
    guest.kemarictl("node1", "drill")
    guest.write()
    wait_network(guest, "ok")


def test_open_vswitch_trunk_lacks_the_vlan(guest, lab):
    lab.discard()
    for node in HOSTS:
        ovs.start(node, "trunks=5,7")
    deploy(guest, "bridge", ovs.SOURCE)
    pair.shell("node2", "ovs-vsctl set port guest trunks=5")
    wait_network(guest, "separate")
    assert_kemarictl("node3", f"handover {guest.name}", 1,
                     "ovs0 is not the same network")
    pair.shell("node2", "ovs-vsctl set port guest trunks=5,7")
    wait_network(guest, "ok")
    guest.kemarictl("node1", "drill")
    guest.write()
    wait_network(guest, "ok")
    port = "interface $(ovs-vsctl list-ports ovs0 | grep vnet)"
    data = r'''"a=1, \"b\" <&>"'''
    primary, standby = guest.wait_protected()
    pair.shell(primary, f"ovs-vsctl set {port} 'external_ids:PortData={data}'")
    pair.wait_for_output(
        standby, f"ovs-vsctl get {port} external_ids:PortData", data)
    guest.write()
