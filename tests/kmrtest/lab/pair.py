# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs commands on the nodes, and queries the state of a pair."""

import json
import time
from xml.etree import ElementTree

from kmrtest import schema
from kmrtest.lab import base, cluster
from kmrtest.wait import Timeout, wait_for

TIMED_OUT = 124  # timeout(1) exits with this, and with more after a crash.


def on(node, *words, errors=False):
    """Runs a command in a node. Returns its output or raises LabError."""
    done = cluster.in_node(node, *words)
    if done.returncode != 0:
        raise base.LabError(f"{node}: {' '.join(words)[:120]}: "
                            f"{(done.stderr or done.stdout).strip()}")
    return done.stdout + (done.stderr if errors else "")


def shell(node, script):
    """Runs a script with `bash -e`, and returns its output, as on() does."""
    return on(node, "bash", "-ec", script)


def output(node, script):
    """Returns all that a script prints. It may fail, but not crash.

    A refusal lacks most texts, too. So use on(), shell() or assert_kemarictl()
    to show that some text is absent.
    """
    done = cluster.in_node(node, "bash", "-o", "pipefail", "-c", script)
    return done.stdout + done.stderr


def assert_kemarictl(node, command, status, text=""):
    """Asserts kemarictl's exit status and a part of its output.

    With a status of None, any is right, but a crash or a hang is not. Returns
    the whole output.
    """
    __tracebackhide__ = True
    done = cluster.in_node(node, "timeout", "120", "kemarictl",
                           *command.split())
    printed = done.stdout + done.stderr
    allowed = range(TIMED_OUT) if status is None else [status]
    assert done.returncode in allowed and text in printed, (
        f"`kemarictl {command}` on {node}: expected status {status} and "
        f"{text!r}, but got status {done.returncode} and:\n{printed}")
    return printed


def wait_for_output(node, script, text, timeout=120):
    """Repeats a script until it prints `text`, and returns that output."""
    __tracebackhide__ = True
    deadline = time.monotonic() + timeout
    while text not in (printed := output(node, script)):
        if time.monotonic() > deadline:
            raise Timeout(f"`{script}` on {node} did not print {text!r} in "
                          f"{timeout} s. Its last output:\n{printed[-3000:]}")
        time.sleep(0.3)
    return printed


def powered_nodes():
    return [node for node in base.nodes() if base.pid_of(node)]


def others(node):
    return [name for name in powered_nodes() if name != node]


def kemarictl(node, *words):
    """Returns kemarictl's validated JSON, or None if the command fails."""
    try:
        done = cluster.in_node(node, "kemarictl", *words, "--output-as=json")
    except base.LabError:
        return None  # switched off meanwhile
    try:
        return None if done.returncode else schema.parse(words[0], done.stdout)
    except ValueError:
        return None


def status(vm="vm0", nodes=None):
    """Returns the pair's status from the first node that sees a primary."""
    for node in nodes or powered_nodes():
        answer = kemarictl(node, "status", vm)
        for found in (answer or {}).get("pairs", []):
            if found["name"] == vm and found.get("primary"):
                return found
    return None


def primary(nodes=None):
    now = status(nodes=nodes)
    return now["primary"]["node"] if now else None


def roles(vm="vm0"):
    """Returns the nodes (primary, standby), or None if not protected."""
    now = status(vm)
    if not now or now["state"] != "protected" or not now.get("standby"):
        return None
    return now["primary"]["node"], now["standby"]["node"]


def sides(vm="vm0"):
    """Returns roles(), but raises LabError if the VM is not protected."""
    found = roles(vm)
    if not found:
        raise base.LabError(f"{vm} is not protected: {status(vm)}")
    return found


def wait_protected(timeout=150, vm="vm0", nodes=None):
    """Returns the status of the protected pair. Prints each change."""
    began = time.monotonic()
    shown = "unknown to all nodes"
    while (elapsed := time.monotonic() - began) < timeout:
        if now := status(vm, nodes):
            reason = f": {now['reason']}" if now["reason"] else ""
            text = (f"{now['state']} (primary on {now['primary']['node']}"
                    f"{reason})")
            if text != shown:
                print(f"  {elapsed:5.1f} s  {vm}: {text}")
                shown = text
            if now["state"] == "protected" and now.get("standby"):
                return now
        time.sleep(0.25)
    raise Timeout(f"{vm} is not protected after {timeout} s, but {shown}")


def failed_actions():
    """Returns the failed actions that crm_mon shows.

    A degraded monitor does not count. It only says that a VM is unprotected.
    """
    root = ElementTree.fromstring(
        on(powered_nodes()[0], "crm_mon", "-1", "--output-as=xml"))
    return [" ".join(f"{name}={item.get(name)}" for name in
                     ("op_key", "node", "exitstatus", "exitreason"))
            for item in root.iter("failure")
            if "degraded" not in item.get("exitstatus", "")]


def qemu_pid(node, vm="vm0"):
    """Returns QEMU's pid in the node's PID namespace."""
    for line in on(node, "cat", f"/run/kemari/{vm}.pid").splitlines():
        name, _, value = line.partition("=")
        if name == "pid":
            return int(value)
    raise base.LabError(f"{node}: no pid in /run/kemari/{vm}.pid")


def memory_keepers(node):
    """Returns the pids of the processes that hold kept memory."""
    return [int(pid) for pid in output(node, "pgrep -x kemari-keeper").split()]


def qmp(node, command, vm="vm0"):
    """Returns the result of a QMP command that has no arguments."""
    return json.loads(on(node, "virsh", "qemu-monitor-command", vm,
                         json.dumps({"execute": command})))["return"]


def events(vm="vm0"):
    """Returns the events of all powered nodes, sorted by their shared clock."""
    found = {}
    for node in powered_nodes():
        for item in kemarictl(node, "events", vm) or []:
            key = (item["mono_us"], item["node"], item["from"], item["to"])
            found[key] = item
    return [found[key] for key in sorted(found)]


def transitions(since_us, *states, vm="vm0", reason=""):
    """Returns the events since `since_us` that enter one of `states`.

    Without states, it returns all. Each one's reason must contain `reason`.
    """
    return [event for event in events(vm) if event["mono_us"] >= since_us
            and (not states or event["to"] in states)
            and reason in event["reason"]]


def disturbances(since_us):
    """Returns the events since `since_us` that a stable pair does not have.

    kemarid polls the disks, so it can report them in sync after PROTECTED.
    """
    return [event for event in transitions(since_us)
            if (event["from"], event["to"]) != ("disk", "in-sync")]


def wait_protected_again(since_us):
    """Waits for protection by a standby that is newer than `since_us`."""
    wait_for("a new standby to be in sync",
             lambda: roles() and transitions(since_us, "PROTECTED"), 150, 0.3)


def add_owners(owners, history, since_us):
    """Appends each node that began to run the guest, according to `history`.

    A kemarid may be killed in a takeover. Then the only event is that of the
    next kemarid, which adopts the guest.
    """
    for event in history:
        if event["mono_us"] >= since_us and event["to"] == "DEGRADED" and \
                event["from"] in ("TAKING_OVER", "ADOPTING") and \
                event["node"] != owners[-1]:
            owners.append(event["node"])
