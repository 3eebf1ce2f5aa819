# SPDX-License-Identifier: GPL-2.0-or-later
"""Commands that stop the VM let its guest power itself off."""

import pytest

from kmrtest.lab import admin, base, pacemaker, pair, shutdowns
from kmrtest.wait import now_us

pytestmark = pytest.mark.reuse_lab


@pytest.mark.parametrize("scenario", shutdowns.SCENARIOS)
def test_clean_shutdown(vm, scenario):
    vm.verify()
    scenario()


@pytest.mark.config_file
@pytest.mark.parametrize("typo", ["config=/typo.xml", "disks=replicted"],
                         ids=["config", "disks"])
def test_mistyped_parameter_spares_the_guest(vm, typo):
    pacemaker.settle()
    began = now_us()
    admin.pcs(f"resource update vm0 {typo}")
    pacemaker.settle()
    pair.assert_kemarictl("node3", "status vm0", 1, "does not monitor")
    admin.pcs(f"resource update vm0 config=/etc/kemari/vm0.xml disks={vm.kind}")
    admin.pcs("resource refresh vm0")
    pacemaker.wait_promoted(pair.primary())
    admin.assert_never_entered(began, "SHUTTING_DOWN", "BOOTING")


@pytest.mark.config_file
def test_changed_parameter_restarts_the_guest(vm):
    def update(path):
        pacemaker.settle()
        began = now_us()
        admin.pcs(f"resource update vm0 config={path}")
        admin.wait_for_phase(began, "BOOTING")
        pair.wait_protected()
        shutdowns.assert_powered_off(began)

    vm.verify()
    for node in base.nodes():
        admin.run("cp /etc/kemari/{vm0,new}.xml", node)
    update("/etc/kemari/new.xml")
    # After a handover, Pacemaker restarts only the primary's instance.
    admin.run("kemarictl handover vm0")
    pair.wait_protected()
    update("/etc/kemari/vm0.xml")
