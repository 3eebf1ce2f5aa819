# SPDX-License-Identifier: GPL-2.0-or-later
"""A guest's size, and its own sections of kemari.conf, select its settings."""

import pytest

from kmrtest.lab import base, cluster, configure, faults, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.disks("replicated"),
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


class LargeVM(ProtectedVM):
    def create(self, command):
        configure.domain(">256</memory", ">4096</memory")
        super().create(command)


@pytest.fixture
def vm_class():
    return LargeVM


def assert_settings(channels, staging_mib):
    for node in pair.sides():
        engine = pair.qmp(node, "query-kemari")
        assert engine["sync-channels"] == channels
        assert engine["overload"]["staging"] == staging_mib << 20
    assert pair.qmp(pair.primary(), "query-migrate")["ram"]["multifd-bytes"]


def test_failover_and_override(vm):
    assert_settings(channels=2, staging_mib=128)
    for node in base.nodes():
        configure.kemarid(node, "[replication vm0]", "sync_channels = 3",
                          "[overload vm0]", "staging_mib = 96",
                          "[overload vm1]", "staging_mib = 64", action="reload")
    helper = f"pgrep -x cleanup/{pair.qemu_pid(vm.primary)}"
    assert pair.output(vm.primary, helper), "QEMU has no async-teardown"
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)
    wait_for("the old QEMU's memory to be freed",
             lambda: not pair.output(vm.primary, helper), 30)
    assert_settings(channels=3, staging_mib=96)
