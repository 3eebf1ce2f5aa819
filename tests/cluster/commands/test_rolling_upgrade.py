# SPDX-License-Identifier: GPL-2.0-or-later
"""Kemari is upgraded from its last release, while a guest runs."""

import pytest

from kmrtest import build
from kmrtest.lab import base, faults, intruder, ledger, pacemaker, pair
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**ledger.LAB_OPTIONS)]


@pytest.fixture(autouse=True)
def new_stage(monkeypatch):
    """Starts the lab with the release, and returns the build under test."""
    stage = build.stage()
    monkeypatch.setenv("KEMARI_STAGE", str(build.release_stage()))
    return stage


def test_upgrade_from_last_release(new_stage, guest):
    def qemus():
        return [(node, pair.qemu_pid(node, guest.name))
                for node in guest.wait_protected()]

    def upgrade(node):
        before = qemus()
        assert build.RELEASE in pair.on(node, "kemarid", "-V")
        pair.on(node, "cp", "-a", "--remove-destination", f"{new_stage}/usr",
                "/")
        assert build.RELEASE not in pair.on(node, "kemarid", "-V")
        # The new agent and kemarictl meet the old kemarid at first.
        pair.on(node, "crm_resource", "--refresh", "--node", node)
        pacemaker.settle()
        guest.kemarictl(node, "protect")
        faults.systemctl(node, "restart", "kemarid")
        guest.kemarictl(node, "protect")
        guest.write()
        assert qemus() == before and not pair.failed_actions()

    def fail_over(old, new):
        assert tuple(guest.wait_protected()) == (old, new)
        guest.kill(old)
        pacemaker.wait_promoted(new, guest.resource)
        guest.write()
        assert "0x5a" in cmos(new, "i /b 0x71"), "the guest has rebooted"

    def cmos(node, access):
        guest.monitor(node, "o /b 0x70 0x7e")
        return guest.monitor(node, access)

    def run_tasks():
        """`define` has every node check the VM, and needs all results."""
        for node in base.nodes():
            assert_kemarictl(node, f"define {guest.xml} --disks=replicated "
                             "--origin=node1", 0)

    guest.define()
    guest.install("node1")
    pair.shell("node1", f"virsh define {guest.xml}")
    guest.kemarictl("node1", "adopt")
    guest.write()
    first, second = guest.wait_protected()
    third, = set(base.nodes()) - {first, second}
    pacemaker.ban(guest.resource, third)
    cmos(first, "o /b 0x71 0x5a")

    upgrade(second)
    assert_kemarictl(second, f"drain {second}", 1, "too old for a spare")
    run_tasks()
    fail_over(first, second)
    upgrade(third)
    # The old node lacks this task. Waiting for it would take 62 s.
    pair.on(third, "timeout", "50", "kemarictl", "resync", guest.name)
    fail_over(second, first)
    upgrade(first)
    with intruder.listen(third) as messages:
        run_tasks()
        fail_over(first, second)
    assert not any(b"<domain" in message.data for message in messages)
