# SPDX-License-Identifier: GPL-2.0-or-later
"""A synchronization that takes long must not start over."""

import pytest

from kmrtest.lab import admin, cluster, configure, faults, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import now_us, wait_for

RATE_MIB_S, STALL_S = 12, 10

pytestmark = pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)


class LoadedVM(ProtectedVM):
    def create(self, command):
        configure.memory_load(48)
        super().create(command)


@pytest.fixture
def vm_class():
    return LoadedVM


def test_later_passes_outlast_the_stall_timeout(vm):
    """Each of several passes over the guest's working set takes 4 s."""
    def ended():
        return [event for event in pair.transitions(since_us)
                if event["from"] == "SYNCING"]

    configure.kemarid(vm.primary, "[replication]",
                      f"sync_rate_mib_s = {RATE_MIB_S}", "[timeouts]",
                      f"sync_stall_ms = {STALL_S * 1000}")
    since_us = now_us()
    faults.signal_qemu(vm.standby)
    first, *_ = wait_for("the end of the synchronization", ended, 180, 1)
    assert first["to"] == "IN_SYNC", first["reason"]
    sent = pair.qmp(vm.primary, "query-migrate")["ram"]["transferred"]
    assert sent > RATE_MIB_S * STALL_S << 20, "the passes were too short"


def test_running_copy_follows_a_new_rate(vm):
    def rate_mib_s():
        parameters = pair.qmp(vm.primary, "query-migrate-parameters")
        return parameters["max-bandwidth"] >> 20

    configure.kemarid(vm.primary, "[replication]", "sync_rate_mib_s = 2")
    since_us = now_us()
    faults.signal_qemu(vm.standby)
    admin.wait_for_phase(since_us, "SYNCING")
    wait_for("the first rate", lambda: rate_mib_s() == 2, 30)
    configure.kemarid(vm.primary, "[replication]", "sync_rate_mib_s = 500")
    wait_for("the second rate", lambda: rate_mib_s() == 500, 30)
    pair.wait_protected_again(since_us)
    assert len(pair.transitions(since_us, "SYNCING")) == 1
