# SPDX-License-Identifier: GPL-2.0-or-later
"""No ordinary command stops or moves a healthy guest.

See docs/maintenance.md.

Most tests drain a node whose guest cannot be handed over yet. The action must
fail visibly, and the guest must run on.
"""

import re
import time

import pytest

from kmrtest.lab import admin, base, cluster, configure, faults, net, pair
from kmrtest.lab.backups import intercept
from kmrtest.lab.pair import output
from kmrtest.wait import assert_stays, now_us, wait_for

pytestmark = [
    pytest.mark.parallel,
    pytest.mark.reuse_lab,
    pytest.mark.lab(
        why="nothing here is about timing, so load must not cause a takeover",
        token_ms=10000,
        settings="[timeouts]\nstream_ms = 20000\nheartbeat_ms = 20000\n"
                 "kept_memory_ms = 0\n"  # It would make each sync short.
                 "shutdown_ms = 5000\n[overload]\npolicy = unprotected\n"),
]

# This is the README's command with shorter timeouts.
CREATE = ("resource create vm0 ocf:kemari:vm config=/etc/kemari/vm0.xml "
          "op demote timeout=24s stop timeout=24s promotable promoted-max=1 "
          "clone-max=2 notify=true interleave=true failure-timeout=5s "
          "resource-stickiness=INFINITY")
MAX_VMS = 256


def wait(what, condition):
    return wait_for(what, condition, 120, 1)


def wait_promoted():
    """Returns the primary's and the standby's node, once Pacemaker agrees."""
    def agreed():
        sides = pair.roles()
        return sides and f"{sides[0]} Promoted" in output(
            sides[0], "crm_resource --wait --timeout=20s && "
            "crm_resource --locate -r vm0-clone") and sides

    return wait("a protected pair whose primary is promoted", agreed)


@pytest.fixture
def sides(lab, final_check):
    """The primary's and the standby's node. No node may be fenced."""
    def boots():
        return {node: base.pid_of(node) for node in base.nodes()}

    def assert_not_fenced():
        assert boots() == before, "a node was fenced"

    before = boots()
    final_check(assert_not_fenced)
    final_check(wait_promoted)
    lab.once(admin.pcs, CREATE)
    return wait_promoted()


@pytest.fixture
def syncing_node(sides):
    """The primary's node, during an initial sync that takes minutes."""
    primary, standby = sides
    configure.kemarid(primary, "[replication]\nsync_rate_mib_s = 1")
    restart_sync(standby)
    return primary


def restart_sync(standby):
    began = now_us()
    faults.signal_qemu(standby)
    admin.wait_for_phase(began, "SYNCING")


def monitor(node, command):
    return output(node, f"virsh qemu-monitor-command vm0 {command}")


def speed_up_sync(node):
    configure.kemarid(node)
    monitor(node, "--hmp migrate_set_parameter max-bandwidth 1G")


def assert_blocks(node, command):
    """Runs a command that drains `node`, and returns the time before it."""
    def blocked():
        assert pair.primary() == node, f"the guest has left {node}"
        status = output(node, "crm_mon -1")
        return "blocked" in status and "the guest keeps running until" in status

    began = now_us()
    admin.run(command, node)
    wait("crm_mon to show a blocked instance", blocked)
    admin.assert_never_entered(began, "SHUTTING_DOWN")
    return began


def assert_stop_fails_after_cleanup(node):
    """A cleanup makes the instance unpromoted, so it gets only a stop."""
    admin.pcs("resource cleanup vm0", node)
    wait("the stop to fail",
         lambda: f"vm0 stop on {node}" in output(node, "crm_mon -1"))


def wait_unblocked(node):
    wait("the failure and the on-fail option to disappear",
         lambda: "on-fail" not in pair.shell(node, "cibadmin -Q -o resources")
         and "Failed" not in pair.shell(node, "crm_mon -1"))


def assert_drain_completes(node, since_us):
    speed_up_sync(node)
    wait("the handover", lambda: pair.primary() not in (node, None))
    wait_unblocked(pair.others(node)[0])
    admin.assert_never_entered(since_us, "SHUTTING_DOWN", "BOOTING")


def test_lost_promotion_score_moves_nothing(sides):
    """The CIB can lose node attributes when a node joins."""
    def demotes():
        return output(primary, "grep -c 'Result of demote' "
                      "/var/log/pacemaker/pacemaker.log")

    primary, standby = sides
    for nodes in f"node_state[@uname='{primary}']", "node_state":
        began, before = now_us(), demotes()
        admin.run("cibadmin --delete-all --force "
                  f'--xpath "//{nodes}/transient_attributes"', primary)
        wait("Pacemaker to demote", lambda: demotes() != before)
        wait_promoted()
        admin.assert_never_entered(began, "HANDING_OVER", "SHUTTING_DOWN")
    admin.pcs(f"resource move-with-constraint vm0-clone {standby} --promoted")
    wait("the requested move", lambda: pair.primary() == standby)
    wait_promoted()
    admin.pcs("resource clear vm0-clone")


def test_drain_of_last_node_waits(sides):
    """The third node only votes, and the second one is being updated."""
    primary, standby = sides
    third, = set(base.nodes()) - set(sides)
    admin.pcs(f"resource ban vm0-clone {third}")
    admin.pcs(f"node standby {standby} --wait")
    began = assert_blocks(primary, f"pcs node standby {primary}")
    assert_stop_fails_after_cleanup(primary)
    admin.pcs(f"node unstandby {standby}")
    assert_drain_completes(primary, began)
    admin.pcs(f"node unstandby {primary}")
    admin.pcs("resource clear vm0-clone")


