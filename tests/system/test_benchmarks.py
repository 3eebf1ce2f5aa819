# SPDX-License-Identifier: GPL-2.0-or-later
"""The benchmarks still start. Their times are not judged."""

import csv
import subprocess

import pytest

from kmrtest import build

pytestmark = pytest.mark.parallel

SHORTEST_RUNS = {
    "baseline": "--pairs 1 --rounds 1",
    "bursts": "--gib 4 --staging-mib 64 --timeout-ms 60000",
    "disks": "--runs 1",
    "distance": "--runs 1",
    "handover": "--runs 1",
    "memory": "--mib 64 --runs 1 --stock {emulator}",
    "resync": "--mib 64",
    "size": "--mib 16 64 --seconds 1",
}


def run(*arguments):
    return subprocess.check_output([build.TESTS / "bench/run", *arguments],
                                   text=True)


@pytest.mark.quick
@pytest.mark.parametrize("name",
                         [*SHORTEST_RUNS, "blackout", "colo", "overhead",
                          "reprotection", "site", "migration", "asyncpf",
                          "adopt", "stream", "demos", "native"])
def test_help(name):
    assert run(name, "--help").startswith(f"usage: tests/bench/run {name}")


@pytest.mark.parametrize("name", SHORTEST_RUNS)
def test_shortest_run(name):
    options = SHORTEST_RUNS[name].format(emulator=build.emulator())
    assert run(name, *options.split())


def test_postcopy_sends_each_page_once(tmp_path):
    """The guest dirties its memory at twice the link's speed."""
    run("migration", "--output", tmp_path, "--rounds", "1", "--rates", "2",
        "--methods", "postcopy", "tuned", "hybrid")
    with open(tmp_path / "migration.csv") as file:
        sent = {row["method"]: float(row["sent"])
                for row in csv.DictReader(file)}
    # The lower bound shows that the guest's memory is in use.
    assert 0.8 < sent["postcopy"] <= 1.1
    assert 0.8 < sent["tuned"] <= 1.1
    assert sent["postcopy"] < sent["hybrid"] <= 2.1
    assert "hybrid" in (tmp_path / "migration.svg").read_text()
