# SPDX-License-Identifier: GPL-2.0-or-later
"""VMs obey Pacemaker's colocations and groups."""

import pytest

from kmrtest.hosts.install import code_blocks
from kmrtest.lab import (admin, cluster, faults, pacemaker, pair, protected,
                         shutdowns)
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.parallel,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

VMS = ("vm0", "vm1")
# This moves a standby after the first `rebalance` has read the status.
MEDDLING_SCHEDULER = """#!/bin/sh
if mkdir /run/meddled 2>/dev/null; then
    kemarictl rebalance </dev/null >/run/meddled/log 2>&1
fi
exec /usr/sbin/crm_simulate "$@"
"""


def settle():
    """Returns the primary's and the standby's node of both VMs."""
    pacemaker.settle()
    return [(status["primary"]["node"], status["standby"]["node"])
            for status in map(protected.wait_stable, VMS)]


def provoke_conflict():
    """Returns a node whose guest would fail over to the other guest's node."""
    for _ in range(2):
        (primary0, standby0), (primary1, standby1) = settle()
        if standby1 == primary0:
            return primary1
        if standby0 == primary1:
            return primary0
        admin.run("kemarictl handover vm1")
    pytest.fail("neither VM has its standby beside the other one's primary")


def test_anti_colocation_survives_node_loss(lab):
    def apart():
        first, second = map(pair.roles, VMS)
        return first and second and first[0] != second[0]

    for name in VMS:
        protected.ProtectedVM(name=name)
    node = provoke_conflict()
    admin.pcs("constraint colocation add Promoted vm1-clone "
              "with Promoted vm0-clone -INFINITY")
    settle()
    began = now_us()
    faults.power_off(node)
    wait_for("a takeover", lambda: any(
        pair.transitions(began, "TAKING_OVER", vm=name) for name in VMS),
        60, 0.5)
    wait_for("both VMs to be protected, and to run apart", apart, 150, 0.5)
    faults.repair()
    settle()
    for name in VMS:
        admin.assert_never_entered(began, "BOOTING", vm=name)
        moves = len(pair.transitions(began, "TAKING_OVER", vm=name))
        assert moves <= 2, f"{name} has moved back and forth"


class TestRecipes:
    """The manual's db is vm0, and its app is vm1."""

    @pytest.fixture(autouse=True)
    def vms(self, lab):
        for name in VMS:
            protected.ProtectedVM(name=name)
        settle()

    @staticmethod
    def follow(number):
        recipe = code_blocks("docs/maintenance.md",
                             "Constraints between VMs")[number]
        print(admin.run("set -e\n" + recipe.replace("db-", "vm0-")
                        .replace("app-", "vm1-")))
        return settle()

    @staticmethod
    def assert_guests_ran_on(began):
        for name in VMS:
            admin.assert_never_entered(began, "SHUTTING_DOWN", "BOOTING",
                                       vm=name)

    def test_after(self):
        (db, _), (app, _) = self.follow(0)
        began = now_us()
        admin.run(f"kemarictl handover {'vm1' if db == app else 'vm0'}")
        (db, _), (app, _) = settle()
        if db == app:
            admin.run("kemarictl handover vm1")
            (db, _), (app, _) = settle()
        pacemaker.wait_promoted(app, "vm1-clone")
        admin.run("kemarictl stop vm0")
        admin.assert_never_entered(began, "SHUTTING_DOWN", vm="vm1")
        admin.run("kemarictl stop vm1")
        pair.assert_kemarictl(db, "start vm1", 1, "the constraint order-vm0")
        admin.run("kemarictl start vm0")
        (db, _), (app, _) = settle()
        assert db != app

    def test_rebalance_plans_again_after_a_move(self, lab):
        lab.discard()  # The wrapper stays.
        faults.install_wrapper("node1", "crm_simulate", MEDDLING_SCHEDULER)
        db, app = self.follow(1)
        assert "Moving the standby" in admin.run("cat /run/meddled/log")
        assert db == app

    def test_together_and_apart(self):
        began = now_us()
        db, app = self.follow(1)
        assert db == app
        pair.assert_kemarictl(db[0], "handover vm1", 1, "handover vm0")
        admin.run("kemarictl handover vm0")
        pacemaker.wait_promoted(db[1], "vm1-clone")
        assert settle() == [db[::-1]] * 2

        admin.pcs("constraint delete colocation-vm1-clone-vm0-clone-INFINITY")
        db, app = self.follow(2)
        assert db[0] != app[0]
        admin.pcs("constraint order promote vm0-clone then promote vm1-clone")
        admin.run("kemarictl handover vm0")
        pacemaker.wait_promoted(db[1], "vm0-clone")
        db, app = settle()
        assert db[0] != app[0]
        self.assert_guests_ran_on(began)
        admin.run("kemarictl stop vm1; kemarictl start vm1")
        db, app = settle()
        assert db[0] != app[0]


def test_failed_group_member_spares_the_vm(vm1_on_image_file):
    """The VM is non-promotable. Kemari refuses such a VM on NBD."""
    def wait_running():
        return wait_for("vm1 to run", lambda: pair.status("vm1"), 120, 0.5)

    admin.pcs("resource create vm1 ocf:kemari:vm config=/etc/kemari/vm1.xml")
    wait_running()
    admin.pcs("resource create first ocf:pacemaker:Dummy")
    admin.pcs("resource group add both first vm1")
    pacemaker.settle()
    node = wait_running()["primary"]["node"]
    began = now_us()
    admin.run(f"crm_resource --resource first --fail --node {node}")
    pair.wait_for_output(node, "cat /var/log/pacemaker/pacemaker.log",
                         "Result of stop operation for vm1")
    pacemaker.settle()
    assert node in admin.run("crm_resource --locate --resource vm1")
    admin.assert_never_entered(began, "SHUTTING_DOWN", "BOOTING", vm="vm1")
    admin.pcs("resource disable first")
    admin.wait_stopped("vm1")
    shutdowns.assert_powered_off(began, "vm1")
    admin.pcs("resource delete both --force")
    admin.wait_stopped("vm1")
