# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the simulator for longer than `make check` does; see README.md.

--runs counts millions of steps.
"""

import pytest

from kmrtest.component import cases, program, run

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(1800)]

each_cluster = cases(
    "options", shared_disks=[], two_nodes=["--nodes", 2],
    replicated_disks=["--replicated"], reserved_disks=["--reserved"],
    operator_mistakes=["--mistakes"])


def simulate(options, first_seed, million_steps):
    """Returns the summary. The simulator counts up the seed for each run."""
    __tracebackhide__ = True
    return run(program("tests/sim/random"), "--seed", first_seed,
               "--steps", million_steps * 10**6, *options).strip()


@pytest.mark.ci
@each_cluster
def test_random_faults(options, seed, record_property):
    record_property("summary", simulate(options, seed * 100000, 10))


@each_cluster
def test_many_random_faults(options, seed, runs, record_property):
    record_property("summary", simulate(options, seed * 100000, runs or 60))


@each_cluster
def test_suspensions(options, seed, runs, record_property):
    record_property("summary", simulate([*options, "--suspensions"],
                                        seed * 100000, runs or 10))


@each_cluster
def test_spares(options, seed, runs, record_property):
    record_property("summary", simulate([*options, "--spares"],
                                        seed * 100000, runs or 10))


@each_cluster
def test_stalls(options, seed, runs, record_property):
    record_property("summary", simulate([*options, "--stalls", "--spares"],
                                        seed * 100000, runs or 10))


@each_cluster
def test_loads(options, seed, runs, record_property):
    record_property("summary", simulate([*options, "--loads"],
                                        seed * 100000, runs or 2))


@cases("options", shared_disks=[], two_nodes=["--nodes", 2],
       reserved_disks=["--reserved"])
def test_postcopy(options, seed, runs, record_property):
    record_property("summary", simulate([*options, "--postcopy"],
                                        seed * 100000, runs or 20))


@cases("options", shared_disks=[], replicated_disks=["--replicated"],
       reserved_disks=["--reserved"])
def test_disasters(options, seed, runs, record_property):
    summary = simulate([*options, "--disasters"], seed * 100000, runs or 10)
    record_property("summary", summary)
    assert not summary.startswith("0 forced")


def test_200_vms_on_16_nodes(record_property):
    record_property("summary", run(program("tests/sim/site"), 200, 16).strip())


@pytest.mark.parametrize("depth", [pytest.param(3, marks=pytest.mark.ci), 4])
@cases("options", three_nodes=[], two_nodes=["--nodes", 2],
       non_promotable=["--kind", "nonpromotable"])
def test_all_event_sequences(options, depth, record_property):
    summary = run(program("tests/sim/explore"), "--depth", depth, *options)
    record_property("summary", summary.strip())
