# SPDX-License-Identifier: GPL-2.0-or-later
"""What kemarid does with verdicts about the hardware.

See docs/design/failover.md.

Most tests send the verdicts through a stub. tests/mced checks how kemari-mced
derives them from the kernel's records.
"""

import contextlib

import pytest

from kmrtest import build
from kmrtest.lab import (base, cluster, faults, health, kemarid, pacemaker,
                         pair, protected)
from kmrtest.lab.health import McedStub
from kmrtest.wait import assert_stays, now_us, wait_for

pytestmark = [
    pytest.mark.parallel,
    pytest.mark.reuse_lab,
    pytest.mark.lab(**cluster.RELAXED_TIMEOUTS | {
        "why": "the tests provide the verdicts, often, and beside other files",
        "mced": False,
        "settings": cluster.RELAXED_TIMEOUTS["settings"]
        + "[health]\nvm_moves_per_hour = 60\n"}),
]


class Stubs(dict):
    """Holds the McedStub of each node."""

    def connect(self, node, color="green"):
        """Acts as a new run of kemari-mced."""
        if node in self:
            self[node].close()
        self[node] = McedStub(node)
        self[node].hello(color)

    def all_green(self):
        # In another order, the guest or its standby would move meanwhile.
        status = pair.wait_protected()
        for node in dict.fromkeys([status["primary"]["node"],
                                   status["standby"]["node"], *self]):
            self[node].report("note", "green", "recovered")
            for other in self:
                health.wait_status(node, other, health="green")


def use_health_strategy():
    """Follows docs/monitoring.md.

    The third instance is a place for the standby.
    """
    pair.shell("node1", """
        crm_resource --meta -r vm0-clone -p clone-max -v 3
        crm_attribute --name node-health-strategy --update only-green""")


@pytest.fixture
def mced(lab, vm, final_check):
    """Stubs on all nodes, which are green before and after the test."""
    def recover():
        stubs.all_green()
        protected.assert_recovers()

    lab.once(use_health_strategy)
    stubs = Stubs()
    for node in base.nodes():
        stubs.connect(node)
    stubs.all_green()
    pacemaker.wait_promoted(vm.primary)
    final_check(recover)
    yield stubs
    for stub in stubs.values():
        stub.close()


@pytest.fixture
def assert_moves(vm, record_property):
    """Asserts that the guest moves to a node after a record, and times that."""
    def check(record_us, target):
        kemarid.wait_primary(target)
        vm.client.wait_for_answers()
        decided = pair.transitions(record_us, "handover", "takeover")
        resumed = [event for event in pair.transitions(record_us, "DEGRADED")
                   if event["from"] == "TAKING_OVER"]
        assert decided and resumed, "the events do not show the move"
        decided_us = decided[0]["mono_us"]
        record_property("decision_ms", (decided_us - record_us) / 1000)
        record_property("move_ms", (resumed[0]["mono_us"] - decided_us) / 1000)
        pair.wait_protected()
        pacemaker.wait_promoted(target)

    return check


def assert_move_refused(since_us, node, reason):
    """Asserts that the guest stays, and that the other nodes know why."""
    kemarid.wait_event(since_us, "stays", reason)
    assert pair.primary() == node
    assert not pair.transitions(since_us, "HANDING_OVER")
    other = pair.others(node)[0]
    wait_for(f"{other} to show the reason {reason!r}", lambda: any(
        entry["scope"] == "pair:vm0" and reason in entry["reason"]
        for entry in health.status(node, other).get("last", [])), 30)


def wait_roles(primary, standby):
    wait_for(f"the primary on {primary} and the standby on {standby}",
             lambda: pair.roles() == (primary, standby), 150, 0.3)


def test_standby_leaves_a_red_node(vm, mced):
    at_us = mced[vm.standby].report("move-node", "red", "a DIMM")
    wait_roles(vm.primary, vm.third)
    assert not pair.transitions(at_us, "HANDING_OVER")
    health.wait_attribute(vm.standby, "red")
    report = pair.shell(vm.primary, "crm_resource --wait; crm_mon -1")
    assert f"Promoted: [ {vm.primary} ]" in report
    assert f"Unpromoted: [ {' '.join(pair.others(vm.primary))} ]" in report


def test_guest_leaves_a_red_node(vm, mced, assert_moves):
    at_us = mced[vm.primary].report("move-node", "red", "a DIMM")
    assert_moves(at_us, vm.standby)
    wait_roles(vm.standby, vm.third)


def test_promoting_a_node_without_a_standby_does_nothing(vm, mced):
    at_us = now_us()
    pair.shell(vm.primary, f"""
        crm_resource --move --promoted --resource vm0-clone --node {vm.third}
        crm_resource --wait""")
    protected.wait_stable()
    assert pair.sides() == (vm.primary, vm.standby)
    assert not pair.disturbances(at_us)
    pair.shell(vm.primary, "crm_resource --clear --resource vm0-clone")


def test_guest_stays_until_another_node_is_better(vm, mced, assert_moves):
    for node in vm.third, vm.standby:
        mced[node].report("degrade", "red", "a DIMM")
        health.wait_status(node, vm.primary, health="red")
    at_us = mced[vm.primary].report("move-node", "red", "one more DIMM")
    assert_move_refused(at_us, vm.primary, "is no healthier")
    at_us = mced[vm.standby].report("note", "green", "a false alarm")
    assert_moves(at_us, vm.standby)


@pytest.mark.quick
def test_damaged_memory_is_not_handed_over(vm, mced, assert_moves):
    at_us = mced[vm.primary].report("takeover", "red", "an uncorrected error")
    assert_moves(at_us, vm.standby)
    assert not pair.transitions(at_us, "HANDING_OVER")


