# SPDX-License-Identifier: GPL-2.0-or-later
"""Commands that must shut vm0 down cleanly.

Each scenario starts the VM again. The fault campaign runs them, too.
"""

import time

from kmrtest.lab import admin, base, faults, pair
from kmrtest.wait import now_us, wait_for

RUNNING = ("DEGRADED", "SYNCING", "PROTECTED", "HOLDING", "SHUTTING_DOWN")


def assert_powered_off(since_us, vm="vm0"):
    """Asserts that the guest has ended, and only by powering itself off."""
    ends = [event for event in pair.transitions(since_us, "KILLING", vm=vm)
            if event["from"] in RUNNING]
    assert ends, f"the guest of {vm} has not ended"
    for event in ends:
        assert "powered off" in event["reason"], \
            f"{event['node']} has killed the guest of {vm}"


def disable_while_booting():
    """The guest misses the first press of its power button."""
    admin.pcs("resource disable vm0-clone")
    admin.wait_stopped()
    admin.pcs("resource enable vm0-clone")
    wait_for("vm0 to boot", pair.primary, 60)
    time.sleep(1)
    began = now_us()
    admin.pcs("resource disable vm0-clone")
    admin.wait_stopped()
    assert_powered_off(began)
    admin.pcs("resource enable vm0-clone")
    pair.wait_protected()


def delete_by_force():
    clone = admin.run("cibadmin --query --xpath '//clone[@id=\"vm0-clone\"]'")
    began = now_us()
    admin.pcs("resource delete vm0 --force")
    admin.wait_stopped()
    assert_powered_off(began)
    admin.run("crm_resource --cleanup")
    pair.on("node1", "cibadmin", "--create", "--scope", "resources",
            "--xml-text", clone)
    pair.wait_protected()


def stop_cluster():
    """`pcs cluster stop --all` does not reach all nodes at the same time."""
    stop = "systemctl stop pacemaker </dev/null &>/dev/null &"
    primary, _ = pair.sides()
    began = now_us()
    admin.run(stop, primary)
    time.sleep(0.4)
    for node in pair.others(primary):
        admin.run(stop, node)
    admin.wait_stopped()
    assert_powered_off(began)
    for action in "stop", "start":
        for node in base.nodes():
            faults.systemctl(node, action, "pacemaker")
    pair.wait_protected()


SCENARIOS = (disable_while_booting, delete_by_force, stop_cluster)
