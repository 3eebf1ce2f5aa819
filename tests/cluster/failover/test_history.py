# SPDX-License-Identifier: GPL-2.0-or-later
"""The history and the notifications of real takeovers and of a blackout."""

import json

import pytest

from kmrtest.lab import base, cluster, faults, pair
from kmrtest.wait import wait_for

MAILBOX = f"{base.SHARED}/mailbox"

pytestmark = [
    pytest.mark.timeout(900),
    pytest.mark.lab(why="the notifications are under test",
                    settings=f"[cluster]\nnotify_command = cat >>{MAILBOX}\n"),
]


def messages(kind):
    """Returns the IDs of the messages of a type, with any repetitions."""
    lines = pair.on("node1", "sh", "-c", f"touch {MAILBOX}; cat {MAILBOX}")
    return [each["id"] for each in map(json.loads, lines.splitlines())
            if each["type"] == kind]


def incidents(node, kind):
    text = pair.on(node, "kemarictl", "events", "--incidents",
                   "--output-as=json")
    return [each for each in json.loads(text) if each["kind"] == kind]


def test_takeovers_and_blackout(vm, runs, record_property):
    count = runs or 20
    for number in range(count):
        primary, standby = pair.sides()
        if number % 10 == 1:
            faults.power_off(primary)
        else:
            faults.signal_qemu(primary)
        vm.assert_recovers(on=standby)
    for kind in "takeover", "protection-restored":
        wait_for(f"each message {kind}",
                 lambda: len(set(messages(kind))) >= count, 60)
        assert len(set(messages(kind))) == count
        record_property(f"repeated {kind}", len(messages(kind)) - count)
    assert not messages("guest-down") and not messages("protection-lost")
    pair.on("node3", "kemarictl", "handover", "vm0")
    pair.wait_protected()
    failovers = incidents("node1", "failover")
    assert len(failovers) == count
    wait_for("the handover's messages",
             lambda: len(set(messages("protection-restored"))) > count, 60)
    assert len(set(messages("protection-lost"))) == 1

    vm.verify()
    faults.blackout(*base.nodes())
    faults.repair()
    cluster.wait_for_cluster()
    pair.wait_protected(180)
    vm.start_client()
    wait_for("the blackout's message", lambda: messages("guest-down"), 60)
    for node in base.nodes():
        assert incidents(node, "failover") == failovers
        assert "was down for" in incidents(node, "outage")[-1]["text"]
        command, = (each["text"] for each in incidents(node, "command")
                    if "handover" in each["text"])
        assert command.endswith("ran on node3: kemarictl handover vm0")
    assert len(set(messages("takeover"))) == count
    assert "kept memory" not in pair.on("node2", "kemarictl", "events")
    sums, = json.loads(pair.on("node2", "kemarictl", "events", "--availability",
                               "--output-as=json"))["vms"]
    assert sums["takeovers"] == count and sums["down_s"] > 0
