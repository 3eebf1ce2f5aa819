# SPDX-License-Identifier: GPL-2.0-or-later
"""Fences nodes with fence_kemari as level 1 and the PDU as level 2.

Level 1 succeeds only if the node confirms and goes down.
See docs/design/ownership.md.
"""

import re
import signal
from pathlib import Path

import pytest

from kmrtest.lab import (base, cluster, configure, disks, faults, kemarid,
                         pacemaker, pair, protected, timeline)
from kmrtest.wait import assert_stays, now_us, wait_for

CONFIRM_TIMEOUT_S = 5  # This is the default of fence_kemari.

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.disks("shared"),  # Their takeover waits for fencing.
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


def create_topology():
    levels = "".join(
        f'<fencing-level id="{node}-{index}" target="{node}" index="{index}" '
        f'devices="{device}"/>' for node in base.nodes()
        for index, device in enumerate(("fence-kemari", "fence-lab"), 1))
    pair.shell("node1", f"""
        pcs stonith create fence-kemari fence_kemari \\
            pcmk_host_list="{' '.join(base.nodes())}" \\
            pcmk_host_check=static-list pcmk_reboot_retries=1 \\
            pcmk_off_retries=1 op monitor interval=60s
        cibadmin --create --scope configuration \\
            --xml-text '<fencing-topology>{levels}</fencing-topology>'""")


@pytest.fixture(autouse=True)
def topology(lab):
    lab.once(create_topology)


def fenced_by(node, device):
    """Counts how often Pacemaker's logs say that `device` fenced `node`."""
    logs = "".join(
        Path(disks.host_path(each, "/var/log/pacemaker/pacemaker.log"))
        .read_text(errors="replace") for each in base.nodes())
    return len(re.findall(
        rf"Operation 'reboot' .*targeting {node} using {device} returned 0",
        logs))


def fence(node, by):
    """Has Pacemaker fence a node. Returns the duration in seconds.

    The device `by` must be the one that succeeds.
    """
    before = {device: fenced_by(node, device)
              for device in ("fence-kemari", "fence-lab")}
    at_us = now_us()
    pair.on(pair.others(node)[-1], "stonith_admin", "--reboot", node)
    seconds = (now_us() - at_us) / 1e6
    assert [device for device, count in before.items()
            if fenced_by(node, device) > count] == [by]
    if by == "fence-lab":
        assert timeline.power_time(f"{node} reboot confirmed", at_us)
    return seconds


def set_fencing(node, settings):
    configure.kemarid(node, "[fencing]", settings, action="restart")
    protected.wait_stable()


def assert_taken_over(vm):
    vm.wait_for_failover()
    vm.client.wait_for_answers()


def recover():
    faults.repair()
    pacemaker.wait_promoted(pair.wait_protected()["primary"]["node"])


def agent(arguments, node="node1"):
    return cluster.in_node(node, "fence_kemari", *arguments.split())


@pytest.mark.quick
def test_live_node_fences_itself(vm):
    logs = kemarid.Logs()
    fence(vm.primary, by="fence-kemari")
    assert base.pid_of(vm.primary) is None, "the fenced node still runs"
    logs.wait(vm.standby, f"fencing (reboot) of {vm.primary}: confirmed")
    assert logs.nodes_with(f"fence {vm.primary}: requested -> confirmed")
    assert logs.nodes_with("-> verified")
    assert_taken_over(vm)
    recover()


@pytest.mark.quick
def test_no_takeover_of_shared_disks_until_fencing_is_confirmed(vm):
    def standby_waits():
        return "-> TAKING_OVER" not in logs.of(vm.standby)

    logs = kemarid.Logs()
    faults.vanish(vm.primary)
    logs.wait(vm.standby, f"fencing (reboot) of {vm.primary}: failed", 120)
    logs.wait(vm.standby, "-> PRIMARY_LOST")
    assert_stays("the standby does not take over from an unfenced primary",
                 standby_waits, 2)
    pacemaker.confirm_fenced(vm.primary)
    assert_taken_over(vm)
    assert not standby_waits()
    recover()


