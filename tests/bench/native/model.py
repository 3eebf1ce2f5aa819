# SPDX-License-Identifier: GPL-2.0-or-later
"""Estimates what a server would reach, from the counters of a replay.

Times are in microseconds, and amounts are those of one checkpoint.
"""

import statistics

# The replay cannot measure these.
VCPUS = 8
FREEZE_US = 300  # for KVM to stop the vCPUs, and to save them and the devices
PROTECT_US = 0.1  # for KVM to protect a page again
MEMORY_BYTES_PER_US = 100_000
LINK_BYTES_PER_US = 1175  # 10 Gbit/s, without the headers
ROUND_TRIP_US = 100
FLUSH_US = 200
SERVER = (f"{VCPUS} vCPUs, {FREEZE_US} us for each freeze, 100 GB/s of memory, "
          f"10 Gbit/s, round trips of {ROUND_TRIP_US} us, flushes of "
          f"{FLUSH_US} us")


def _constants(counters, options):
    """Returns the steps of an average checkpoint."""
    each = {name: value / counters["checkpoints"]
            for name, value in counters.items()}
    stream = (each["primary-s"] - each["main-loop-s"]) * 1e6
    fixed = each["freezes"] * FREEZE_US + each["faults"] * PROTECT_US
    guest = (each["instructions"] * options.instruction_ps / 1e6 +
             each["faults"] * options.fault_ns / 1e3) / VCPUS
    link = each["link-bytes"] / LINK_BYTES_PER_US
    if "shadows.examined" not in each:
        # One thread captures and sends, and then waits for the standby.
        return {"replies": each["replies"], "guest": guest, "serial cycle":
                fixed + max(stream, link) + each["standby.apply-us.sum"] +
                ROUND_TRIP_US + FLUSH_US}
    serial = each["shadows.serial-cpu-us"]
    parallel = each["shadows.compare-cpu-us"]
    # A comparison reads the page and its shadow.
    reading = each["shadows.examined"] * 2 * 4096 / MEMORY_BYTES_PER_US
    return {"replies": each["replies"], "guest": guest,
            "freeze": fixed + serial + max(parallel / VCPUS, reading),
            "transfer": max(link, stream - serial - parallel,
                            each["standby-s"] * 1e6)}


def _cycle_us(steps, clients):
    if "serial cycle" in steps:
        return max(steps["serial cycle"], steps["guest"])
    running = steps["freeze"] + steps["guest"]
    # A client also waits for the acknowledgement, and has its own round trip.
    waiting = running + steps["transfer"] + FLUSH_US + 2 * ROUND_TRIP_US
    return max(running, steps["transfer"], waiting * steps["replies"] / clients)


def estimate(trace, runs, options):
    """Returns the lines about the engines in `runs` that are Kemari."""
    lines = []
    for engine, results in runs.items():
        if not results or "checkpoints" not in results[0]:
            continue
        found = [_constants(counters, options) for counters in results]
        steps = {name: statistics.median(each[name] for each in found)
                 for name in found[0]}
        cycle_us = _cycle_us(steps, options.clients or trace.clients)
        replies = steps.pop("replies")
        lines.append(
            f"  {engine}: {replies / trace.replies / cycle_us * 1e6:,.0f} "
            f"{trace.unit}s per second; {replies:.0f} replies each "
            f"{cycle_us:.0f} us (" +
            ", ".join(f"{name} {us:.0f}" for name, us in steps.items()) + ")")
    return lines and [f"Estimate for a server ({SERVER}):", *lines, ""]
