# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests the history and the notifications, with corosync but without VMs."""

import contextlib
import datetime
import json
import os
import random
import re
import signal
import subprocess
import time
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kmrtest import build, daemons, schema
from kmrtest.campaign import leaks
from kmrtest.component import HANG, TIMEOUT, cases
from kmrtest.daemons import DAY_US
from kmrtest.wait import assert_stays, wait_for

pytestmark = pytest.mark.parallel

HOSTILE = "$(touch /run/x) `id` '\" <b>&\\ \x1b[2J\nBcc: x\tü"
CLEANED = "$(touch /run/x) `id` '\" <b>&\\  [2J Bcc: x ü"
# This library keeps a process from exiting.
LINGER = "int pause(); __attribute__((destructor)) void end() { pause(); }"


@pytest.fixture
def cluster(isolated, workdir):
    with daemons.Cluster(workdir) as nodes:
        yield nodes


@pytest.fixture
def node(isolated, workdir):
    with daemons.Cluster(workdir, 1) as nodes:
        yield nodes[0]


def days_ago(days):
    """Returns the time of that day's noon in UTC."""
    return int((time.time_ns() // 1000 // DAY_US - days + .5) * DAY_US)


def write_failovers(node, days, vm="vm0"):
    daemons.write_history(node.history, (
        event for count, day in enumerate(days)
        for event in daemons.failover_events(days_ago(day), vm, count)))


def stored(node):
    return b"".join(path.read_bytes() for path in node.history.glob("2*"))


def wait_equal(nodes, failovers):
    def are_equal():
        views = [(node.incidents(), node.json("events", "--since=1000d"))
                 for node in nodes]
        kinds = [each["kind"] for each in views[0][0]]
        return (kinds.count("failover") == failovers
                and all(view == views[0] for view in views))

    wait_for("the same history on each node", are_equal, TIMEOUT, 0.5)


@contextlib.contextmanager
def hung_disk(node):
    with subprocess.Popen(node.enter("sh", "-ec", HANG, "/var/lib/kemari"),
                          stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as mount:
        assert mount.stdout.readline()
        yield


@pytest.mark.ci
def test_blackout(cluster):
    """No node has all events, and the last one to boot has lost its disk."""
    first, second, third = cluster
    write_failovers(first, (300, 20))
    cluster.boot(first, second)
    cluster.fail_over("vm0", first, second)
    second.record("vm0", "command", "failed", HOSTILE, "backup")
    wait_for("the events to be saved",
             lambda: b"touch" in stored(second), TIMEOUT)
    cluster.cut_power()
    for path in first.history.glob(time.strftime("%F*", time.gmtime())):
        path.unlink()

    cluster.boot()
    wait_equal(cluster, 3)
    lines = third.run("kemarictl", "events")
    assert "node2: lost power or crashed\n" in lines
    assert "vm0: is down (node2 lost power or crashed)\n" in lines
    assert f"vm0: a command failed: {CLEANED}\n" in lines
    # 0.2 has documented that an event without a VM is about the health.
    assert {each["vm"] for each in third.json("events")} == {"vm0"}
    second.record("vm0", "disk", "mismatch", HOSTILE)
    for command in "events", "status":
        text = second.run("kemarictl", command, "--output-as=json")
        assert text == json.dumps(json.loads(text), indent=2,
                                  ensure_ascii=False) + "\n"
    assert second.json("events")[-1]["reason"] == CLEANED
    assert "&lt;b&gt;&amp;" in second.run("kemarictl", "events",
                                          "--output-as=xml")
    for name, option in (("events", "--verbose"), ("incidents", "--incidents"),
                         ("availability", "--availability")):
        schema.parse(name, json.dumps(third.json("events", option)))


def test_power_loss_is_dated_by_the_last_sign_of_life(node):
    stamp = node.history / "alive"
    node.boot()
    for _ in range(2):
        alive_s, old = time.time(), stamp.exists() and stamp.read_bytes()
        wait_for("a new stamp", lambda: stamp.exists()
                 and stamp.read_bytes() != old, TIMEOUT)
    node.cut_power()
    off_s = time.time()
    node.boot()
    line = wait_for("the event", lambda: re.search(
        r"(\S+) node1 node1: host -> failed",
        node.run("kemarictl", "events", "--verbose")), TIMEOUT)
    assert alive_s - 1 < datetime.datetime.fromisoformat(
        line[1]).timestamp() < off_s


def test_partition(cluster):
    first, second, third = cluster
    cluster.boot()
    daemons.run("ip", "link", "set", third.name, "nomaster")
    wait_for("the loss of quorum", lambda: third.incidents("quorum"), TIMEOUT)
    wait_for("the loss of the host", lambda: first.incidents("host"), TIMEOUT)
    cluster.fail_over("vm0", first, second)
    third.record("vm1", "command", "started", "in the minority", "stop")
    daemons.run("ip", "link", "set", third.name, "master", "switch")
    cluster.wait_joined()

    wait_equal(cluster, 1)
    lines = second.run("kemarictl", "events")
    for text in ("node3: left the cluster", "node3: joined the cluster",
                 "node3: lost quorum for", "vm1: in the minority"):
        assert lines.count(text) == 1, lines
    assert "node1: left" not in lines


@pytest.mark.ci
def test_damage_costs_only_its_records(node):
    def zeroes(text):
        return text[:10] + bytes(text.index(b"\n") - 9) + text[
            text.index(b"\n") + 1:]

    newer = daemons.history_line(days_ago(1), "vm0", "n", "a", "b", "c", "", 2)
    damages = (lambda text: text[:30] + b"x" + text[31:], zeroes,
               lambda text: text[:-9],
               lambda text: random.Random(1).randbytes(99999) + text,
               lambda text: newer + text[5:])
    write_failovers(node, range(len(damages), 0, -1))
    total = stored(node).count(b"\n")
    for path, damage in zip(sorted(node.history.glob("*[0-9]")), damages):
        path.write_bytes(damage(path.read_bytes()))
    os.mkfifo(node.history / "2001-01-01")
    (node.history / "2001-01-02").mkdir()
    (node.history / "alive").write_text("nonsense")
    node.boot()

    assert len(node.json("events")) == total - len(damages)
    wait_for("the repair", lambda: "damaged lines" in node.log.read_text(),
             TIMEOUT)
    assert len(node.json("events")) == total - len(damages)
    assert newer in max(path for path in node.history.glob("*[0-9]")
                        if path.name < time.strftime("%F", time.gmtime())
                        ).read_bytes()


def test_other_nodes_repair_damage(cluster):
    for node in cluster:
        write_failovers(node, (3, 2, 1))
    for node, path in zip(cluster, sorted(cluster[0].history.glob("*[0-9]"))):
        (node.history / path.name).write_bytes(os.urandom(5000))
    cluster.boot()
    wait_equal(cluster, 3)


def test_size_is_bounded(node):
    """A flood of details pushes out no failover."""
    write_failovers(node, range(450, 0, -1))
    daemons.write_history(node.history, (
        (days_ago(day) + count, "vm1", "node1", "DEGRADED", "INVITING",
         "x" * 255) for day in range(1, 8) for count in range(10000)))
    node.boot()
    wait_for("the oldest files to be deleted", lambda: len(list(
        node.history.glob("*[0-9]"))) <= 400, TIMEOUT)
    assert sum(path.stat().st_size
               for path in node.history.glob("*.details")) <= 16 << 20
    assert len(node.incidents("failover")) >= 399
    assert node.run("kemarictl", "events").count("taken over") > 50
    assert len(node.json("events")) in range(990, 1001)


@pytest.mark.ci
def test_availability(node):
    write_failovers(node, (40, 20, 10))
    daemons.write_history(node.history, [
        (days_ago(5), "vm0", "node1", "PROTECTED", "IDLE", "QEMU died", "none"),
        (days_ago(5) + 1, "vm0", "node2", "SYNCHRONIZED", "IDLE", "it, too"),
        (days_ago(4), "vm0", "node1", "IDLE", "BOOTING", "promoted"),
        (days_ago(4) + 1, "vm0", "node1", "BOOTING", "DEGRADED", "it boots"),
        (days_ago(2), "vm0", "node1", "DEGRADED", "KILLING", "x", "disabled")])
    node.boot()
    sums, = node.json("events", "vm0", "--availability")["vms"]
    assert sums["takeovers"] == 2 and sums["outages"] == 1
    assert [round(sums[key], 1) for key in ("held_s", "down_s", "unprotected_s")
            ] == [.4, 86400, 2 * 86400 + 18]
    total = sum(value for key, value in sums.items() if key.endswith("_s"))
    assert total == pytest.approx(30 * 86400, abs=1)
    assert sums["availability"] == pytest.approx(
        1 - 86400.4 / (total - sums["stopped_s"]))
    assert "24.0 h" in node.run("kemarictl", "events", "--availability")
    assert node.run("kemarictl", "events", "--since=15d").count("taken") == 1
    assert "no such VM" in node.run("kemarictl", "events", "vm1", status=1)
    for value in "", "d", "-1d", "9" * 30 + "d", "1y", "2027-13-01", HOSTILE:
        node.run("kemarictl", "events", f"--since={value}", status=2)


def test_availability_begins_in_any_earlier_state(node):
    """Only the events that lead to a state are read, here on several pages."""
    def down(day, vm):
        return days_ago(day), vm, "node1", "DEGRADED", "IDLE", "died", "none"

    def runs(day, vm, node="node1"):
        return days_ago(day), vm, node, "BOOTING", "DEGRADED", "it boots"

    write_failovers(node, (390, 350), "protected")
    daemons.write_history(node.history, [
        runs(300, "down"), down(200, "down"),
        runs(300, "stopped"), down(250, "stopped"),
        (days_ago(100), "stopped", "node1", "command", "started", "x", "stop"),
        runs(380, "hostless", "node4"),
        (days_ago(370), "", "node4", "host", "failed", "lost power"),
        runs(300, "unprotected"), down(299, "unprotected"),
        runs(298, "unprotected"),
        *((days_ago(day) + count, "down", "node1", "command", "failed", "x",
           "start") for day in range(20, 180) for count in range(10))])
    node.boot()
    states = {vm["name"]: {key: round(value) for key, value in vm.items()
                           if key.endswith("_s") and value}
              for vm in node.json("events", "--availability")["vms"]}
    assert states == {
        name: {f"{name.replace('hostless', 'down')}_s": 30 * 86400}
        for name in ("protected", "unprotected", "down", "stopped", "hostless")}


@cases("fault", full="full", hung="hung")
def test_broken_disk(cluster, fault):
    first, second, _ = cluster
    write_failovers(first, [1])
    cluster.boot(first, second)
    wait_equal((first, second), 1)
    with contextlib.ExitStack() as stack:
        if fault == "hung":
            stack.enter_context(hung_disk(second))
        else:
            second.run("mount", "-t", "tmpfs", "-o", "size=1m", "small",
                       "/var/lib/kemari")
            stack.callback(second.run, "umount", "-l", "/var/lib/kemari")
        cluster.fail_over("vm1", first, second)
        wait_for("a failed or hanging save",
                 lambda: b"\tvm1\t" in stored(first), TIMEOUT)
        lines = second.run("kemarictl", "events", "vm1")
        assert "taken over by node2" in lines
        assert ("does not respond" in lines) == (fault == "hung")
        assert second.json("status")["quorate"]
        if fault == "full":
            wait_for("the error", lambda: "No space" in second.log.read_text(),
                     TIMEOUT)
            # The rest of the space is for the state files.
            assert "20" not in second.run("ls", "/var/lib/kemari/history")
    wait_for("the late save", lambda: b"\tvm1\t" in stored(second), TIMEOUT)
    wait_equal((first, second), 2)


def test_xml_is_well_formed_for_any_text(cluster):
    first = cluster[0]
    cluster.boot(first)
    first.record("vm0", "disk", "mismatch", "a\uffff\ufffe]]>b")
    for words in ["events"], ["events", "--incidents"], ["overview"]:
        root = ElementTree.fromstring(
            first.run("kemarictl", *words, "--output-as=xml"))
        assert "a]]>b" in "".join(root.itertext()), words


def test_with_a_node_of_the_last_release(cluster):
    first, second, old = cluster
    old.install(build.release_stage(build.RELEASE))
    cluster.boot()
    cluster.fail_over("vm0", first, second)
    wait_for("the event on the old node", lambda: "taken over by node2"
             in old.run("kemarictl", "events"), TIMEOUT)
    assert "health" not in old.run("kemarictl", "events")
    assert "ignored" not in old.log.read_text()

    assert old.stop_kemarid() == 0
    old.install(build.stage())
    old.start_kemarid()
    wait_equal(cluster, 1)
    assert len(old.json("events")) == 4


# ---- Notifications ----

def notify_to(node, command):
    node.configure(f"[cluster]\nnotify_command = {command}")


def messages(path, kind="takeover"):
    lines = path.read_text().splitlines() if path.exists() else []
    return [each for each in map(json.loads, lines) if each["type"] == kind]


def notify_error(node, viewer):
    members = viewer.json("status")["members"]
    survey = next(each.get("survey") for each in members
                  if each["name"] == node.name)
    return (survey or {}).get("notify_error")


def test_twenty_takeovers(cluster, workdir):
    """The sender dies after one delivery, and before another one."""
    mailbox, sender = workdir / "mailbox", workdir / "sender"
    script = workdir / "deliver"
    script.write_text(f"""
        count=$(cat {mailbox} 2>/dev/null | wc -l)
        stall() {{ hostname >{sender}; sleep 100; }}
        if [ $count = 12 ] && mkdir {workdir}/before; then stall; fi
        cat >>{mailbox}
        if [ $count = 5 ]; then stall; fi""")
    for node in cluster:
        notify_to(node, f"sh {script}")
    cluster.boot()
    for count in range(20):
        cluster.fail_over(f"vm{count % 7}", cluster[count % 3],
                          cluster[(count + 1) % 3])
    for _ in range(2):
        name = wait_for("a stalled command", lambda: sender.exists()
                        and sender.read_text().strip(), TIMEOUT)
        sender.unlink()
        node = next(node for node in cluster if node.name == name)
        node.cut_power()
        node.boot()

    wait_for("all messages", lambda: len(messages(mailbox)) >= 21, TIMEOUT)
    assert_stays("the number of messages", lambda: len(messages(mailbox)) == 21,
                 4)
    ids = [each["id"] for each in messages(mailbox)]
    assert len(set(ids)) == 20 and ids[5] == ids[6]


def test_failing_command(cluster, workdir):
    first, second, _ = cluster
    mailbox, broken = workdir / "mailbox", workdir / "broken"
    broken.touch()
    notify_to(first, f"test -e {broken} && echo secret >&2 && exit 7; "
              f"cat >>{mailbox}")
    cluster.boot(first, second)
    first.record("vm0", "command", "failed", HOSTILE, "backup")
    wait_for("the failure in the status",
             lambda: notify_error(first, second) == "exit status 7", TIMEOUT)
    assert "secret" in first.run("kemarictl", "notify", status=1)
    assert "set notify_command" in second.run("kemarictl", "notify", status=1)

    # Another node delivers the message.
    notify_to(second, f"cat >>{mailbox}")
    message, = wait_for("the message",
                        lambda: messages(mailbox, "backup-failed"), TIMEOUT)
    schema.parse("notification", json.dumps(message))
    assert message["text"] == f"a command failed: {CLEANED}"
    assert notify_error(first, second)

    broken.unlink()
    first.run("kemarictl", "notify")
    assert len(messages(mailbox, "test")) == 1
    wait_for("the status to recover",
             lambda: notify_error(first, second) == "", TIMEOUT)
    assert len(messages(mailbox, "backup-failed")) == 1


def test_slow_command(node):
    notify_to(node, "echo x >/run/began; sleep 1000")
    node.boot()
    node.record("", "green", "yellow")
    wait_for("the command", lambda: "x" in node.run(
        "cat", "/run/began", status=None).split(), TIMEOUT)
    assert "health is yellow" in node.run("kemarictl", "events")
    wait_for("the failure in the status", lambda: notify_error(node, node)
             == "timed out after 30 s", TIMEOUT, 1)


def test_backup_that_fails_or_dies(node, workdir):
    mailbox = workdir / "mailbox"
    notify_to(node, f"cat >>{mailbox}")
    node.boot()
    node.run("SUDO_UID=1", "kemarictl", "backup", "vm0", "/run", status=1)
    node.run("kemarictl", "backup", "vm2", "/run", "--dry-run", status=1)
    # The process that records this start exits without an end.
    node.record("vm1", "command", "scheduled", "systemd ran it", "backup")
    wait_for("two messages",
             lambda: len(messages(mailbox, "backup-failed")) == 2, TIMEOUT)
    refused, killed = messages(mailbox, "backup-failed")
    assert "daemon ran on node1: kemarictl backup vm0 /run" in refused["text"]
    assert killed["text"] == (
        "a command failed: it was interrupted; systemd ran it")


def test_forwarded_backup_is_no_scheduled_one(node):
    node.boot()
    node.run("INVOCATION_ID=1", "kemarictl", "backup", "vm0", "/run",
             "--forwarded", status=1)
    assert "root ran on node1" in node.run("kemarictl", "events")


@cases("blackout", one_host=False, all_hosts=True)
def test_backup_whose_host_dies(cluster, workdir, blackout):
    first, second, _ = cluster
    mailbox, linger = workdir / "mailbox", workdir / "linger.so"
    daemons.run("cc", "-shared", "-o", linger, "-xc", "-", input=LINGER)
    for node in cluster:
        notify_to(node, f"cat >>{mailbox}")
    cluster.boot()
    first.spawn("sh", "-c", f"echo $0 | LD_PRELOAD={linger} kemarictl request",
                json.dumps(["record", "command", "scheduled", "vm0", "backup",
                            "systemd ran it"]))
    first.record("vm1", "command", "scheduled", "it has ended", "backup")
    wait_for("both backups", lambda: messages(mailbox, "backup-failed")
             and b"sent as" in stored(second), TIMEOUT)
    if blackout:
        wait_for("the running backup to be on the disk", lambda: b"vm0"
                 in (first.history / "alive").read_bytes(), TIMEOUT)
    for node in cluster if blackout else [first]:
        node.cut_power()
    if blackout:
        cluster.boot()
    wait_for("the message", lambda: len(messages(mailbox, "backup-failed")) > 1,
             TIMEOUT)
    if not blackout:
        cluster.boot(first)

    wait_for("the host's own report", lambda: "node1: lost power"
             in second.run("kemarictl", "events"), TIMEOUT)
    assert_stays("one message for each backup", lambda: [
        (each["vm"], each["text"]) for each in
        messages(mailbox, "backup-failed")] == [
            ("vm1", "a command failed: it was interrupted; it has ended"),
            ("vm0", "a command failed: its host was lost; systemd ran it")], 6)
    assert len(second.incidents("command")) == 2


# ---- Memory ----

def test_long_day_is_in_memory_only_once(node):
    def peak_bytes():
        status = Path(f"/proc/{node.pid()}/status").read_text()
        return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) << 10

    node.boot()
    wait_for("the first save", lambda: stored(node), TIMEOUT)
    before, now_us = peak_bytes(), time.time_ns() // 1000
    daemons.write_history(node.history, (
        (now_us - count, "vm0", "node1", "DEGRADED", "INVITING", "x" * 200)
        for count in range(14000)))
    node.run("kemarictl", "events", "--verbose")
    node.record("vm1", "DEGRADED", "INVITING")
    wait_for("the save", lambda: b"\tvm1\t" in stored(node), TIMEOUT)
    assert peak_bytes() - before < 2.5 * len(stored(node))


def test_memory_levels_off(cluster, workdir, runs, record_property):
    """Each round has a fault, 100 events, queries and notifications."""
    first, second, third = cluster
    leaks.build_heap_probe(workdir / "probe.so")
    first.environment = {"LD_PRELOAD": f"{workdir}/probe.so",
                         "HEAP_USAGE": f"{workdir}/heap",
                         "HEAP_USAGE_OF": "kemarid"}
    notify_to(first, "cat")
    cluster.boot()
    samples = []
    for count in range(runs or 30):
        cluster.fail_over("vm0", first, second)
        second.run("sh", "-ec", "for i in $(seq 100); do echo $0 | "
                   "kemarictl request; done",
                   json.dumps(["record", "DEGRADED", "INVITING", "vm0", "",
                               "x" * 200], separators=",:"))
        if count % 2:
            third.cut_power()
            third.boot()
        else:
            third.stop_kemarid(signal.SIGKILL)
            third.start_kemarid()
        cluster.wait_joined()
        for command in "events", "events vm0 --availability", "health":
            first.run("kemarictl", *command.split(), status=None)
        heap, = workdir.glob("heap.*")
        samples.append(leaks.usage(Path(f"/proc/{first.pid()}"))._replace(
            heap_kib=leaks.heap_kib(heap)))
    record_property("resident KiB", [sample.kib for sample in samples])
    growth = leaks.growth(samples)
    assert growth.fds <= 0 and growth.heap_kib <= 64, samples
    assert growth.kib <= 256, samples