def test_node_standby_waits_for_sync(syncing_node):
    began = assert_blocks(syncing_node, f"pcs node standby {syncing_node}")
    time.sleep(6)  # The failure-timeout must not lift the block.
    restart_sync(pair.status()["standby"]["node"])
    wait("the new sync to throttle, in spite of policy = unprotected",
         lambda: '"policy":"throttle"' in monitor(syncing_node, "query-kemari"))
    assert_drain_completes(syncing_node, began)
    admin.pcs(f"node unstandby {syncing_node}")


def test_blocked_ban_can_be_cancelled(syncing_node):
    began = assert_blocks(syncing_node,
                          f"pcs resource ban vm0-clone {syncing_node}")
    assert_stop_fails_after_cleanup(syncing_node)
    admin.pcs("resource clear vm0-clone")
    admin.pcs("resource cleanup vm0")
    wait_unblocked(syncing_node)
    speed_up_sync(syncing_node)
    wait_promoted()
    admin.assert_never_entered(began, "SHUTTING_DOWN", "HANDING_OVER")


def test_cluster_stop_waits_for_sync(syncing_node):
    def pacemaker_runs():
        return output(syncing_node, "pgrep -x pacemakerd")

    # `pcs cluster stop` sends this signal, and then waits.
    began = assert_blocks(syncing_node,
                          "kill $(cut -d' ' -f1 /run/lab/pacemaker)")
    assert pacemaker_runs()
    assert_drain_completes(syncing_node, began)
    wait("Pacemaker to exit", lambda: not pacemaker_runs())
    faults.systemctl(syncing_node, "start", "pacemaker")
    cluster.wait_for_cluster()


def test_disable_ends_a_blocked_guest(syncing_node):
    assert_blocks(syncing_node,
                  f"pcs resource ban vm0-clone {syncing_node} --promoted")
    admin.pcs("resource disable vm0-clone")
    admin.wait_stopped()
    wait_unblocked(syncing_node)
    configure.kemarid(syncing_node)
    admin.pcs("resource clear vm0-clone")
    admin.pcs("resource enable vm0-clone")


def test_delete_ends_a_blocked_guest(syncing_node):
    assert_blocks(syncing_node, f"pcs node standby {syncing_node}")
    admin.pcs("resource delete vm0 --force")
    admin.wait_stopped()
    wait("Pacemaker to forget vm0",
         lambda: "vm0" not in pair.on(syncing_node, "crm_mon", "-1"))
    configure.kemarid(syncing_node)
    admin.pcs(f"node unstandby {syncing_node}")
    admin.pcs(CREATE)


def test_doctor_warns_of_on_fail(sides):
    update = "resource update vm0 op demote timeout=24s"
    warning = "vm0 has an on-fail"
    admin.pcs(f"{update} on-fail=restart")
    assert warning in output("node1", "kemarictl doctor --here")
    admin.pcs(update)
    report = pair.assert_kemarictl("node1", "doctor --here", None)
    assert re.search(r"\d+ errors?, \d+ warning", report), report
    assert warning not in report


def test_drain_waits_for_guest_network(sides):
    primary, standby = sides
    net.cut(standby, "guest")
    wait("the status to show the fault", lambda: cluster.in_node(
        primary, "kemarictl", "status", "vm0").returncode)
    began = assert_blocks(primary, f"pcs node standby {primary}")
    admin.assert_never_entered(began, "HANDING_OVER")
    net.heal(standby, "guest")
    assert_drain_completes(primary, began)
    admin.pcs(f"node unstandby {primary}")


def test_full_vm_table_evicts_a_stopped_vm(sides, lab):
    """A failed start leaves a name in the table, as a deleted VM does."""
    def known(name):
        return [pair.kemarictl(node, "status", name) for node in base.nodes()]

    lab.discard()
    generation = pair.status()["generation"]
    admin.pcs("resource disable vm0-clone --wait=100")
    admin.wait_stopped()
    start = "kemarictl resource start --config=/none"
    output("node1", f"for n in $(seq 2 {MAX_VMS}); do {start} old$n; done")
    wait("full tables", lambda: all(known(f"old{MAX_VMS}")))
    for node in base.nodes():
        assert "/none" in output(node, f"{start} new-{node}"), \
            f"{node} refuses one more name"
    assert pair.kemarictl("node1", "status")
    assert_stays("no node knows vm0", lambda: not any(known("vm0")), 6, 0.5)
    faults.systemctl("node3", "restart", "kemarid")
    admin.pcs("resource enable vm0-clone")
    wait_promoted()
    assert pair.status()["generation"] > generation, "vm0 has lost its record"


def test_drain_reports_a_guest_that_stops_meanwhile(sides):
    node = sides[0]
    pair.on(node, "kemarictl", "protect", "vm0")
    done = intercept(node, f"drain {node} --accept-unprotected",
                     "cibadmin", "patch*-standby", "kemarictl stop vm0")
    pair.shell(node, f"kemarictl drain {node} --cancel; kemarictl start vm0")
    assert done.returncode == 1 and "vm0 has stopped" in done.stderr, done
