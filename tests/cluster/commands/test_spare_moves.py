# SPDX-License-Identifier: GPL-2.0-or-later
"""A drain keeps each VM protected, by way of a spare; see design/spare.md."""

import pytest

from kmrtest.lab import (admin, cluster, configure, disks, faults, net,
                         pacemaker, pair, spares)
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


@pytest.fixture
def vm_class():
    return spares.ThreeHostVM


def assert_in_service(node):
    assert "standby" not in pair.on(node, "cibadmin", "-Q", "-o", "nodes")


def drain_with_one_switch(vm, node, record_property):
    before = pair.status()["unprotected_ms"]

    printed = assert_kemarictl(vm.third, f"drain {node}", 0, "is drained")

    assert f"its spare on {vm.third}" in printed, printed
    assert node not in pair.sides()
    spares.assert_one_switch(vm.since_us)
    record_property("gap_ms", pair.status()["unprotected_ms"] - before)
    if vm.kind == "replicated":
        assert not disks.difference(vm.client, pair.sides())
    assert_kemarictl(node, f"drain {node} --cancel", 0)
    assert not pair.failed_actions()


@pytest.mark.parametrize("role", ["standby", "primary"])
def test_drain(vm, role, record_property):
    drain_with_one_switch(vm, getattr(vm, role), record_property)


def test_drain_asks_without_room(vm):
    drain = f"drain {vm.standby}"
    configure.kemarid(vm.third, "[node]", "vm_memory_mib = 100")
    wait_for("the obstacle", lambda: pair.status()["spare_plan"]["reason"], 30)

    printed = assert_kemarictl(vm.third, drain, 1, "--accept-unprotected")

    assert "UNPROTECTED until" in printed, printed
    assert f"{vm.third} lacks the memory" in printed, printed
    assert_in_service(vm.standby)
    admin.assert_never_entered(vm.since_us, "HOLDING")
    answered = pair.shell(
        vm.third, f"echo y | script -qec 'kemarictl {drain}' /dev/null")
    assert "[y/N]" in answered and "is drained" in answered, answered
    configure.kemarid(vm.third)
    assert_kemarictl(vm.third, f"{drain} --cancel", 0)
    vm.assert_recovers(on=vm.primary)


@pytest.mark.parametrize("ended_by", ["signal", "cancel"])
def test_interrupted_drain_moves_nothing(vm, ended_by):
    command = f"drain {vm.primary}"
    configure.kemarid(vm.third, "[replication]", "sync_rate_mib_s = 1")
    with cluster.spawn(vm.third, "sh", "-c",
                       f"echo $$; exec kemarictl {command}") as drain:
        pid = drain.stdout.readline()
        assert any("is copying" in line for line in drain.stdout)
        if ended_by == "cancel":
            assert_kemarictl(vm.primary, f"{command} --cancel", 0)
        else:
            pair.shell(vm.third, f"kill {pid}")
        assert "stays in service" in drain.communicate()[0]
    configure.kemarid(vm.third)

    wait_for("the spare to end", lambda: not pair.status()["spare"], 60)
    admin.assert_never_entered(vm.since_us, "HANDING_OVER")


def test_drain_waits_for_the_network_of_the_spare(vm):
    net.cut(vm.third, "guest")
    with cluster.spawn(vm.third, "kemarictl", "drain", vm.standby) as drain:
        assert any("following (the spare's node lacks the guest's network"
                   in line for line in drain.stdout)
        admin.assert_never_entered(vm.since_us, "HOLDING")
        net.heal(vm.third, "guest")
        assert "is drained" in drain.communicate()[0]
    assert_kemarictl(vm.third, f"drain {vm.standby} --cancel", 0)


@pytest.mark.parametrize("role", ["standby", "primary"])
def test_failed_switch_goes_back(vm, role):
    node = getattr(vm, role)
    owner, = {vm.primary, vm.standby} - {node}
    with cluster.spawn(vm.third, "kemarictl", "drain", node) as drain:
        spares.kill_at(owner, "-> INVITING", vm.third, "qemu")
        printed = drain.communicate()[0]

    back = pair.transitions(vm.since_us, "SYNCHRONIZED")[0]
    assert back["node"] == node
    if drain.returncode == 0:  # The next spare has come before the question.
        assert set(pair.sides()) == {owner, vm.third}
        assert_kemarictl(owner, f"drain {node} --cancel", 0)
    else:
        assert drain.returncode == 1 and "stays in service" in printed, printed
        assert set(pair.sides()) == {vm.primary, vm.standby}
    assert_in_service(node)
    pacemaker.wait_promoted(pair.primary())
    assert not disks.difference(vm.client, pair.sides())


@pytest.mark.lab(why="the guest's load needs a cluster of its own",
                 settings=cluster.RELAXED_TIMEOUTS["settings"]
                 + spares.PERMANENT)
def test_drain_asks_if_the_spare_cannot_catch_up(lab):
    """After the first round, the rate is too low for the guest's writes."""
    configure.memory_load(8)
    vm = spares.ThreeHostVM()
    vm.start_client()
    spares.wait()
    configure.kemarid(vm.third, "[replication]", "sync_rate_mib_s = 2")

    printed = assert_kemarictl(vm.third, f"drain {vm.standby}", 1, "too fast")

    assert "UNPROTECTED for about" in printed, printed
    admin.assert_never_entered(vm.since_us, "HOLDING")
    assert_in_service(vm.standby)
    vm.verify()


@pytest.mark.parametrize("kind", [
    pytest.param(kind, marks=pytest.mark.disks(kind))
    for kind in ("shared", "reserved")])
def test_drain_without_replicas(vm, kind, record_property):
    drain_with_one_switch(vm, vm.primary, record_property)
    faults.signal_qemu(vm.standby)
    vm.assert_recovers(on=vm.third)
