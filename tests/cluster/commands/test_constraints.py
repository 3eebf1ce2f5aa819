# SPDX-License-Identifier: GPL-2.0-or-later
"""VMs obey Pacemaker's colocations and groups."""

import pytest

from kmrtest.lab import (admin, cluster, faults, pacemaker, pair, protected,
                         shutdowns)
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.parallel,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

VMS = ("vm0", "vm1")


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
