# SPDX-License-Identifier: GPL-2.0-or-later
"""All commands in any order; see tests/kmrtest/administrator/README.md."""

import fcntl
import os
from pathlib import Path

import pytest

from kmrtest.administrator import setup
from kmrtest.administrator.choices import Chooser
from kmrtest.administrator.session import Session
from kmrtest.administrator.step import Step
from kmrtest.administrator.tally import Tally

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**setup.LAB_OPTIONS)]

STEPS = int(os.environ.get("KEMARI_SESSION_STEPS", 75))


@pytest.fixture
def tally(pytestconfig):
    """The counts of all sessions that share the results directory."""
    path = pytestconfig.option.results / "administrator.json"
    tally, earlier = Tally(), Tally()
    if path.exists():
        earlier.add(path)
    tally.known_pairs = set(earlier.pairs)
    yield tally
    # Another session may have ended meanwhile.
    with open(path.with_suffix(".lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if path.exists():
            tally.add(path)
        tally.save(path)


@pytest.fixture
def session(lab, tally, on_failure):
    def show_steps(logs):
        text = "".join(f"{step}\n" for step in session.steps)
        logs.mkdir(parents=True, exist_ok=True)
        (logs / "steps").write_text(text)
        return (f"{text}\nTo repeat these steps: KEMARI_STEPS={logs}/steps "
                "./quickstart test random_steps --runs 1")

    session = Session(tally)
    on_failure(show_steps)
    return session


@pytest.mark.timeout(24 * max(STEPS, 75))
@pytest.mark.seeds(full=2)
def test_random_steps(session, seed, record_property):
    if path := os.environ.get("KEMARI_STEPS"):
        steps = map(Step.parse, Path(path).read_text().splitlines())
    else:
        chooser = Chooser(session, seed, os.environ.get("KEMARI_AVOID"),
                          os.environ.get("KEMARI_PREFER"))
        steps = (chooser.next_step() for _ in range(STEPS))
    for step in steps:
        session.take(step)
    record_property("steps", len(session.steps))
