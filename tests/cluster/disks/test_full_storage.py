# SPDX-License-Identifier: GPL-2.0-or-later
"""The replicas fill their file systems on all hosts at the same time."""

import pytest

from kmrtest.lab import admin, base, cluster, disks, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import assert_stays

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

BALLAST = f"{disks.IMAGE_DIR}/ballast"


class SmallStorageVM(ProtectedVM):
    def create(self, command):
        for node in base.nodes():
            pair.shell(node, f"mount -t tmpfs -o size=100m x {disks.IMAGE_DIR}")
        super().create(command)

    def start_client(self):
        """The image grows for four minutes at this rate."""
        super().start_client(interval_ms=1000)


@pytest.fixture
def vm_class():
    return SmallStorageVM


def test_guest_waits_until_a_host_has_space(vm, pinned):
    for node in vm.standby, vm.primary:
        pair.shell(node, f"fallocate -l 94M {BALLAST}")
    assert_stays("protection", pair.roles, 3, 1)
    metrics = admin.run("kemarictl metrics", vm.standby)
    pair.output(vm.primary, f"cat /dev/zero >>{BALLAST}")
    cause = (f"{vm.primary} has no space left (ENOSPC) for "
             + disks.image(vm.primary))
    admin.wait_for_reason(cause)
    assert 'kemari_vm_filesystem_used_ratio{vm="vm0"} 0.9' in metrics
    pair.wait_for_output(vm.third, "kemarictl status vm0; echo exit $?",
                         "exit 2", 20)
    pair.wait_for_output(vm.third, "kemarictl overview", "CRITICAL", 20)
    assert_stays("the guest's node", lambda: pair.primary() == vm.primary, 8, 1)
    assert len(pair.transitions(vm.since_us, "full", reason=cause)) == 1

    pair.on(vm.standby, "rm", BALLAST)
    vm.wait_for_failover()
    vm.client.wait_for_answers()
    pair.on(vm.primary, "rm", BALLAST)
    vm.assert_recovers(on=vm.standby)
    assert not disks.difference(vm.client, pair.sides())
