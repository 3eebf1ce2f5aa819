# SPDX-License-Identifier: GPL-2.0-or-later
"""The native benchmark counts correctly. Its times are not judged."""

import types

import pytest

from bench.native import emulator, pairs, traces
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.parallel

TICKS, PAGES, FIRST_PAGE = 200, 50, 4096
OPTIONS = types.SimpleNamespace(vcpus=2, clients=None, fault_ns=1200,
                                instruction_ps=500, round_trip_us=100)


@pytest.fixture(scope="module")
def player():
    return emulator.of_this_tree()


@pytest.fixture
def trace(tmp_path):
    """Each tick fills new pages, and commits one of them to the disk."""
    def tick(page):
        offset = page * traces.PAGE
        return traces.tick(traces.random_pages(page, PAGES), [
            traces.REQUEST.pack(traces.WRITE, traces.PAGE, offset, offset),
            traces.REQUEST.pack(traces.FLUSH, 0, 0, 0)])

    ticks = [tick(FIRST_PAGE + n * PAGES) for n in range(TICKS)]
    return traces.synthetic(tmp_path / "trace", ticks, "tick", clients=4,
                            warm_up=0)


@pytest.mark.parametrize("kind, more", [(pairs.Kemari, [{}]), (pairs.Colo, [])],
                         ids=["kemari", "colo"])
def test_synthetic_trace(player, trace, tmp_path, kind, more):
    with pairs.started(kind(player, tmp_path, OPTIONS, *more)) as pair:
        # This also compares the RAM and the disks.
        counters = pair.measure(trace, traces.filler(tmp_path / "filler", 1))
        assert counters["operations"] == TICKS
        assert counters["faults"] == counters["stores"] == TICKS * PAGES
        assert 1 < counters["link-bytes"] / (TICKS * PAGES * traces.PAGE) < 1.2
        assert len(pairs.disk_digest(pair.disks[1])) == TICKS
        # A checkpoint can release only one reply to each client.
        assert counters["freezes"] >= TICKS / trace.clients
        assert 0 < counters["frozen-ns"] < counters["wall-ns"]
        assert counters["guest-s"] * 1e9 >= TICKS * PAGES * OPTIONS.fault_ns

        damage = tmp_path / "damage"
        with open(damage, "wb") as file:
            file.seek(1 << 30)
            file.write(b"\1")
        pair.primary.command("x-replay-load", path=str(damage))
        with pytest.raises(QemuError, match="RAM differs"):
            pair.assert_equal()