def test_only_a_device_in_use_moves_the_guest(vm, mced, assert_moves):
    stub = mced[vm.primary]
    at_us = stub.report("move-pair", "yellow", "unused link", "link:nothing")
    stub.report("move-pair", "yellow", "unused disk", "block:250:250")
    health.wait_attribute(vm.primary, "yellow")
    assert_stays("no move is decided",
                 lambda: not pair.transitions(at_us, "handover", "takeover"), 1)
    at_us = stub.report("move-pair", "yellow", "the link flaps", "link:guest")
    assert_moves(at_us, vm.standby)


def test_each_report_is_decided(vm, mced, record_property):
    logs = kemarid.Logs()
    for number in range(100):
        mced[vm.primary].report("note", "green", f"number {number}")
    wait_for("100 decisions in the log",
             lambda: len(logs.decision_times_us(vm.primary)) >= 100, 30)
    times = sorted(logs.decision_times_us(vm.primary)[-100:])
    record_property("decision_us",
                    {"p50": times[50], "p95": times[95], "max": times[-1]})


def test_attributes_return_after_a_crash_of_attrd(vm, mced):
    def attrd_pid():
        return cluster.in_node(vm.third, "pidof", "pacemaker-attrd").stdout

    mced[vm.third].report("degrade", "yellow", "the first reason")
    health.wait_attribute(vm.third, "yellow")
    mced[vm.third].report("degrade", "yellow", "the second reason")
    health.wait_attribute(vm.third, "the second reason", "kemari-health")
    old_pid = attrd_pid()
    pair.shell(vm.third, f"kill -9 {old_pid}")
    wait_for("a new attrd", lambda: attrd_pid() not in ("", old_pid), 30)
    health.wait_attribute(vm.third, "yellow")


def test_health_outlives_both_daemons(vm, mced):
    node, other = vm.third, vm.primary
    mced[node].report("degrade", "yellow", "corrected errors")
    mced[node].close()
    status = health.wait_status(node, other, watched="kemari-mced has exited")
    assert status["health"] == "yellow"
    health.wait_attribute(node, "yellow")
    mced.connect(node, "green")
    assert health.status(node)["health"] == "yellow"

    faults.systemctl(node, "restart", "kemarid")
    health.wait_status(node, other, watched="no kemari-mced")
    assert health.attribute(node) == "yellow"
    mced.connect(node, "red")
    health.wait_attribute(node, "red")
    health.wait_status(node, other, health="red")


def test_memory_failure_in_qemu_causes_a_takeover(lab, vm):
    """The guest's CPU answers this machine check with a reset."""
    lab.discard()  # kemarid remembers the failure.
    vm.verify()
    at_us = now_us()
    # The command fails if kemarid kills QEMU before it has replied.
    print(pair.output(vm.primary, "virsh qemu-monitor-command --hmp vm0 "
                      "mce 0 9 0xbd00000000000134 0 0x1000000 0x8c"))
    kemarid.wait_primary(vm.standby)
    kemarid.wait_event(at_us, "takeover", "memory failure")
    health.wait_status(vm.primary, vm.standby, memory_failures=1)
    protected.wait_stable()


@pytest.mark.quick
def test_recorded_dimm_error_moves_the_guest(lab, vm, assert_moves):
    """The real kemari-mced reads pages of a real kernel's ring buffer."""
    lab.discard()  # The node stays red.
    node = vm.primary
    pacemaker.wait_promoted(node)
    at_us = now_us()
    pid = pair.shell(node, f"""
        kemari-mced -f --source {build.TESTS}/mced/recorded/6.1/a \\
            >/var/log/kemari-mced.out 2>&1 &
        echo $!""")
    assert_moves(at_us, vm.standby)
    status = health.wait_status(node, vm.standby, health="red")
    assert "FAKE_DIMM_2" in status["reason"]

    # The next run of kemari-mced cannot know that the DIMM is well.
    pair.shell(node, f"kill {pid}")
    health.wait_status(node, watched="kemari-mced has exited")
    with contextlib.closing(McedStub(node)) as stub:
        stub.hello("green")
        stub.report("note", "green", "its first error")
        assert health.status(node)["health"] == "red"
    assert not pair.failed_actions()


@pytest.mark.lab(why="the limit of moves is the subject",
                 settings=cluster.RELAXED_TIMEOUTS["settings"]
                 + "[health]\nvm_moves_per_hour = 3\n")
def test_moves_are_rate_limited_across_a_crash(vm, mced, assert_moves):
    for verdict, color, scope in (("move-node", "red", "node"),
                                  ("takeover", "red", "node"),
                                  ("move-pair", "yellow", "link:guest")):
        primary, standby = pair.sides()
        assert_moves(mced[primary].report(verdict, color, "a sensor", scope),
                     standby)
        mced.all_green()
        node = protected.wait_stable()["primary"]["node"]
    at_us = mced[node].report("move-node", "red", "a sensor")
    assert_move_refused(at_us, node, "too often")
    wait_for("the reason in kemari-vm0-health", lambda: "too often" in
             health.attribute(node, "kemari-vm0-health"), 30)
    vm.verify()  # It needs the events, which the crash may lose.
    vm.start_client()

    faults.signal_service(node, "kemarid")
    faults.systemctl(node, "restart", "kemarid")
    protected.wait_stable()
    health.wait_attribute(node, "", "kemari-vm0-health")
    at_us = now_us()
    mced.connect(node, "red")
    assert_move_refused(at_us, node, "too often")
