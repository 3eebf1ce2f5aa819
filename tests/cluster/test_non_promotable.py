# SPDX-License-Identifier: GPL-2.0-or-later
"""Pacemaker starts, migrates, restarts and stops a VM that has no standby."""

from signal import SIGCONT, SIGSTOP

import pytest

from kmrtest.lab import cluster, detector, disks, faults, pacemaker, pair
from kmrtest.lab.backups import intercept
from kmrtest.lab.client import mac
from kmrtest.lab.nonpromotable import (assert_served, create, location,
                                       start_client, wait_running)
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

# kemarid waits 30 s for a start.
SLOW_HOOK = '#!/bin/sh\n[ "$2" != prepare ] || sleep 40\n'


def instance():
    return (pair.status() or {}).get("primary", {}).get("instance")


@pytest.fixture
def node(lab):
    """The node on which the VM runs."""
    lab.once(create)
    pacemaker.enable("vm0")
    wait_running()
    pacemaker.settle()
    return wait_running()


def test_vm_has_no_standby(node):
    assert pair.status()["standby"] is None


@pytest.mark.parametrize("command, undo", [
    pytest.param("resource move vm0 {other}", "resource clear vm0", id="move"),
    pytest.param("node standby {node}", "node unstandby --all", id="drain")])
def test_live_migration_loses_nothing(node, command, undo):
    other = pair.others(node)[-1]
    since_us = now_us()
    client = start_client()
    pair.shell(other, "pcs " + command.format(node=node, other=other))
    target = wait_running(not_on=node)
    pid_file = disks.live_path(node, "/run/kemari/vm0.pid")
    wait_for("the source's QEMU to end", lambda: not pid_file.exists(), 20)
    assert_served(client)
    assert not pair.transitions(since_us, "BOOTING")
    frames = detector.all_frames(mac("vm0"))
    detector.assert_no_double_run(frames, [node, target], since_us)
    assert disks.refused_writes() == 0
    pair.shell(other, "pcs " + undo)


@pytest.mark.parametrize("then", ["repair", "power_loss"])
def test_failed_migration_off_a_banned_node_converges(node, lab, then):
    lab.discard()
    others = pair.others(node)
    since_us = now_us()
    client = start_client()
    for other in others:
        pair.shell(other, "ip link set br-guest down\n"
                   "ip link set br-guest name away")
    pair.shell(node, f"pcs resource ban vm0 {node}")
    pair.wait_for_output(node, "crm_mon -1", "blocked", 90)
    assert location() == node
    pair.assert_kemarictl(others[0], "status vm0", 1, "does not monitor")
    for other in others:
        pair.shell(other, "ip link set away name br-guest up")
    if then == "power_loss":
        faults.power_off(node)
        wait_running(not_on=node)
        assert len(pair.transitions(since_us, "BOOTING")) == 1
        return
    wait_running(not_on=node)
    assert_served(client)
    assert not pair.transitions(since_us, "BOOTING")
    pair.wait_for_output(node, "kemarictl status", "OK:", 60)
    wait_for("the block to be lifted", lambda: "on-fail" not in pair.shell(
        node, "cibadmin -Q --xpath \"//primitive[@id='vm0']\""), 20)


def test_restart_after_qemu_is_killed(node):
    old = instance()
    faults.signal_qemu(node)
    wait_for("a new QEMU", lambda: instance() not in (None, old), 60, 0.3)
    wait_running()
    assert_served(start_client())


def test_reboot_and_forced_stop_are_no_failures(node):
    other, old = pair.others(node)[0], instance()
    pair.shell(other, "crm_resource --cleanup")
    pair.assert_kemarictl(other, "reboot vm0", 0, f"runs on {node}")
    assert instance() not in (None, old)
    assert_served(start_client())
    pair.assert_kemarictl(other, "stop vm0 --force", 0, "forced off")
    assert not instance() and not pair.failed_actions()


