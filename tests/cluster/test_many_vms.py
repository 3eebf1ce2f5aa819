# SPDX-License-Identifier: GPL-2.0-or-later
"""Several VMs share the nodes; see docs/maintenance.md.

The guests are boot sectors. KEMARI_VMS sets their number, a multiple of 3.
"""

import collections
import json
import os
import re

import pytest

from kmrtest.lab import configure, faults, pair, site
from kmrtest.lab.ledger import NODES
from kmrtest.lab.site import pairs_on
from kmrtest.wait import now_us, wait_for

COUNT = int(os.environ.get("KEMARI_VMS", 6))
TIMEOUT_S = site.timeout_s(COUNT)
VM_MIB = 16 + 128 + 64 + 32  # with staging buffer, dictionary and shadows

pytestmark = [
    pytest.mark.reuse_lab, pytest.mark.timeout(5 * TIMEOUT_S),
    pytest.mark.lab(
        why="many QEMUs on few cores must not cause a failover",
        token_ms=5000,
        settings="[timeouts]\nheartbeat_ms = 3000\nstream_ms = 10000\n"
                 "[replication]\ncheckpoint_interval_ms = 2000\n"),
]


def deploy():
    vms = site.Site()
    vms.add(COUNT)
    vms.wait_protected()
    vms.write()
    return vms


@pytest.fixture
def vms(lab, final_check):
    """The protected VMs. None of them may boot again or lose a write."""
    vms = lab.once(deploy)
    vms.settle()
    since_us = now_us()
    final_check(lambda: vms.assert_intact(since_us))
    return vms


def test_standbys_are_spread(vms, record_property):
    most = max(pairs_on(vms.wait_protected()).values())
    record_property("most_pairs", most)
    assert most <= COUNT * 2 // 3 + 1


def test_idle_kemarid_is_small(vms):
    assert site.kemarid_usage(1)["resident_mib"] <= 100


def test_returning_node_moves_nothing(vms):
    vms.vanish("node2")
    sides = vms.wait_protected()
    assert not vms.bring_back("node2")
    assert vms.wait_protected() == sides
    metrics = pair.on("node1", "kemarictl", "metrics")
    for vm in site.statuses():
        seconds = re.search("kemari_vm_unprotected_seconds_total"
                            f'{{vm="{vm["name"]}"}} (.*)', metrics)[1]
        assert float(seconds) * 1000 == pytest.approx(vm["unprotected_ms"])
        assert vm["unprotected_ms"] > 0


def test_drain_and_rebalance(vms):
    since_us = now_us()
    pair.on("node1", "crm_standby", "--node=node3", "--update=on")
    vms.wait_protected(without="node3")
    vms.settle()
    assert "node3" not in {event["node"] for event in
                           vms.transitions(since_us, "STANDBY_STARTING")}
    assert "on node3 was stopped" in pair.output("node1", "kemarictl events")
    pair.on("node1", "crm_standby", "--node=node3", "--delete")
    vms.settle()

    pair.assert_kemarictl("node2", "rebalance --dry-run", 0, "Would move")
    assert not pairs_on(vms.wait_protected())["node3"]
    print(pair.on("node2", "kemarictl", "rebalance"))
    vms.settle()
    sides = vms.wait_protected()
    assert set(pairs_on(sides).values()) == {COUNT * 2 // 3}
    assert {primary for primary, _ in sides.values()} == set(NODES)


def test_all_nodes_are_updated_in_turn(vms):
    for node in reversed(NODES):
        vms.update(node)
    pair.on("node1", "kemarictl", "rebalance")
    vms.settle()
    assert set(pairs_on(vms.wait_protected()).values()) == {COUNT * 2 // 3}
    vms.write()


def test_memory_priority_and_bandwidth(vms):
    def bandwidth_mib_s(name):
        return json.loads(pair.on(
            node, "virsh", "qemu-monitor-command", name,
            "query-migrate-parameters"))["return"]["max-bandwidth"] >> 20

    def limit_memory(mib):
        for other in pair.others(node):
            configure.kemarid(other, "[node]", f"vm_memory_mib = {mib}")

    sides = vms.wait_protected()
    (node, _), = collections.Counter(
        primary for primary, _ in sides.values()).most_common(1)
    first, second, *_ = (name for name in sides if sides[name][0] == node)
    configure.kemarid(node, "[replication]", "max_syncs = 1",
                      "sync_rate_mib_s = 40",
                      "[health]", f"move_priority = {second}")
    limit_memory(1)
    wait_for("the new limits", lambda: pair.output(
        node, "kemarictl rebalance --dry-run").count(" 1  -") == 2, TIMEOUT_S)
    for name in first, second:
        faults.signal_qemu(sides[name][1], vm=name)
        wait_for("the lack of memory on both nodes", lambda: re.search(
            r"lacks \d+ MiB of memory, node. lacks",
            pair.status(name)["reason"]), TIMEOUT_S, 0.5)
    since_us = now_us()
    limit_memory(0)
    vms.wait_protected()
    events = sorted(vms.transitions(since_us, "INVITING", "IN_SYNC"),
                    key=lambda event: event["mono_us"])
    assert [event["vm"] for event in events] == [second, second, first, first]
    assert bandwidth_mib_s(first) == 40
    configure.kemarid(node)


def test_restarted_kemarid_reports_memory_and_room(vms):
    def reported():
        return re.search(rf"{node} .* {pairs * VM_MIB} .* east", pair.output(
            "node1", "kemarictl rebalance --dry-run"))

    sides = vms.wait_protected()
    node = sides["small0"][0]
    pairs = pairs_on(sides)[node]
    pair.on(node, "pcs", "node", "attribute", node, "kemari-room=east")
    faults.systemctl(node, "restart", "kemarid")
    wait_for("the node's load", reported, TIMEOUT_S, 1)
    pair.on(node, "pcs", "node", "attribute", node, "kemari-room=")


def test_crm_mon_shows_each_state_once(vms):
    def names():
        return collections.Counter(re.findall(
            r"kemari-small\d+-(state|peer|lag|reason)",
            pair.on("node1", "crm_mon", "-1A")))

    once = dict.fromkeys(("state", "peer", "lag"), COUNT)
    wait_for("empty attributes to go", lambda: names() == once, TIMEOUT_S, 3)
