# SPDX-License-Identifier: GPL-2.0-or-later
"""Maintenance of the cluster neither stops nor restarts the guest."""

import time

import pytest

from kmrtest.lab import admin, base, cluster, faults, pacemaker, pair
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


def wait_joined(node):
    def joined():
        state = cluster.in_node(node, "crmadmin", "--status", node).stdout
        members = cluster.in_node(node, "crm_node", "--partition").stdout
        return (("S_NOT_DC" in state or "S_IDLE" in state)
                and sorted(members.split()) == base.nodes())

    wait_for(f"{node} to join the cluster", joined, 60, 0.5)


def test_guest_survives_the_return_of_a_node_in_maintenance(vm):
    """Pacemaker may promote the standby before its probe finds the primary."""
    admin.pcs(f"node maintenance {vm.primary}", vm.third)
    faults.systemctl(vm.primary, "restart", "pacemaker")
    wait_joined(vm.primary)
    pacemaker.settle()
    vm.client.wait_for_answers()
    admin.pcs(f"node unmaintenance {vm.primary}", vm.third)
    pacemaker.settle()
    vm.assert_recovers()


@pytest.mark.disks("shared")
def test_pacemaker_restarted_in_node_maintenance(vm):
    admin.pcs(f"node maintenance {vm.primary}", vm.third)
    faults.systemctl(vm.primary, "restart", "pacemaker")
    wait_joined(vm.primary)
    admin.pcs(f"node unmaintenance {vm.primary}", vm.third)
    pacemaker.settle()
    vm.assert_recovers(on=vm.primary)


def test_rolling_restart_in_maintenance_mode(vm):
    admin.pcs("property set maintenance-mode=true")
    for node in vm.primary, vm.standby, vm.third:
        admin.pcs("cluster stop --force", node)
        admin.pcs("cluster start", node)
        wait_joined(node)
    admin.pcs("property set maintenance-mode=false")
    pacemaker.settle()
    vm.assert_recovers(on=vm.primary)


def test_host_rebooted_in_maintenance_mode(vm):
    """Pacemaker leaves the guest running, so kemarid's unit evacuates it."""
    admin.pcs("property set maintenance-mode=true")
    faults.systemctl(vm.primary, "stop", "pacemaker")
    wait_for("the evacuation", lambda: cluster.in_node(
        vm.primary, "kemarictl", "evacuate").returncode == 0, 150, 0.5)
    admin.pcs("cluster stop --force", vm.primary)
    faults.power_off(vm.primary)
    time.sleep(3)
    faults.power_on(vm.primary)
    wait_for(f"{vm.primary} to join corosync", lambda: vm.primary in pair.on(
        vm.third, "crm_node", "--partition"), 60, 0.5)
    admin.pcs("property set maintenance-mode=false", vm.third)
    vm.assert_recovers(on=vm.standby)


def test_repeated_refresh_and_cleanup(vm):
    for _ in range(4):
        admin.pcs("resource refresh vm0-clone", vm.third)
        admin.pcs("resource cleanup", vm.third)
    pacemaker.settle()
    vm.assert_recovers(on=vm.primary)


@pytest.mark.config_file
def test_refresh_without_domain_xml(vm):
    """The XML may be on a file system that is not mounted at the moment."""
    for node in base.nodes():
        admin.run("mv /etc/kemari/vm0.{xml,saved}", node)
    admin.pcs("resource refresh vm0-clone", vm.third)
    pacemaker.settle()
    vm.client.wait_for_answers()
    for node in base.nodes():
        admin.run("mv /etc/kemari/vm0.{saved,xml}", node)
    vm.assert_recovers(on=vm.primary)
