# SPDX-License-Identifier: GPL-2.0-or-later
"""Several VMs share the nodes; see docs/operate/many-vms.md.

The guests are boot sectors. KEMARI_VMS sets their number, a multiple of 3.
"""

import collections
import json
import os
import re
import time

import pytest

from kmrtest.lab import configure, faults, ledger, pacemaker, pair, timeline
from kmrtest.lab.ledger import NODES
from kmrtest.wait import now_us, wait_for

COUNT = int(os.environ.get("KEMARI_VMS", 6))
TIMEOUT_S = 30 * COUNT
VM_MIB = 16 + 128  # with the checkpoint buffer

pytestmark = [
    pytest.mark.reuse_lab, pytest.mark.timeout(5 * TIMEOUT_S),
    pytest.mark.lab(
        why="many QEMUs on few cores must not cause a failover",
        token_ms=5000,
        settings="[timeouts]\nheartbeat_ms = 3000\nstream_ms = 10000\n"
                 "[replication]\ncheckpoint_interval_ms = 2000\n"),
]

# One update of the CIB is much faster than a pcs command for each VM.
CLONE = """<clone id='{0}-clone'><meta_attributes id='{0}-meta'>
<nvpair id='{0}-1' name='promotable' value='true'/>
<nvpair id='{0}-2' name='notify' value='true'/>
<nvpair id='{0}-3' name='interleave' value='true'/>
<nvpair id='{0}-4' name='failure-timeout' value='60s'/>
<nvpair id='{0}-5' name='resource-stickiness' value='INFINITY'/>
</meta_attributes><primitive id='{0}' class='ocf' provider='kemari' type='vm'>
<instance_attributes id='{0}-parameters'>
<nvpair id='{0}-6' name='config' value='/etc/kemari/{0}.xml'/>
<nvpair id='{0}-7' name='disks' value='replicated'/>
<nvpair id='{0}-8' name='origin' value='{1}'/>
</instance_attributes><operations>
<op id='{0}-9' name='monitor' interval='40s' role='Promoted'/>
</operations></primitive></clone>"""


def statuses():
    return (pair.kemarictl("node1", "status") or {}).get("pairs", [])


def wait_protected(without=None):
    """Returns each VM's primary and standby node, once none is `without`."""
    def sides():
        found = {vm["name"]: (vm["primary"]["node"], vm["standby"]["node"])
                 for vm in statuses() if vm["state"] == "protected"
                 and vm["primary"] and vm["standby"]}
        return len(found) == COUNT and not pairs_on(found)[without] and found

    return wait_for("all VMs to be protected", sides, TIMEOUT_S, 1)


def pairs_on(sides):
    return collections.Counter(node for both in sides.values() for node in both)


def deploy():
    ledger.assemble()
    guests, clones = [], ""
    for number in range(COUNT):
        guest, origin = ledger.LedgerVM(f"small{number}"), NODES[number % 3]
        guest.size = "17M"
        guest.define()
        for node in NODES:
            guest.create_image(node)
        guest.install(origin)
        guests.append(guest)
        clones += CLONE.format(guest.name, origin)
    pair.shell("node1", "crm_attribute -t op_defaults -n timeout -v 240s")
    pair.on("node1", "cibadmin", "--modify", "--scope=resources", "--xml-text",
            f"<resources>{clones}</resources>")
    wait_protected()
    for guest in guests:
        guest.write()
    return guests


@pytest.fixture
def guests(lab, final_check):
    """The protected VMs. None of them may boot again or lose a write."""
    def check():
        sides = wait_protected()
        assert not transitions(since_us, "BOOTING")
        for guest in guests:
            assert guest.ledger_on(sides[guest.name][1]) == guest.ledger

    guests = lab.once(deploy)
    pacemaker.settle(TIMEOUT_S)
    since_us = now_us()
    final_check(check)
    return guests


def transitions(since_us, *phases):
    return [event for number in range(COUNT)
            for event in pair.kemarictl("node1", "events", f"small{number}")
            if event["mono_us"] >= since_us and event["to"] in phases]


def test_standbys_are_spread(guests, record_property):
    most = max(pairs_on(wait_protected()).values())
    record_property("most_pairs", most)
    assert most <= COUNT * 2 // 3 + 1


