# SPDX-License-Identifier: GPL-2.0-or-later
"""A host fails while Pacemaker waits for another VM's slow shutdown."""

import pytest

from kmrtest.lab import admin, base, cluster, faults, pacemaker, pair
from kmrtest.wait import now_us

pytestmark = [pytest.mark.parallel, pytest.mark.disks("shared"),
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


def start_without_standby(name, node):
    """The guest has no operating system, so it ignores its power button."""
    for each in base.nodes():
        pair.on(each, "sed", "-Ei", "/<disk /,/<.disk>/d; /<kernel|<initrd|"
                "<cmdline/d", f"/etc/kemari/{name}.xml")
    admin.run(f"""
        pcs resource create {name} ocf:kemari:vm config=/etc/kemari/{name}.xml \
            op stop timeout=600s meta resource-stickiness=100 --disabled
        pcs constraint location {name} prefers {node}=50""")
    pacemaker.enable(name)
    pacemaker.settle()


def test_takeover_does_not_wait_for_a_shutdown(vm):
    # A newly elected DC would not wait for the shutdown.
    if vm.primary in admin.run("crmadmin --dc_lookup"):
        admin.run("kemarictl drill vm0")
        vm.verify()
        vm.start_client()
    start_without_standby("vm1", vm.third)
    start_without_standby("vm2", vm.primary)
    admin.pcs("resource disable vm1")
    admin.wait_for_phase(0, "SHUTTING_DOWN", "vm1")
    began = now_us()
    faults.power_off(vm.primary)
    vm.assert_fenced_before_takeover()
    vm.client.wait_for_answers()
    admin.assert_never_entered(began, "KILLING", vm="vm1")

    # Only Pacemaker restarts a VM that has no standby.
    admin.run("virsh destroy vm1", vm.third)
    admin.wait_for_phase(began, "BOOTING", "vm2")
    vm.assert_recovers(on=vm.standby)
    with open(f"{base.RECORDS}/power.log", encoding="utf-8") as log:
        assert log.read().count("reboot confirmed") == 1
