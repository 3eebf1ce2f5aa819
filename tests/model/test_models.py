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
    ci("two"),
    "two BOOTS=1 PROGRESS",
    "two ANY_VALUE",
    ci("own WRITES=3"),
    "own NO_WAIT AT_END",
    ci("replica EPOCHS=4"),
    # The rest takes minutes, and up to 5 GiB.
    "two PROGRESS",
    "two BALLOTS=3 IN_TURN",
    "paxos GENS=2 BALLOTS=3 LOSSES=0",
    "pair GENS=4 LAST=3 START_PAIRED SHARED RESERVED",
    "replica",
]
# In these variants, the last macro leaves out a clause of a rule.
BROKEN = [
    "pair GENS=3 LAST=2 UNTAKEN",
    "pair GENS=3 LAST=2 UNSYNCED",
    "pair GENS=3 LAST=2 ABANDON",
    "pair GENS=3 LAST=2 GO_ON",
    "pair GENS=3 LAST=2 STALE_FREE",
    ci("pair GENS=3 LAST=2 START_PAIRED NO_SHUT"),
    "pair GENS=3 LAST=2 START_PAIRED SOLO_EARLY",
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
    "pair GENS=4 LAST=3 START_PAIRED SHARED RESERVED ANY_ORDER",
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
    "paxos GENS=2 PROGRESS CONNECTED=3 NO_TEACHING",
    "paxos GENS=3 CHANGE JUMP OLD_VOTERS",
    "paxos GENS=1 FIRST FIRST_LOST",
    "two BOOTS=1 PROGRESS NOT_ALONE",
    "two NO_MET",
    "two RECORDS",
    "two ITS_BALLOT",
    "two UNKNOWN",
    "two SURVIVES",
    "two BALLOTS=3 IN_TURN OLD_START",
    "two NO_VOID",
    "two NO_BIND",
    ci("two SILENCE"),
    "two FABRIC",
    "two NO_ADOPT",
    "own WRITE_EARLY",
    "own MARKS_LOST",
    "own JOIN_NO_MARKS",
    "own COOL_BUSY",
    "own CLEAR_NO_OWN",
    "own CLEAR_NO_LINE",
    "own CLEAR_ANY",
    "own CLEAN_EARLY",
    "own COOL_TWICE",
    "own CLEAN_LATE",
    ci("own ACK_EARLY"),
    "own UNWRITTEN",
    "own JOIN_NO_OWN",
    "own NO_WAIT",
    "own TRUSTING",
    "own KNOWS_EARLY",
    "own DATA_LATE",
    "own JOIN_NO_LINE",
    "own OLD_ACK",
    "own TWO_QEMUS",
    "own SOLO_EARLY",
    "own ANY_COPY",
    "own DOWN_BOTH",
    "own STOP_UNFLUSHED",
    "own LAZY_FLUSH",
    "own OVERLAP",
    "own FAILED",
    ci("replica NO_STAMP"),
    "replica ANY_TIMELINE",
    "replica NO_FLOOR",
    "replica TRUST_CRASHED",
    "replica FORK_OUTDATED",
    # The rest takes minutes, and up to 5 GiB.
    "two BALLOTS=3 IN_TURN AT_ONCE",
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
