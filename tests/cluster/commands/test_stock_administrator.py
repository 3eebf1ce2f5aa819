# SPDX-License-Identifier: GPL-2.0-or-later
"""The status keeps its word; see tests/kmrtest/administrator/README.md."""

import contextlib
import os

import pytest

from kmrtest.administrator.stock.session import Session
from kmrtest.lab import cluster

pytestmark = [pytest.mark.parallel, pytest.mark.lab(
    why="load must cause no failover, and a step must be cheap",
    token_ms=cluster.RELAXED_TIMEOUTS["token_ms"], mced=False,
    settings=cluster.RELAXED_TIMEOUTS["settings"]
    + "rebuild_delay_ms = 1000\nnode_return_ms = 0\n"
    "[replication]\ncheckpoint_interval_ms = 250\n")]

STEPS = int(os.environ.get("KEMARI_STOCK_STEPS", 100))


@pytest.mark.timeout(3600)
@pytest.mark.seeds(full=2)
def test_status_keeps_its_word(lab, seed, record_property):
    with contextlib.ExitStack() as stack:
        session = Session(seed, stack)
        while session.counts["steps"] < STEPS:
            session.take_step()
    for name, count in sorted(session.counts.items()):
        record_property(name, count)
    assert session.counts["answers while OK"]
