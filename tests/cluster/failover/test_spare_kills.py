# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills each QEMU and each kemarid in each stage of a move."""

import concurrent.futures
import json

import pytest

from kmrtest.lab import admin, cluster, disks, faults, pacemaker, pair, spares
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS),
              pytest.mark.usefixtures("slow_copy")]

# A stage has the role that moves, and begins with a line in a role's log.
STAGES = {
    "starting": ("standby", "third", "STANDBY_STARTING -> SPARE"),
    "copying": ("standby", "primary", "is copying"),
    "following": ("primary", "primary", "has its first full"),
    "switching": ("standby", "third", "SPARE -> STANDBY_PREPARING"),
    "joining": ("standby", "primary", "-> SYNCING"),
    "handing_over": ("primary", "primary", "-> HANDED_OVER"),
}
# These QEMUs have the only copy of the guest, or will within milliseconds.
ONLY_COPY = {("switching", "primary"), ("joining", "primary"),
             ("following", "standby"), ("handing_over", "standby")}
CASES = [(stage, role, program) for stage in STAGES
         for role in ("primary", "standby", "third")
         for program in ("qemu", "kemarid")
         if program == "kemarid" or (stage, role) not in ONLY_COPY]
CASES.remove(("joining", "standby", "qemu"))  # It has ended by then.


@pytest.fixture
def slow_copy(lab):
    """Makes the first round outlast kemarid's first poll."""
    lab.once(spares.configure_all, "[replication]", "sync_rate_mib_s = 60")


@pytest.mark.parametrize("stage, role, program", CASES)
def test_kill(vm, stage, role, program):
    """The requests are those of a drain, without Pacemaker's standby mode."""
    def request(*options):
        words = json.dumps(["move", "vm0", f"from={node}", *options])
        pair.shell(asker, f"echo '{words}' | kemarictl request")

    def moved():
        request()
        now = pair.status(nodes=[asker])
        return (now and now["state"] == "protected" and not now["stale"]
                and node not in (now["primary"]["node"],
                                 now["standby"]["node"]))

    moves, watched, text = STAGES[stage]
    node, victim = getattr(vm, moves), getattr(vm, role)
    asker = pair.others(victim)[0]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        kill = pool.submit(spares.kill_at, getattr(vm, watched), text, victim,
                           program)
        wait_for("the kill", lambda: request() or kill.done(), 200, 0.5)
        kill.result()
    if program == "kemarid":
        faults.systemctl(victim, "restart", "kemarid")

    wait_for(f"vm0 to leave {node}", moved, 180, 0.5)

    request("cancel=1")
    pacemaker.wait_promoted(pair.wait_protected()["primary"]["node"])
    admin.assert_never_entered(vm.since_us, "BOOTING")
    assert not disks.difference(vm.client, pair.sides())
