# SPDX-License-Identifier: GPL-2.0-or-later
"""Searches the Promela models exhaustively with spin; see README.md."""

import functools
import re
from pathlib import Path

import pytest

from kmrtest.component import run

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(1800)]

ci = functools.partial(pytest.param, marks=pytest.mark.ci)

# A variant is a model and its macro definitions.
CORRECT = [
    ci("pair GENS=3 LAST=2"),
    "pair GENS=3 LAST=2 START_PAIRED",
    "pair GENS=3 LAST=2 START_PAIRED SHARED",
    ci("pair GENS=3 LAST=2 START_PAIRED SHARED RESERVED"),
    "pair GENS=3 LAST=2 NO_WAIT",
    "pair GENS=3 LAST=2 STALE_CONFIRM",
    ci("paxos GENS=2"),
    "paxos GENS=2 PROGRESS CONNECTED=3",
    "paxos GENS=2 PROGRESS CONNECTED=6 START=6",
    "paxos GENS=3 CHANGE",
    "paxos GENS=3 CHANGE JUMP",
    "paxos GENS=3 CHANGE JUMP PROGRESS CONNECTED=1",
    "paxos GENS=1 FIRST",
    "paxos GENS=2 LOSSES=3",
    "voters",
    "voters SHARED",
    "voters N=4 MAINTENANCE",
    ci("two_voters"),
    "two_voters BOOTS=1 PROGRESS",
    "two_voters ANY_VALUE",
    ci("replicated_disks WRITES=3"),
    "replicated_disks NO_WAIT AT_END",
    ci("replica EPOCHS=4"),
    "replica SPARES EPOCHS=4",
    ci("lineage"),
    "hotplug",
    "kept_memory",
    ci("spare"),
    ci("postcopy"),
    ci("stall"),
    ci("stall COMMON"),
    "bitmap_file SLOW",
    "bitmap_file FAILS",
    "bitmap_file OLD_QEMU",
    "bitmap_file JOINS=1 RESTORE",
    # The rest takes minutes, and up to 5 GiB.
    "voters N=4 RECORDS=3",
    "two_voters PROGRESS",
    "two_voters BALLOTS=3 IN_TURN",
    "paxos GENS=2 BALLOTS=3 LOSSES=0",
    "pair GENS=4 LAST=3 START_PAIRED SHARED RESERVED",
    "replica",
]
# In these variants, the last macro leaves out a clause of a rule.
BROKEN = [
    "pair GENS=3 LAST=2 OLD_CHECKPOINT",
    "pair GENS=3 LAST=2 UNSYNCED",
    "pair GENS=3 LAST=2 ABANDON",
    "pair GENS=3 LAST=2 KEEP_RELEASING",
    "pair GENS=3 LAST=2 STALE_FREE",
    ci("pair GENS=3 LAST=2 START_PAIRED KEEP_ACKING"),
    "pair GENS=3 LAST=2 START_PAIRED DEGRADE_EARLY",
    "pair GENS=3 LAST=2 ANY_STANDBY",
    "pair GENS=3 LAST=2 START_PAIRED NO_BASE",
    "pair GENS=3 LAST=2 START_PAIRED EARLY_RESUME",
    "pair GENS=3 LAST=2 SILENCE",
    "pair GENS=3 LAST=2 DOWN_FIRST",
    "pair GENS=3 LAST=2 BOOT_OWNER",
    "pair GENS=3 LAST=2 START_PAIRED BOOT_EARLIER",
    "pair GENS=3 LAST=2 START_PAIRED BOOT_STANDBY",
    "pair GENS=4 LAST=2 START_PAIRED DOWN_ENOUGH",
    "pair GENS=3 LAST=2 START_PAIRED SHARED RESUME_ANY",
    "pair GENS=4 LAST=3 START_PAIRED SHARED FROZEN_EVER",
    "pair GENS=4 LAST=2 BOOT_STALE",
    "pair GENS=3 LAST=2 START_PAIRED SHARED RESERVED NO_ABORT",
    "pair GENS=3 LAST=2 START_PAIRED SHARED RESERVED RESERVE_EARLY",
    "pair GENS=4 LAST=3 START_PAIRED SHARED RESERVED ANY_GENERATION",
    "pair GENS=3 LAST=2 SHARED RESERVED BOOT_OWNER",
    "paxos GENS=2 NO_ADOPT",
    "paxos GENS=2 ADOPT_LOWEST",
    "paxos GENS=2 REUSE",
    "paxos GENS=2 ANY_PROMISE",
    "paxos GENS=2 ANY_ACCEPT",
    ci("paxos GENS=2 PROMISE_LATE"),
    "paxos GENS=2 ACCEPT_LATE",
    "paxos GENS=2 ANSWER_OLD",
    "paxos GENS=2 LOST_VOTES",
    "paxos GENS=2 ANY_ID",
    "paxos GENS=2 ROLLED_BACK",
    "paxos GENS=2 PRESENT",
    "paxos GENS=2 START=3 HALF",
    "paxos GENS=3 TWO_FILES",
    "paxos GENS=2 PROGRESS CONNECTED=3 ONE_PROMISE",
    "paxos GENS=2 PROGRESS CONNECTED=3 LOW_ROUND",
    "paxos GENS=2 PROGRESS CONNECTED=3 NO_CATCH_UP",
    "paxos GENS=3 CHANGE JUMP OLD_VOTERS",
    "paxos GENS=1 FIRST FIRST_LOST",
    "voters N=4 MAINTENANCE KEEP_EVEN",
    "voters MAINTENANCE N=3",
    "voters REMOVE_ODD",
    "voters NOT_OFF",
    "voters OLD_RECORD",
    "voters NO_FORK",
    "voters NO_GAP",
    "voters SHARED ANY_DISKS",
    "voters SHARED IGNORE_ACCEPTED",
    "two_voters BOOTS=1 PROGRESS NO_EXCEPTION",
    "two_voters NO_EXCHANGE",
    "two_voters ANY_MESSAGE",
    "two_voters PEER_BALLOT",
    "two_voters UNKNOWN",
    "two_voters KEEP_EXCHANGE",
    "two_voters BALLOTS=3 IN_TURN OLD_START",
    "two_voters NO_VOID",
    "two_voters NO_BIND",
    ci("two_voters SILENCE"),
    "two_voters FABRIC",
    "two_voters NO_ADOPT",
    "replicated_disks WRITE_EARLY",
    "replicated_disks BITMAP_LOST",
    "replicated_disks JOIN_NO_BITMAP",
    "replicated_disks CLEAR_BUSY",
    "replicated_disks CLEAR_NO_LOCAL_FLUSH",
    "replicated_disks CLEAR_NO_PEER_FLUSH",
    "replicated_disks CLEAR_UNREPLAYED",
    "replicated_disks UNMARK_REQUESTED",
    "replicated_disks CLEAR_ANY",
    "replicated_disks CLEAN_EARLY",
    "replicated_disks CLEAR_TWICE",
    "replicated_disks CLEAN_LATE",
    ci("replicated_disks ACK_EARLY"),
    "replicated_disks UNWRITTEN",
    "replicated_disks JOIN_NO_LOCAL_FLUSH",
    "replicated_disks NO_WAIT",
    "replicated_disks TRUST_BITMAP",
    "replicated_disks VALID_EARLY",
    "replicated_disks DATA_LATE",
    "replicated_disks RESUME_UNFLUSHED",
    "replicated_disks RESUME_WRITTEN",
    "replicated_disks RESUME_REPLAYED",
    "replicated_disks JOIN_NO_PEER_FLUSH",
    "replicated_disks OLD_ACK",
    "replicated_disks TWO_QEMUS",
    "replicated_disks DEGRADE_EARLY",
    "replicated_disks ANY_REPLICA",
    "replicated_disks DOWN_BOTH",
    "replicated_disks STOP_UNFLUSHED",
    "replicated_disks LAZY_FLUSH",
    "replicated_disks OVERLAP",
    "replicated_disks FAILED",
    ci("replica NO_STAMP"),
    "replica ANY_TIMELINE",
    "replica NO_MIN_EPOCH",
    "replica TRUST_CRASHED",
    "replica FORK_OUTDATED",
    "replica SPARES JOIN_MARKED",
    "lineage IGNORE_GUEST",
    "lineage IGNORE_UNSEEN",
    "lineage NEED_VOTES",
    "lineage BOOT_ANYWAY",
    "hotplug NEW_CLEAN",
    "hotplug UNRECORDED",
    "hotplug TRUST_EMPTIED",
    "kept_memory NO_LOCK",
    "kept_memory CLEAR_LATE",
    "kept_memory SKIP_ZERO",
    "kept_memory ANY_PAIR",
    "kept_memory FORGET_AT_ACK",
    "kept_memory NO_TRIAL_LOG",
    "kept_memory NO_PRECOPY_LOG",
    "kept_memory STAMP_SURVIVES",
    "spare ROUND_BEFORE_ACK",
    "spare SEND_RECENT",
    "spare PAUSE_LATE",
    "spare CLEAR_WHEN_SENT",
    "spare ANY_TICKET",
    "spare NO_WRITING",
    "spare NO_FAILED",
    "spare STANDBY_NO_LOG",
    "spare JOIN_EMPTY_LOG",
    "spare TWO_SOURCES",
    "spare TRUST_CACHE",
    "postcopy RESUME_ON_ERROR",
    "postcopy AUTOSTART",
    "postcopy KILL_SUPERSEDED",
    "postcopy KILL_HOLDING",
    "postcopy KILL_WHEN_SENT",
    "postcopy SERVE_THE_DEAD",
    "postcopy NO_QUERY",
    "postcopy WAIT_FOREVER",
    "postcopy NO_MONITOR",
    "stall LAST_VERDICT",
    "stall OLD_PROBE",
    "stall COMMON NO_CONFIRM",
    "stall ANY_TIMEOUT",
    "stall ONLY_REPORT",
    "bitmap_file SLOW MARK_LATE",
    "bitmap_file SLOW ANY_WRITE",
    "bitmap_file SLOW TARGET_UNMARKED",
    "bitmap_file SLOW OWN_MARKS",
    "bitmap_file SLOW ANY_PAIRING",
    "bitmap_file SLOW CLEAR_DIRTY",
    "bitmap_file SLOW COPY_UNFLUSHED",
    "bitmap_file FAILS GIVE_UP",
    "bitmap_file FAILS REVOKE_EARLY",
    "bitmap_file FAILS REVOKE_ANY",
    "bitmap_file FAILS IGNORE_FLAG",
    "bitmap_file OLD_QEMU ANY_WRITER",
    "bitmap_file JOINS=1 RESTORE ANY_POSITION",
    # The rest takes minutes, and up to 5 GiB.
    "two_voters BALLOTS=3 IN_TURN AT_ONCE",
]


def name_of(variant):
    return variant.replace(" ", "-")


@pytest.fixture
def result(variant, workdir, record_property):
    """The verifier's output. The verifier stores every state."""
    model, *macros = variant.split()
    run("spin", "-a", *(f"-D{macro}" for macro in macros),
        Path(__file__).with_name(f"{model}.pml"), cwd=workdir)
    run("cc", "-O1", "-w", "-DSAFETY", "-DNOREDUCE", "-DMEMLIM=6000",
        "-DVECTORSZ=1024", "-o", "pan", "pan.c", cwd=workdir)
    output = run("./pan", "-n", "-m20000", "-w24", cwd=workdir)
    print(output)
    record_property("states", re.search(r"(\S+) states, stored", output)[1])
    return output


@pytest.mark.parametrize("variant", CORRECT, ids=name_of)
def test_rules_hold(result):
    assert re.search(r"errors: (\d+)", result)[1] == "0"
    assert not re.search("max search depth too small|memory limit|MEMLIM"
                         "|out of memory|aborted|Search not completed", result)


@pytest.mark.parametrize("variant", BROKEN, ids=name_of)
def test_broken_rule_has_counterexample(result):
    assert "assertion violated" in result
