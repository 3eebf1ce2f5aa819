# SPDX-License-Identifier: GPL-2.0-or-later
"""Kemari is upgraded from each release, while a guest runs."""

import json

import pytest

from kmrtest import build, schema
from kmrtest.lab import base, emulators, faults, intruder, pacemaker, pair
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import now_us

# The first run builds the release.
pytestmark = [pytest.mark.parallel, pytest.mark.timeout(3600),
              pytest.mark.lab(**emulators.LAB_OPTIONS)]


@pytest.fixture
def vm_class(release):
    class ReleaseVM(ProtectedVM):
        def create(self, command):
            emulators.install(build.release_emulator(release))
            # The release's manual asks for this.
            pair.shell("node1", "pcs property set no-quorum-policy=freeze")
            super().create(command)

    return ReleaseVM


@pytest.fixture(autouse=True)
def new_stage(release, monkeypatch):
    """Starts the lab with the release, and returns the build under test."""
    stage = build.stage()
    build.release_emulator(release)
    monkeypatch.setenv("KEMARI_STAGE", str(build.release_stage(release)))
    # Today's schema does not apply to the output of a release.
    monkeypatch.setattr(schema, "parse", lambda _, text: json.loads(text))
    return stage


def qemus():
    return [(node, pair.qemu_pid(node)) for node in pair.sides()]


def upgrade(node, release, stage):
    before = qemus()
    assert release in pair.on(node, "kemarid", "-V")
    pair.on(node, "cp", "-a", "--remove-destination", f"{stage}/usr", "/")
    assert release not in pair.on(node, "kemarid", "-V")
    emulators.install(build.emulator(), nodes=[node])
    # The new agent and kemarictl meet the old kemarid at first.
    pair.on(node, "crm_resource", "--refresh", "--node", node)
    pacemaker.settle()
    assert_kemarictl(node, "protect vm0", 0)
    faults.systemctl(node, "restart", "kemarid")
    assert_kemarictl(node, "protect vm0", 0)
    assert qemus() == before and not pair.failed_actions()


def run_tasks():
    """`define` has every node check the VM, and needs all results."""
    for node in base.nodes():
        pair.shell(node, "kemarictl dumpxml vm0 >/run/vm0.xml")
        assert_kemarictl(node, "define /run/vm0.xml", 0)


@pytest.mark.parametrize("release", build.RELEASES)
def test_upgrade_from_release(release, new_stage, vm):
    def fail_over(fault):
        primary, standby = pair.sides()
        since_us = now_us()
        fault(primary)
        pair.wait_protected_again(since_us)
        vm.assert_recovers(on=standby)

    def drain(node, options="--accept-unprotected"):
        assert_kemarictl(second, f"drain {node} {options}", 0)
        pair.wait_protected()
        assert node not in pair.sides()
        assert_kemarictl(second, f"drain {node} --cancel", 0)
        vm.assert_recovers()

    first, second, third = vm.primary, vm.standby, vm.third
    upgrade(second, release, new_stage)
    if release == "0.1.0":
        assert_kemarictl(second, f"drain {second}", 1, "too old for a spare")
    run_tasks()
    # The new kemarid needs the vote of an old one.
    pacemaker.ban("vm0-clone", third)
    fail_over(faults.power_off)
    pacemaker.clear("vm0-clone")

    upgrade(third, release, new_stage)
    # A node with 0.1.0 lacks this task. Waiting for it would take 62 s.
    pair.on(third, "timeout", "50", "kemarictl", "resync", "vm0")
    # The guest moves to the old node, to a new emulator, and back.
    for node in second, first, second:
        drain(node)
    assert tuple(pair.sides()) == (third, first)
    fail_over(faults.signal_qemu)

    upgrade(first, release, new_stage)
    pair.wait_for_output(first, "kemarictl status", "1 on an old emulator")
    with intruder.listen(third) as messages:
        run_tasks()
        assert_kemarictl(first, "upgrade --all", 0, "up to date and protected")
    assert {message.node for message in messages} >= set(base.nodes())
    assert not any(b"<domain" in message.data for message in messages)
    assert emulators.running() == [emulators.PATH.format("10.0")] * 2

    since_us = now_us()
    drain(pair.primary(), "")
    assert pair.transitions(since_us, "INVITING", reason="to the spare")
