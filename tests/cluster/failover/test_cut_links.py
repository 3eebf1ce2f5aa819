# SPDX-License-Identifier: GPL-2.0-or-later
"""A cable is pulled, a firewall is closed, or a bridge is deleted."""

import time

import pytest

from kmrtest.lab import admin, base, faults, net, pair

pytestmark = pytest.mark.reuse_lab


@pytest.mark.disks("shared")
def test_replication_link_cut(vm):
    """Both QEMUs live and reach the storage, but only one may write."""
    net.cut(vm.primary, "repl")
    vm.assert_recovers()


@pytest.mark.disks("shared")
def test_primary_cluster_link_cut(vm):
    net.cut(vm.primary, "cluster")
    vm.assert_fenced_before_takeover()
    vm.assert_recovers(on=vm.standby)


@pytest.mark.disks("shared")
def test_storage_link_cut_briefly(vm):
    """The guest's requests wait, and do not time out."""
    net.cut(vm.primary, "storage")
    time.sleep(2)
    net.heal(vm.primary, "storage")
    vm.assert_recovers()


@pytest.mark.disks("shared")
def test_primary_isolated(vm):
    for link in base.LINKS:
        net.cut(vm.primary, link)
    vm.assert_fenced_before_takeover()
    vm.assert_recovers(on=vm.standby)


def test_standby_cluster_link_cut(vm):
    net.cut(vm.standby, "cluster")
    faults.wait_fenced(vm.standby, vm.since_us)
    vm.assert_recovers(on=vm.primary)


def test_standby_isolated(vm):
    for link in base.LINKS:
        net.cut(vm.standby, link)
    faults.wait_fenced(vm.standby, vm.since_us)
    vm.assert_recovers(on=vm.primary)


@pytest.mark.parametrize("verdict, hint", [
    pytest.param("drop", "firewall", id="drop"),
    pytest.param("reject with tcp reset", "refused", id="reject"),
])
def test_firewall_blocks_new_standby(vm, verdict, hint):
    """The status names the port and the likely cause."""
    for node in vm.standby, vm.third:
        pair.on(node, "nft", "table inet closed { chain in { "
                "type filter hook input priority 0; tcp dport 49300-49363 "
                f"tcp flags syn / syn,ack {verdict}; }}; }}")
    faults.signal_qemu(vm.standby)
    admin.wait_for_reason(":493", hint, timeout=40)
    vm.client.wait_for_answers()
    for node in vm.standby, vm.third:
        pair.on(node, "nft", "delete table inet closed")
    vm.assert_recovers(on=vm.primary)


@pytest.mark.parametrize("rule, text", [
    pytest.param("tcp dport 49300-49363 drop",
                 "cannot reach its replication ports", id="drop"),
    pytest.param("tcp dport 49320-49330 reject with tcp reset",
                 "open the TCP ports 49300-49363", id="reset"),
    pytest.param("udp dport 49364 drop", "open 49364/udp", id="heartbeats"),
])
def test_firewall_of_third_host_is_noticed(vm, rule, text):
    """The status warns before that host is needed."""
    pair.wait_for_output(vm.primary, "kemarictl status", "OK")
    pair.on(vm.third, "nft", "table inet closed { chain in { type filter hook "
            f"input priority 0; {rule}; }}; }}")
    pair.wait_for_output(vm.primary, "kemarictl status vm0", text, 60)
    pair.assert_kemarictl(vm.standby, "status", 1)
    pair.on(vm.third, "nft", "delete table inet closed")
    pair.wait_for_output(vm.primary, "kemarictl status vm0 && echo clear",
                         "clear", 30)


def test_guest_bridge_recreated(vm, lab):
    """`systemctl restart networking` does this."""
    lab.discard()  # The new bridge has no address.
    pair.shell(vm.primary, """
        ip link del br-guest
        ip link add br-guest type bridge stp_state 0 forward_delay 0 \
            mcast_snooping 0
        ip link set guest master br-guest
        ip link set br-guest up""")
    vm.assert_recovers(on=vm.primary)
