# SPDX-License-Identifier: GPL-2.0-or-later
"""Commands that move the guest to its standby's node."""

import pytest

from kmrtest.lab import (admin, base, cluster, configure, faults, pacemaker,
                         pair, protected)
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


@pytest.mark.ci
def test_pcs_cluster_stop(vm):
    admin.pcs("cluster stop --force", vm.primary)
    vm.client.wait_for_answers()
    admin.pcs("cluster start", vm.primary)
    vm.assert_recovers(on=vm.standby)


def test_pcs_resource_move(vm):
    pacemaker.settle()  # pcs refuses to move a resource in a changing cluster.
    admin.pcs("resource move vm0-clone --promoted", vm.third)
    vm.assert_recovers(on=vm.standby)


def test_move_and_handover_keep_the_partner(vm):
    """A standby on the third node would cost a full resync."""
    test_pcs_resource_move(vm)
    assert pair.sides() == (vm.standby, vm.primary)
    admin.run("kemarictl handover vm0", vm.third)
    vm.assert_recovers(on=vm.primary)
    assert pair.sides() == (vm.primary, vm.standby)


def test_returning_node_keeps_the_standby(vm):
    for node in base.nodes():
        configure.kemarid(node, "[timeouts]", "node_return_ms = 0")
    faults.power_off(vm.standby)
    vm.assert_recovers(on=vm.primary)
    assert pair.sides() == (vm.primary, vm.standby)


@pytest.mark.parametrize("command", ["handover", "takeover"])
def test_kemarictl(vm, command):
    admin.run(f"kemarictl {command} vm0", vm.third)
    vm.assert_recovers(on=vm.standby)


def start_slow_sync(vm):
    """With kept memory, the synchronization would end at once."""
    for node in base.nodes():
        configure.kemarid(node, "[replication]", "sync_rate_mib_s = 8",
                          "[timeouts]", "kept_memory_ms = 0")
    faults.signal_qemu(vm.standby)
    wait_for("progress", lambda: (status := pair.status())["progress"]
             and status["state"] == "syncing", 60)


@pytest.mark.parametrize("command, undo", [
    pytest.param("node standby {}", "node unstandby --all", id="standby"),
    pytest.param("resource ban vm0-clone {} --promoted",
                 "resource clear vm0-clone", id="ban"),
])
def test_move_during_initial_sync(vm, pinned, command, undo):
    """A rolling upgrade drains a node before the new standby is in sync."""
    start_slow_sync(vm)
    admin.pcs(command.format(vm.primary), vm.third)
    vm.wait_for_failover()
    vm.client.wait_for_answers()
    for node in base.nodes():
        configure.kemarid(node)
    admin.pcs(undo)
    vm.assert_recovers(on=vm.standby)


def test_sync_outlasts_both_kemarids(vm):
    start_slow_sync(vm)
    standby = pair.status()["standby"]
    for node in standby["node"], vm.primary:
        faults.systemctl(node, "restart", "kemarid")
        wait_for(f"{node} to go on", lambda: (status := pair.status(
            nodes=[node])) and status["local"]["phase"] != "ADOPTING", 30)
    assert pair.status()["state"] == "syncing"
    status = pair.wait_protected()
    assert status["standby"]["instance"] == standby["instance"]


def test_progress_ends_with_its_sync(vm):
    start_slow_sync(vm)
    pair.wait_for_output(vm.third, "kemarictl status vm0", " left)")
    admin.run("kemarictl unprotect vm0 --for 5m", vm.primary)
    assert pair.status(nodes=[vm.primary])["progress"] == 0
    for node in base.nodes():
        configure.kemarid(node)
    admin.run("kemarictl protect vm0", vm.primary)


def test_node_standby_with_ordered_clone(vm):
    """A file system that starts on one node restarts no guest on another."""
    admin.pcs("resource create fs ocf:pacemaker:Dummy clone interleave=true")
    admin.pcs("constraint order start fs-clone then vm0-clone")
    admin.pcs(f"node standby {vm.primary}")
    vm.wait_for_failover()
    protected.wait_stable()
    admin.pcs(f"node unstandby {vm.primary}")
    pacemaker.settle()
    vm.client.wait_for_answers()
    admin.pcs("resource delete fs --force")
    vm.assert_recovers(on=vm.standby)


def test_resync_request_names_the_primary(vm):
    def request(node):
        return cluster.in_node(
            node, "sh", "-c",
            """echo '["resync", "vm0"]' | kemarictl request""")

    assert request(vm.primary).returncode == 0
    for node in vm.standby, vm.third:
        done = request(node)
        assert done.returncode == 1 and f"runs on {vm.primary}" in done.stderr


def test_haclient_may_only_query_and_hand_over(vm):
    def kemarictl(command, groups="users,haclient"):
        return cluster.in_node(
            "node1", "setpriv", "--reuid=nobody", "--regid=nogroup",
            f"--groups={groups}", "kemarictl", *command.split())

    assert "permission denied" in kemarictl("status", groups="users").stderr
    for command in "status vm0", "handover vm0":
        assert kemarictl(command).returncode == 0
    vm.assert_recovers(on=vm.standby)
    for command in ("takeover vm0", "fence node2", "resource stop vm0",
                    "force-boot vm0 --accept-data-loss"):
        assert kemarictl(command).returncode != 0
