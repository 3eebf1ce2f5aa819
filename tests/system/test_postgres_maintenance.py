# SPDX-License-Identifier: GPL-2.0-or-later
"""PostgreSQL loses nothing while its hosts are maintained, and lose power.

The commands are those of docs/maintenance.md.
"""

import functools
import random
import time

import pytest

from kmrtest.lab import admin, cluster, faults, pair, postgres, spares
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.reuse_lab, pytest.mark.timeout(1800),
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


class BusyVM(postgres.PostgresVM):
    client_class = staticmethod(
        functools.partial(postgres.Clients, pgbench_options=["--client=8"]))


@pytest.fixture(scope="module")
def vm_class():
    postgres.guest()  # The build would disturb a running lab.
    return BusyVM


@pytest.fixture(autouse=True)
def replicas_are_equal(vm, final_check):
    def check():
        assert "the replicas are equal" in kemarictl("verify vm0")
        assert postgres.identity() == vm.identity, "the server has restarted"

    final_check(check)


def kemarictl(command, node=None):
    printed = admin.run(f"kemarictl {command}", node)
    print(printed)
    return printed


def start_drain(node, on):
    """Returns the running command once it has reported a spare."""
    drain = cluster.spawn(on, "kemarictl", "drain", node)
    assert any("its spare on" in line for line in drain.stdout)
    return drain


def test_rolling_update(vm):
    print(pair.wait_for_output(vm.third, "kemarictl status vm0", "waits most"))
    for node in (vm.standby, vm.primary, vm.third):
        since_us = now_us()
        kemarictl(f"drain {node}", node)
        assert node not in pair.sides()
        spares.assert_one_switch(since_us)
        vm.verify()  # The reboot erases the events that this needs.
        vm.start_client()
        for service in ("pacemaker", "kemarid", "corosync"):
            faults.systemctl(node, "stop", service)
        faults.power_off(node)
        print(pair.output(pair.primary(), "kemarictl status"))
        faults.repair()
        kemarictl(f"drain {node} --cancel", node)
        kemarictl("protect vm0", node)
    kemarictl("rebalance")
    vm.assert_recovers()


def test_power_cut_during_a_drain(vm):
    """The node that keeps the guest is exempt: the switch needs it."""
    victim = random.choice([vm.primary, vm.third])
    delay_s = random.uniform(0, 10)
    print(f"{victim} loses power after {delay_s:.1f} s")
    with start_drain(vm.primary, on=vm.standby) as drain:
        time.sleep(delay_s)
        faults.power_off(victim)
        print(drain.communicate()[0])

    assert drain.returncode != 0 or vm.primary not in pair.sides()
    faults.repair()
    kemarictl(f"drain {vm.primary} --cancel")
    vm.assert_recovers()


def test_interrupted_drain(vm):
    with start_drain(vm.standby, on=vm.third) as drain:
        pair.shell(vm.third, "kill -INT $(pgrep -f '^kemarictl drain')")
        print(drain.communicate()[0])

    assert drain.returncode != 0
    wait_for("the spare to end", lambda: not pair.status()["spare"], 300, 1)
    assert "standby" not in pair.on(vm.third, "crm_mon", "-1")
    vm.assert_recovers(on=vm.primary)
    kemarictl("status")


def test_power_cut_with_a_permanent_spare(vm, lab):
    lab.discard()
    spares.configure_all("[replication vm0]", "spare = yes")
    before = spares.wait()
    kemarictl("status vm0")

    faults.power_off(vm.primary)

    vm.assert_recovers(on=vm.standby)
    after = spares.wait(unlike=before)
    assert spares.instance(after, "standby") == spares.instance(before)
    kemarictl("events")
    assert not postgres.logged_errors()
