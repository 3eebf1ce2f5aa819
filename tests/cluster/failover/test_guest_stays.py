# SPDX-License-Identifier: GPL-2.0-or-later
"""A guest outlives the stops that nobody has asked for.

See "Demote and stop" in docs/design/failover.md.
"""

import pytest

from kmrtest.lab import (admin, base, cluster, faults, net, pacemaker, pair,
                         shutdowns)
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


def stops(node):
    return int(pair.output(node, "grep -c 'Result of stop operation for vm0' "
                           "/var/log/pacemaker/pacemaker.log"))


@pytest.fixture
def outlives(vm):
    """Runs `cause`, awaits the primary's stop, and then runs `relief`."""
    def check(cause, relief=lambda: None):
        pacemaker.settle()
        primary = pair.primary()
        began, before = now_us(), stops(primary)
        cause()
        wait_for("Pacemaker to stop the primary's instance",
                 lambda: stops(primary) > before, 120, 1)
        relief()
        pair.wait_protected()
        pacemaker.settle()
        pacemaker.wait_promoted(pair.primary())
        admin.assert_never_entered(began, "SHUTTING_DOWN", "BOOTING")
        assert "vm0_stop" not in admin.run("crm_mon -1 --output-as=xml")

    return check


@pytest.mark.ci
def test_monitors_fail_on_all_nodes(outlives):
    def fail_all():
        admin.pcs("resource unmanage vm0-clone")
        for node in base.nodes():
            admin.run(f"crm_resource --resource vm0 --fail --node {node}")
        admin.pcs("resource manage vm0-clone")

    outlives(fail_all)
    admin.pcs("resource cleanup vm0")


def test_quorum_is_lost(outlives):
    def split():
        for node in base.nodes():
            net.cut(node, "cluster")

    admin.pcs("property set no-quorum-policy=stop")
    outlives(split, faults.heal_links)
    admin.pcs("property set no-quorum-policy=freeze")


def lose_connectivity():
    admin.pcs("constraint location vm0-clone rule constraint-id=offline "
              "score=-INFINITY not_defined pingd")


def test_probe_finds_the_guest(outlives):
    def probe():
        admin.pcs("resource unmanage vm0-clone")
        admin.pcs("constraint delete offline")
        admin.pcs("resource refresh vm0")
        admin.pcs("resource manage vm0-clone")

    outlives(lose_connectivity, probe)


def test_stopped_instance_can_be_disabled(vm):
    lose_connectivity()
    wait_for("Pacemaker to stop all instances", lambda: "is running" not in
             pair.output("node1", "crm_resource --locate -r vm0-clone"), 120, 1)
    pair.wait_protected()
    vm.verify()
    began = now_us()
    admin.run("kemarictl stop vm0")
    shutdowns.assert_powered_off(began)
    admin.pcs("constraint delete offline")
    admin.run("kemarictl start vm0")
    pair.wait_protected()
