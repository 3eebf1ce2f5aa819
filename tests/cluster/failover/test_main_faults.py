# SPDX-License-Identifier: GPL-2.0-or-later
"""Each main fault of a VM with shared disks, with timeouts that bear any load.

The gate repeats them with the default timeouts, on an idle machine.
"""

from signal import SIGSTOP

import pytest

from kmrtest.lab import cluster, faults, net

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.disks("shared"),
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


@pytest.mark.quick
def test_killed_primary(vm):
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)


@pytest.mark.quick
def test_hung_primary(vm):
    faults.signal_qemu(vm.primary, SIGSTOP)
    vm.assert_recovers(on=vm.standby)


@pytest.mark.quick
def test_cut_replication_link(vm):
    """Both QEMUs live and reach the storage, but only one may write."""
    net.cut(vm.primary, "repl")
    vm.assert_recovers()


@pytest.mark.quick
def test_cut_cluster_link(vm):
    net.cut(vm.primary, "cluster")
    vm.assert_fenced_before_takeover()
    vm.assert_recovers(on=vm.standby)