@pytest.mark.parametrize("kemarid", ["running", "restarted"])
def test_hung_qemu_is_critical(node, kemarid):
    other = pair.others(node)[0]
    faults.signal_qemu(node, SIGSTOP)
    if kemarid == "restarted":
        faults.systemctl(node, "restart", "kemarid")
    pair.wait_for_output(other, "kemarictl status", "QEMU does not answer", 60)
    pair.assert_kemarictl(other, "status", 2)
    faults.signal_qemu(node, SIGCONT)
    pair.wait_for_output(other, "kemarictl status", "OK:", 60)
    assert_served(start_client())


def test_restart_after_power_loss(node):
    faults.power_off(node)
    wait_running(not_on=node)
    assert_served(start_client())
    faults.repair()


def test_stop_shuts_guest_down_and_is_recorded(node):
    since_us = now_us()
    pacemaker.disable("vm0")
    assert location() is None
    assert not pair.output(node, "pgrep -f [g]uest=vm0")
    assert "\nmode=reserved disks, down\n" in pair.on(
        node, "cat", "/var/lib/kemari/vm0.state")
    assert pair.transitions(since_us, "SHUTTING_DOWN")


def test_late_start_is_ended_while_vm_runs_elsewhere(node, lab):
    """libvirtd starts QEMU after kemarid has given that start up."""
    lab.discard()
    pacemaker.disable("vm0")
    hook = disks.live_path(node, "/etc/libvirt/hooks/qemu")
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(SLOW_HOOK)
    hook.chmod(0o755)
    faults.systemctl(node, "restart", "libvirtd")
    pair.shell(node, f"pcs constraint location vm0 prefers {node}")
    pacemaker.enable("vm0")
    elsewhere = wait_running(not_on=node)
    pair.wait_for_output(node, "cat /var/log/kemarid.out",
                         "of an abandoned start", 30)
    assert location() == elsewhere


@pytest.mark.parametrize("command", [
    pytest.param("kemarictl protect vm0", id="protect"),
    pytest.param("pcs resource promotable vm0 promoted-max=1 clone-max=2 "
                 "notify=true interleave=true failure-timeout=60s", id="pcs")])
def test_running_vm_is_made_promotable_without_reboot(node, lab, command):
    lab.discard()
    for query in "crm_mon -1A", "kemarictl status vm0":
        pair.wait_for_output(node, query, "the resource is not promotable")
    since_us = now_us()
    client = start_client()
    pair.shell(pair.others(node)[0], command)
    pair.wait_protected()
    pacemaker.wait_promoted(node)
    assert_served(client)
    assert not pair.transitions(since_us, "BOOTING")
    assert not pair.failed_actions()


def test_protect_keeps_the_dependents_running(node, lab):
    """The first command is killed when the resource has just become a clone."""
    lab.discard()
    pair.shell(node, """
        pcs resource create app ocf:pacemaker:Dummy --disabled
        pcs constraint colocation add app with vm0
        pcs constraint order vm0 then app
        pcs resource enable app --wait""")
    started = "stat -c %y /run/Dummy-app.state"
    before, since_us = pair.shell(node, started), now_us()
    killed = intercept(node, "protect vm0", "crm_mon", "xml", "cibadmin -Q | "
                       "grep -q '<clone' && kill -9 $KEMARICTL")
    assert "placeholder" in pair.shell(node, "crm_mon -1"), killed
    pair.assert_kemarictl(node, "status", None, "protect of vm0 is unfinished")
    pair.assert_kemarictl(node, "cancel vm0", 1, "kemarictl protect vm0")
    pair.assert_kemarictl(node, "protect vm0", 0)
    pacemaker.wait_promoted(node)
    assert pair.roles() and pair.shell(node, started) == before
    assert not pair.transitions(since_us, "BOOTING")
    constraints = pair.shell(node, "cibadmin -Q -o constraints")
    assert 'first-action="promote"' in constraints
    assert "kemari-" not in constraints
