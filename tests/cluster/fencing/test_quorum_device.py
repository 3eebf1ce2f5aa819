# SPDX-License-Identifier: GPL-2.0-or-later
"""Two hosts with corosync-qdevice; see docs/two-hosts.md."""

import pytest

from kmrtest.lab import admin, cluster, faults, net, pacemaker, pair
from kmrtest.lab.two_hosts import HOSTS, assert_standby_waits

pytestmark = [
    pytest.mark.parallel, pytest.mark.reuse_lab,
    pytest.mark.lab(**cluster.RELAXED_TIMEOUTS),
    pytest.mark.lab(why="the site has two hosts", nodes=2, qdevice=True)]

DOCTOR = "kemarictl doctor --here"


def wait_for_votes():
    for node in HOSTS:
        pair.wait_for_output(node, DOCTOR, "two nodes and a quorum device")


@pytest.fixture(autouse=True)
def voting_quorum_device(vm):
    """A rebooted node joins the cluster before its quorum device votes."""
    wait_for_votes()


def predicted_effects():
    return admin.predicted_effects(pair.kemarictl("node1", "overview"))


def test_quorum_device_is_lost(vm):
    assert predicted_effects() == dict.fromkeys(HOSTS, "waits-for-fencing")
    for node in HOSTS:
        net.cut(node, "storage")
    pair.wait_for_output("node1", DOCTOR, "the quorum device does not vote")
    assert predicted_effects() == dict.fromkeys(HOSTS, "waits")
    vm.assert_recovers(on=vm.primary)
    admin.assert_never_entered(vm.since_us, "HOLDING", "TAKING_OVER")
    wait_for_votes()


def test_primary_loses_power(vm):
    faults.power_off(vm.primary)
    vm.assert_fenced_before_takeover()
    vm.assert_recovers(on=vm.standby)


def test_primary_fails_while_the_device_is_down(vm):
    for node in HOSTS:
        net.cut(node, "storage")
    pair.wait_for_output(vm.standby, DOCTOR, "the quorum device does not vote")
    faults.power_off(vm.primary)
    assert_standby_waits(vm)
    net.heal(vm.standby, "storage")
    vm.assert_fenced_before_takeover()
    vm.assert_recovers(on=vm.standby)


def test_hosts_are_partitioned(vm):
    """Both reach the quorum device, which prefers the lowest node ID."""
    for link in "cluster", "repl":
        net.cut("node2", link)
    faults.wait_fenced("node2", vm.since_us)
    vm.assert_recovers(on="node1")


@pytest.mark.parametrize("role", ["standby", "primary"])
def test_guest_waits_while_fencing_fails(vm, role):
    lost = getattr(vm, role)
    faults.vanish(lost)
    faults.wait_fencing_failed(lost, vm.since_us)
    admin.assert_never_entered(vm.since_us, "DEGRADED", "TAKING_OVER")
    survivor, = pair.powered_nodes()
    pacemaker.confirm_fenced(lost)
    vm.client.wait_for_answers()
    faults.power_on(lost)
    vm.assert_recovers(on=survivor)