def test_level_2_fences_a_node_without_kemarid(vm):
    logs = kemarid.Logs()
    faults.signal_service(vm.primary, "kemarid")
    fence(vm.primary, by="fence-lab")
    assert (logs.nodes_with("not fenced: ")
            or not logs.nodes_with("requested ->"))
    assert_taken_over(vm)
    recover()


def test_level_2_fences_a_node_whose_kemarid_hangs(vm):
    logs = kemarid.Logs()
    faults.signal_service(vm.primary, "kemarid", signal.SIGSTOP)
    assert fence(vm.primary, by="fence-lab") > CONFIRM_TIMEOUT_S
    assert logs.nodes_with("the target did not confirm in time")
    attempts = sum(logs.of(node).count("requested ->") for node in base.nodes())
    assert attempts == 1, "level 2 must follow the first timeout of level 1"
    assert_taken_over(vm)
    recover()


def test_node_that_confirms_but_stays_up_is_not_fenced(vm):
    node = vm.primary
    set_fencing(node, "self_fence_command = true")
    qemu = str(pair.qemu_pid(node))
    logs = kemarid.Logs()
    done = agent(f"-o reboot -n {node} --leave-timeout=4", vm.third)
    assert done.returncode == 1 and "still in the cluster" in done.stderr
    assert "self_fence_command succeeded" in logs.of(node)
    assert base.pid_of(node)
    assert cluster.in_node(node, "kill", "-0", qemu).returncode != 0
    assert_taken_over(vm)

    # A restarted kemarid remembers the fencing, and stays out of the group.
    logs = kemarid.Logs()
    cluster.in_node(node, "systemctl", "restart", "kemarid")
    logs.wait(node, "was fenced")
    assert cluster.in_node(node, "kemarictl", "fence", "--list").returncode == 1

    fence(node, by="fence-lab")
    recover()
    wait_for(f"kemarid on {node}", lambda: pair.kemarictl(node, "health"), 60)
    assert "fenced" not in pair.on(node, "ls", "/run/kemari").split()


def test_reboot_is_proof_without_the_settle_time(vm):
    """The node is back before corosync misses it, with another boot ID."""
    def reboots():
        return Path(base.RECORDS, "power.log").read_text().count(
            f"{vm.standby} reboot confirmed")

    set_fencing(vm.standby, "watchdog_timeout_ms = 60000\n"
                f"self_fence_command = fence_lab -o reboot -n {vm.standby}")
    logs, before = kemarid.Logs(), reboots()
    assert fence(vm.standby, by="fence-kemari") < 60
    assert reboots() == before + 1
    assert logs.nodes_with("-> verified (the target has rebooted)")
    kemarid.wait_primary(vm.primary)
    recover()


def test_level_1_waits_for_the_settle_time(vm):
    set_fencing(vm.standby, "watchdog_timeout_ms = 6000")
    logs = kemarid.Logs()
    # The node leaves the membership no earlier than the token timeout.
    assert fence(vm.standby, by="fence-kemari") > \
        6 + base.settings()["token_ms"] / 1000
    assert logs.nodes_with("-> settling")
    recover()


@pytest.mark.quick
def test_agent_answers_queries():
    def output(*arguments):
        return pair.on("node1", "fence_kemari", "-o", *arguments)

    assert sorted(output("list").split()) == ["node1,", "node2,", "node3,"]
    output("monitor")
    assert "Status: ON" in output("status", "-n", "node2")


@pytest.mark.quick
@pytest.mark.parametrize("arguments, message", [
    pytest.param("-o reboot -n node9", "unknown node",
                 id="reboot_unknown_node"),
    pytest.param("-o off -n node9", "unknown node", id="off_unknown_node"),
    pytest.param("-o status -n node9", "unknown node",
                 id="status_unknown_node"),
    pytest.param("-o reboot -n node1", "own fencing", id="own_node"),
    pytest.param("--nonsense", "not recognized", id="unknown_option"),
])
def test_agent_refuses(arguments, message):
    done = agent(arguments)
    assert done.returncode == 1 and message in done.stderr
