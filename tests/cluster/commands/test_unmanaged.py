# SPDX-License-Identifier: GPL-2.0-or-later
"""A fault occurs while the administrator keeps Pacemaker from reacting."""

import time

import pytest

from kmrtest.lab import admin, cluster, faults, pacemaker, pair

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

MONITOR_S = 14  # Each instance gets a monitor action within this time.


def test_takeover_while_unmanaged(vm):
    """The agent tolerates a stale role even for more than a minute."""
    admin.pcs("resource unmanage vm0-clone")
    faults.signal_qemu(vm.primary)
    time.sleep(65)
    admin.pcs("resource manage vm0-clone")
    pacemaker.settle()
    vm.assert_recovers(on=vm.standby)


def test_standby_killed_during_kemarid_update(vm, pinned):
    admin.pcs("resource unmanage vm0-clone")
    faults.systemctl(vm.standby, "stop", "kemarid")
    faults.signal_qemu(vm.standby)
    time.sleep(MONITOR_S)
    faults.systemctl(vm.standby, "start", "kemarid")
    pair.wait_protected(60)
    time.sleep(MONITOR_S)
    admin.pcs("resource manage vm0-clone")
    admin.pcs(f"node standby {vm.primary}")
    vm.wait_for_failover()
    vm.client.wait_for_answers()
    admin.pcs(f"node unstandby {vm.primary}")
    vm.assert_recovers(on=vm.standby)


@pytest.mark.disks("shared")
def test_takeover_outlasts_promote_timeout(vm):
    """With fencing disabled, the takeover waits until the node is back."""
    admin.pcs("property set stonith-enabled=false")
    admin.pcs("resource update vm0 op promote timeout=15s")
    faults.power_off(vm.primary)
    time.sleep(30)  # By then, Pacemaker would have acted on a failed promote.
    admin.assert_never_entered(vm.since_us, "TAKING_OVER")
    faults.power_on(vm.primary)
    vm.client.wait_for_answers()
    admin.pcs("property set stonith-enabled=true", vm.third)
    admin.pcs("resource update vm0 op promote timeout=90s", vm.third)
    vm.assert_recovers(on=vm.standby)
