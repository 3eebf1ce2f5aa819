# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks a pair whose guest dirties memory faster than the link carries it."""

from kmrtest.engine import network

LINK_MBIT = 400
STAGING = 64 << 20
# This is what QEMU needs for itself. The primary also has translated code.
OVERHEAD_KIB = {"standby": 48 << 10, "primary": 160 << 10}
SHADOWS_KIB = {"standby": 0, "primary": 32 << 10}  # See shadows.c.


def configure(pair, policy):
    network.limit_stream(LINK_MBIT)
    pair.configure(staging=STAGING, overload=policy)


def check(pair):
    """Asserts that throttling is reported and that memory use is bounded.

    Returns the measurements.
    """
    primary, policy = pair.primary, pair.settings["overload"]
    event = primary.wait_overload(True)
    assert event["policy"] == policy
    assert event["throttle"] > 0
    info = primary.kemari()
    overload = info["overload"]
    assert overload["policy"] == policy
    assert overload["pauses"] > 0
    assert overload["staging"] == STAGING
    migration = primary.command("query-migrate")
    # The percentage is that of the last second, so it may be 0 by now.
    if overload["active"] and primary.kemari()["throttle"]:
        assert migration.get("cpu-throttle-percentage")
    peak_kib = {}
    for role, machine in ("primary", primary), ("standby", pair.standby):
        assert 0 < machine.kemari()["overload"]["largest"] <= STAGING, role
        peak_kib[role] = machine.memory_kib("VmHWM")
        allowed_kib = (pair.config.memory_mib * 1024 * 11 // 10
                       + STAGING // 1024 + SHADOWS_KIB[role]
                       + OVERHEAD_KIB[role])
        assert peak_kib[role] <= allowed_kib, f"the {role} uses too much memory"
    return {**overload, "throttle": info["throttle"], "peak_kib": peak_kib}
