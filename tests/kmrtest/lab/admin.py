# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs an administrator's commands, and waits for their effects."""

from kmrtest.lab import pair
from kmrtest.wait import wait_for


def run(command, node=None):
    """Runs a shell command on `node`, or on any node that has power."""
    print(f"{node or ''}# {command}")
    return pair.shell(node or pair.powered_nodes()[0], command)


def pcs(arguments, node=None):
    return run(f"pcs {arguments}", node)


def wait_for_phase(since_us, phase, vm="vm0"):
    wait_for(f"{vm} to enter {phase}",
             lambda: pair.transitions(since_us, phase, vm=vm), 120, 0.5)


def assert_never_entered(since_us, *phases, vm="vm0"):
    found = ["{node}: {from} -> {to} ({reason})".format(**event)
             for event in pair.transitions(since_us, *phases, vm=vm)]
    assert not found, f"{vm} must not enter {' or '.join(phases)}: {found}"


def wait_for_reason(*words, timeout=60):
    """Waits until the reason in vm0's status contains all `words`."""
    def found():
        reason = (pair.status() or {}).get("reason", "")
        return all(word in reason for word in words)

    wait_for(f"a status whose reason contains {words}", found, timeout, 0.2)


def wait_for_prediction(effects):
    """Waits until the overview has these effects for the loss of each node."""
    def matches():
        now = pair.kemarictl(pair.powered_nodes()[0], "overview")
        print(now and predicted_effects(now))
        return now and predicted_effects(now) == effects

    wait_for(f"the prediction {effects}", matches, 60, 1)


def predicted_effects(overview):
    """Maps each node whose loss would affect the VM to that effect."""
    return {host["name"]: vm["effect"] for host in overview["hosts"]
            if host["loss"] for vm in host["loss"]["vms"]}


def wait_stopped(vm="vm0"):
    wait_for(f"each QEMU of {vm} to exit", lambda: not any(
        pair.shell(node, f"grep -s ^pid= /run/kemari/{vm}.pid || :")
        for node in pair.powered_nodes()), 120, 0.5)
