# SPDX-License-Identifier: GPL-2.0-or-later
"""The history and the notifications of real takeovers and of a blackout."""

import json
import re
from signal import SIGSTOP

import pytest

from kmrtest.lab import base, cluster, configure, faults, net, pair
from kmrtest.wait import wait_for

MAILBOX = f"{base.SHARED}/mailbox"
# A file in /run makes the command stall before or after its next delivery.
COMMAND = ("stall() { if rm /run/stall-$1; then echo $$ >/run/stalled; "
           f"sleep 99; fi; }}; stall before; cat >>{MAILBOX}; stall after")
HEARTBEAT_S, STREAM_S = 2, 5

pytestmark = [
    pytest.mark.timeout(1500),
    pytest.mark.lab(
        why="the notifications are under test, and a detection is distinct",
        token_ms=3000, settings="[cluster]\nheartbeat_interval_ms = 100\n"
        f"notify_command = {COMMAND}\n[timeouts]\n"
        f"heartbeat_ms = {HEARTBEAT_S}000\nstream_ms = {STREAM_S}000\n"),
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


def wait_for_messages(count):
    for kind in "takeover", "protection-restored":
        wait_for(f"each message {kind}",
                 lambda: len(set(messages(kind))) >= count, 60)


def availability():
    sums, = json.loads(pair.on("node2", "kemarictl", "events", "--availability",
                               "--output-as=json"))["vms"]
    return sums


def takeover_s(node):
    number, unit = re.search(r"taken over by \w+ after (\S+) (\w+)",
                             incidents(node, "failover")[-1]["text"]).groups()
    return float(number) / {"s": 1, "ms": 1000}[unit]


def lose_notifying_primary(vm, when):
    """The new primary loses its power while it reports its own takeover."""
    primary, sender = pair.sides()
    others = set(base.nodes()) - {sender}
    for node in others:
        configure.kemarid(node, "[cluster]", "notify_command =")
    pair.shell(sender, f"touch /run/stalled /run/stall-{when}")
    faults.signal_qemu(primary)
    pid = wait_for("the command to stall", lambda: pair.on(
        sender, "cat", "/run/stalled").strip(), 60)
    for node in others:
        configure.kemarid(node)
    pair.wait_protected()
    _, standby = pair.sides()
    pair.shell(sender, f"kill -0 {pid}")
    net.silence(sender)  # A real power cut closes no connection.
    faults.power_off(sender)
    vm.assert_recovers(on=standby)
    assert takeover_s(standby) >= HEARTBEAT_S


def test_takeovers_and_blackout(vm, runs, record_property):
    count = max(runs or 20, 5)
    for done, when in (0, "before"), (2, "after"):
        wait_for_messages(done)
        lose_notifying_primary(vm, when)
    for number in range(4, count):
        primary, standby = pair.sides()
        if number == 4:
            faults.signal_qemu(primary, SIGSTOP)
        else:
            faults.signal_qemu(primary)
        vm.assert_recovers(on=standby)
        assert number != 4 or takeover_s(standby) >= STREAM_S
    record_property("held_s", availability()["held_s"])
    assert availability()["held_s"] >= 2 * HEARTBEAT_S + STREAM_S
    wait_for_messages(count)
    # Its sender has died before it could record this delivery.
    assert messages("takeover")[2] == messages("takeover")[3]
    for kind in "takeover", "protection-restored":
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

    record_property("longest pause of the client, ms", vm.verify())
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
    assert availability()["takeovers"] == count and availability()["down_s"] > 0
    record_property("takeovers", [each["text"] for each in failovers[:6]])
