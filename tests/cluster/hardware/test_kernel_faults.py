# SPDX-License-Identifier: GPL-2.0-or-later
"""Steps the clock of a VM node, and panics its kernel.

The pair runs on the two namespace nodes, and the VM node is its third voter.
"""

import time
from pathlib import Path

import pytest

from kmrtest.lab import (base, cluster, faults, nested, pair, protected,
                         timeline, vm)
from kmrtest.wait import assert_stays, now_us, wait_for

NODE = "node3"
HOUR = 3600

pytestmark = [
    pytest.mark.timeout(1500),
    pytest.mark.reuse_lab,
    pytest.mark.lab(**cluster.RELAXED_TIMEOUTS | {
        "why": "the faults need a kernel of their own; emulation is slow",
        "settings": cluster.RELAXED_TIMEOUTS["settings"] + nested.SLOW_START,
        "vm_nodes": (NODE,)}),
]


def create_vm():
    pair.on("node1", *protected.create_command("shared"), "--disabled")
    pair.shell("node1", f"""
        crm_resource --resource vm0-clone --ban --node {NODE}
        pcs resource enable vm0-clone""")


@pytest.fixture(autouse=True)
def protected_pair(lab):
    lab.once(create_vm)
    protected.wait_stable()
    assert NODE not in pair.sides()


def wait_record():
    """Returns the VM node's stored record, once that is up to date."""
    def current():
        text = cluster.in_node(NODE, "cat", "/var/lib/kemari/vm0.state").stdout
        record = dict(line.partition("=")[::2] for line in text.splitlines())
        generation = str(pair.status()["generation"])
        return record.get("generation") == generation and record

    return wait_for(f"{NODE} to store the current record", current, 60, 1)


def identity():
    """Returns what any decision about the pair would change."""
    status = pair.status()
    return [status["state"], status["generation"],
            *((status.get(role) or {}).get("instance")
              for role in ("primary", "standby"))]


def wait_checkpoints():
    def count():
        return pair.status().get("checkpoints") or 0

    before = count()
    wait_for("more checkpoints", lambda: count() > before + 3, 60, 0.3)


def wait_all_online():
    wait_for("each node to see all nodes",
             lambda: all(map(cluster.is_complete, base.nodes())), 400, 1)


def wait_degraded(before):
    """Waits until the same primary QEMU runs without its standby."""
    def degraded():
        status = pair.status(nodes=[before["primary"]["node"]])
        return (status and status["state"] in ("degraded", "unprotected")
                and status["generation"] > before["generation"] and status)

    status = wait_for("the primary to drop its standby", degraded, 60, 0.3)
    assert status["primary"]["instance"] == before["primary"]["instance"]


def set_clock(offset_s):
    pair.on(NODE, "date", "--set", f"@{time.time() + offset_s:.0f}")
    assert clock_offset_s() == pytest.approx(offset_s, abs=60)


def clock_offset_s():
    return int(pair.on(NODE, "date", "+%s")) - time.time()


def panic():
    assert vm.is_vm(NODE)  # A namespace node shares the machine's kernel.
    at_us = now_us()
    cluster.in_node(NODE, "sh", "-c", "echo c >/proc/sysrq-trigger")
    return at_us


def test_vm_node_is_a_voter():
    wait_for(f"{NODE} to be a voter", lambda: any(
        name.startswith("voter") and NODE in value
        for name, value in wait_record().items()), 30, 1)


def test_clock_steps_disturb_nothing():
    at_us, before = now_us(), identity()
    for offset_s in HOUR, -HOUR:
        set_clock(offset_s)
        # corosync needs 11 s for its token and consensus timeouts.
        assert_stays("the pair is unchanged", lambda: identity() == before,
                     12, 1)
        wait_checkpoints()
        for node in base.nodes():
            assert not timeline.power_time(f"{node} reboot confirmed", at_us)
            assert cluster.is_complete(node)


def test_vote_of_a_node_with_a_wrong_clock_counts():
    set_clock(-HOUR)
    before = pair.status()
    primary, standby = pair.sides()
    # A standby node that rebooted could provide the second vote by itself.
    pair.shell(primary, "crm_attribute --name stonith-action --update off")
    faults.power_off(standby)
    at_us = now_us()
    wait_degraded(before)
    assert wait_record()["mode"] == "solo"
    wait_for(f"{standby} to be fenced", lambda: timeline.power_time(
        f"{standby} off confirmed", at_us), 120)
    pair.shell(primary, "crm_resource --wait\n"
               "crm_attribute --name stonith-action --delete")
    faults.power_on(standby)
    pair.wait_protected(200)
    wait_all_online()


def test_panic_of_a_voter_leaves_the_pair_alone():
    before = identity()
    console = Path(vm.console(NODE))
    console_size = console.stat().st_size
    faults.wait_fenced(NODE, panic())
    assert b"Kernel panic - not syncing: sysrq triggered crash" in \
        console.read_bytes()[console_size:]
    assert identity() == before
    wait_checkpoints()
    wait_all_online()
    assert clock_offset_s() == pytest.approx(0, abs=60)
    wait_record()


def test_panic_of_the_standby_node(lab):
    def wait_standby():
        wait_for(f"a standby on {NODE}",
                 lambda: pair.roles() == (primary, NODE), 500, 1)

    lab.discard()
    primary, standby = pair.sides()
    pair.shell(primary, f"""
        crm_resource --resource vm0-clone --ban --node {standby}
        crm_resource --resource vm0-clone --clear --node {NODE}""")
    wait_standby()
    wait_checkpoints()
    before = pair.status()
    at_us = panic()
    wait_degraded(before)
    faults.wait_fenced(NODE, at_us)
    wait_standby()
    assert pair.status()["primary"]["instance"] == before["primary"]["instance"]
