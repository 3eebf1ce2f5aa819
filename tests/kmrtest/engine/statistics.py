# SPDX-License-Identifier: GPL-2.0-or-later
"""Asserts that the statistics of query-kemari are consistent."""

import itertools
import math

BUCKETS = 32
SAMPLES = 1024  # The percentiles are those of so many latest samples.
FIRST_CHECKPOINTS = 2  # the trial checkpoint and the next one
PENDING_RELEASES = 2  # So many may wait in the main loop during the query.


def _bounds(bucket):
    """Returns the smallest and the largest value of a histogram bucket."""
    return ((1 << bucket) // 2,
            (1 << bucket) - 1 if bucket < BUCKETS - 1 else math.inf)


def _check_histogram(name, times):
    buckets = times["log2"]
    context = f"{name}: {times}"
    assert sum(buckets) == times["count"], context
    if not buckets:
        return
    assert len(buckets) <= BUCKETS and buckets[-1] > 0, context
    low, high = (sum(_bounds(bucket)[end] * count
                     for bucket, count in enumerate(buckets)) for end in (0, 1))
    assert low <= times["sum"] <= high, context
    low, high = _bounds(len(buckets) - 1)
    assert low <= times["max"] <= high, context
    assert times["p50"] <= times["p95"] <= times["p99"] <= times["max"], context
    if times["count"] <= SAMPLES:
        for percent in 50, 95, 99:
            rank = times["count"] * percent // 100
            low, high = _bounds(sum(
                total <= rank for total in itertools.accumulate(buckets)))
            assert low <= times[f"p{percent}"] <= high, context


def _check_common(info):
    assert info["checkpoint"] == info["checkpoints"]
    # A page takes at least its address and its mask of lines.
    assert info["bytes"] >= info["pages"] * 16
    for name in "freeze-us", "hold-us", "ack-us", "apply-us", "trial-us":
        _check_histogram(name, info[name])


def check_primary(info, confirmed, max_in_flight):
    """Checks a primary that released no output up to checkpoint `confirmed`."""
    _check_common(info)
    reasons = {each["reason"]: each["count"] for each in info["reasons"]}
    taken = info["checkpoints"]
    assert sum(reasons.values()) == taken
    assert reasons["first"] == min(taken, FIRST_CHECKPOINTS)
    assert info["large"] <= taken
    assert info["ack-us"]["count"] == taken
    assert taken <= info["freeze-us"]["count"] <= taken + max_in_flight
    with_output = reasons["write"] + reasons["packet"] + reasons["device"]
    released = info["hold-us"]["count"]
    assert with_output - confirmed - PENDING_RELEASES <= released <= taken
    assert info["apply-us"]["count"] == info["trial-us"]["count"] == 0


def check_standby(info):
    """Checks a standby whose stream has ended."""
    _check_common(info)
    assert info["apply-us"]["count"] == info["checkpoints"]
    assert info["trial-us"]["count"] > 0
    for name in "freeze-us", "hold-us", "ack-us":
        assert info[name]["count"] == 0, name
    assert not any(each["count"] for each in info["reasons"])