def test_idle_kemarid_is_small(guests, record_property):
    def usage():
        """Returns the time, the CPU time in seconds, and the resident MiB."""
        fields = pair.output("node1", "read -r pid _ </run/lab/kemarid; "
                             "cat /proc/$pid/stat").split()
        return (time.monotonic(),
                (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK"),
                int(fields[23]) * os.sysconf("SC_PAGESIZE") >> 20)

    began, cpu_before, _ = usage()
    time.sleep(20)  # This is the measurement's window.
    ended, cpu_after, mib = usage()
    record_property("cpu_percent",
                    round(100 * (cpu_after - cpu_before) / (ended - began), 1))
    record_property("resident_mib", mib)
    assert mib <= 100


def test_returning_node_moves_nothing(guests, record_property):
    faults.vanish("node2")
    sides = wait_protected(without="node2")
    off_us = timeline.power_time("node2 off")
    record_property("takeovers_ms", sorted(
        (event["mono_us"] - off_us) // 1000
        for event in transitions(off_us, "TAKING_OVER")))
    since_us = now_us()
    faults.repair()
    pacemaker.settle(TIMEOUT_S)
    assert wait_protected() == sides
    assert not transitions(since_us, "HANDING_OVER", "INVITING")
    assert all(vm["unprotected_ms"] for vm in statuses())


def test_drain_and_rebalance(guests):
    since_us = now_us()
    pair.on("node1", "crm_standby", "--node=node3", "--update=on")
    wait_protected(without="node3")
    pacemaker.settle(TIMEOUT_S)
    assert not [event for event in transitions(since_us, "STANDBY_STARTING")
                if event["node"] == "node3"]
    assert "on node3 was stopped" in pair.output("node1", "kemarictl events")
    pair.on("node1", "crm_standby", "--node=node3", "--delete")
    pacemaker.settle(TIMEOUT_S)

    pair.assert_kemarictl("node2", "rebalance --dry-run", 0, "Would move")
    assert not pairs_on(wait_protected())["node3"]
    print(pair.on("node2", "kemarictl", "rebalance"))
    pacemaker.settle(TIMEOUT_S)
    sides = wait_protected()
    assert set(pairs_on(sides).values()) == {COUNT * 2 // 3}
    assert {primary for primary, _ in sides.values()} == set(NODES)


def test_memory_priority_and_bandwidth(guests):
    def bandwidth_mib_s(name):
        return json.loads(pair.on(
            node, "virsh", "qemu-monitor-command", name,
            "query-migrate-parameters"))["return"]["max-bandwidth"] >> 20

    def limit_memory(mib):
        for other in pair.others(node):
            configure.kemarid(other, "[node]", f"vm_memory_mib = {mib}")

    sides = wait_protected()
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
    wait_protected()
    events = sorted(transitions(since_us, "INVITING", "IN_SYNC"),
                    key=lambda event: event["mono_us"])
    assert [event["vm"] for event in events] == [second, second, first, first]
    assert bandwidth_mib_s(first) == 40
    configure.kemarid(node)


def test_restarted_kemarid_reports_memory_and_room(guests):
    def reported():
        return re.search(rf"{node} .* {pairs * VM_MIB} .* east", pair.output(
            "node1", "kemarictl rebalance --dry-run"))

    sides = wait_protected()
    node = sides["small0"][0]
    pairs = pairs_on(sides)[node]
    pair.on(node, "pcs", "node", "attribute", node, "kemari-room=east")
    faults.systemctl(node, "restart", "kemarid")
    wait_for("the node's load", reported, TIMEOUT_S, 1)
    pair.on(node, "pcs", "node", "attribute", node, "kemari-room=")


def test_crm_mon_shows_each_state_once(guests):
    def names():
        return collections.Counter(re.findall(
            r"kemari-small\d+-(state|peer|lag|reason)",
            pair.on("node1", "crm_mon", "-1A")))

    once = dict.fromkeys(("state", "peer", "lag"), COUNT)
    wait_for("empty attributes to go", lambda: names() == once, TIMEOUT_S, 3)
