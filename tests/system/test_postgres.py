# SPDX-License-Identifier: GPL-2.0-or-later
"""PostgreSQL in an ordinary Debian guest survives each kind of fault.

No connection may break, and each acknowledged commit must be there once.
"""

import signal

import pytest

from kmrtest.lab import faults, net, pair, postgres

pytestmark = [pytest.mark.reuse_lab, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def vm_class():
    postgres.guest()  # The build would disturb a running lab.
    return postgres.PostgresVM


@pytest.fixture(autouse=True)
def guest_notices_nothing(vm, final_check, record_property):
    pgbench = vm.client.pgbench

    def check():
        record_property("transactions", len(pgbench.commit_times))
        assert postgres.identity() == vm.identity, "the server has restarted"
        assert not postgres.logged_errors()

    final_check(check)


def test_qemu_killed(vm):
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)


def test_power_loss(vm):
    faults.power_off(vm.primary)
    vm.assert_recovers(on=vm.standby)


def test_resource_move(vm):
    pair.shell(vm.third, "nice pcs resource move vm0-clone --promoted")
    vm.assert_recovers(on=vm.standby)


def test_node_standby(vm):
    pair.shell(vm.third, f"nice pcs node standby {vm.primary} --wait")
    vm.client.wait_for_answers()
    pair.shell(vm.third, f"nice pcs node unstandby {vm.primary}")
    vm.assert_recovers(on=vm.standby)


def test_qemu_hangs(vm):
    faults.signal_qemu(vm.primary, signal.SIGSTOP)
    vm.assert_recovers(on=vm.standby)


def test_standby_killed(vm):
    faults.signal_qemu(vm.standby)
    vm.assert_recovers(on=vm.primary)


def test_handover(vm):
    pair.shell(vm.third, "kemarictl handover vm0")
    vm.assert_recovers(on=vm.standby)


def test_cluster_link_cut(vm):
    net.cut(vm.primary, "cluster")
    faults.wait_fenced(vm.primary, vm.since_us)
    vm.assert_recovers(on=vm.standby)
