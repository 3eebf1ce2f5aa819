# SPDX-License-Identifier: GPL-2.0-or-later
"""Turns the counters of the runs into a table."""

import statistics

# A figure that needs a missing counter, or divides by zero, is left out.
FIGURES = {
    "{unit}s per second": lambda c: c["operations"] / c["wall-ns"] * 1e9,
    "hold time, median, ms": lambda c: c["hold-p50-ns"] / 1e6,
    "hold time, 99th percentile, ms": lambda c: c["hold-p99-ns"] / 1e6,
    "frozen, % of the time": lambda c: 100 * c["frozen-ns"] / c["wall-ns"],
    "frozen, us per {unit}": lambda c: c["frozen-ns"] / 1e3 / c["operations"],
    "replies per checkpoint": lambda c: c["replies"] / checkpoints(c),
    "freezes per checkpoint": lambda c: c["freezes"] / checkpoints(c),
    "faults per {unit}": lambda c: c["faults"] / c["operations"],
    "examined pages per {unit}": lambda c: examined(c) / c["operations"],
    "kB on the link per {unit}":
        lambda c: c["link-bytes"] / 1e3 / c["operations"],
    "guest's CPU, us per {unit}": lambda c: per_operation(c, "guest"),
    "primary's CPU, us per {unit}": lambda c: per_operation(c, "primary"),
    "standby's CPU, us per {unit}": lambda c: per_operation(c, "standby"),
    "primary without main loop, us per examined page":
        lambda c: (c["primary-s"] - c["main-loop-s"]) * 1e6 / examined(c),
    "standby's CPU, us per examined page":
        lambda c: c["standby-s"] * 1e6 / examined(c),
    "comparing, us per {unit}":
        lambda c: c["shadows.compare-us"] / c["operations"],
    "serial share of the capture's CPU, %":
        lambda c: 100 * c["shadows.serial-cpu-us"] /
        (c["shadows.serial-cpu-us"] + c["shadows.compare-cpu-us"]),
    "primary's peak memory without RAM, MiB": lambda c: c["primary-mib"],
    "standby's peak memory without RAM, MiB": lambda c: c["standby-mib"],
    "other load during the run, cores": lambda c: round(other_load(c), 1),
}
MAX_OTHER_LOAD = 0.2


def other_load(counters):
    ours = sum(counters[f"{who}-s"] for who in ("guest", "primary", "standby"))
    return max(counters["machine-s"] - ours, 0) / counters["clock-s"]


def per_operation(counters, who):
    return counters[f"{who}-s"] * 1e6 / counters["operations"]


def examined(counters):
    """An engine without that counter examines the pages that it sends."""
    return counters.get("shadows.examined") or counters["pages"]


def checkpoints(counters):
    """COLO has no counter, but stops the guest once for each."""
    return counters.get("checkpoints", counters["freezes"])


def values(figure, runs):
    try:
        return [figure(counters) for counters in runs]
    except (KeyError, ZeroDivisionError):
        return []


def number(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def table(title, unit, runs):
    """`runs` has a list of counters for each engine.

    The last columns divide the first engine's figures by those of the others.
    """
    others = list(runs)[1:]
    rows = [[title, *runs, *(f"/ {name}" for name in others)]]
    for label, figure in FIGURES.items():
        medians = [statistics.median(values(figure, each) or [0])
                   for each in runs.values()]
        if any(medians):
            rows.append([
                label.format(unit=unit),
                *(number(each) if each else "" for each in medians),
                *(number(medians[0] / each) if each and medians[0] else ""
                  for each in medians[1:])])
    rates = [values(FIGURES["{unit}s per second"], each)
             for each in runs.values()]
    if any(len(each) != 1 for each in rates):
        rows.insert(2, ["  slowest and fastest run", *(
            f"{number(min(each))}-{number(max(each))}" if each else "failed"
            for each in rates), *[""] * len(others)])
    widths = [max(map(len, column)) for column in zip(*rows)]
    lines = ["  ".join([row[0].ljust(widths[0]),
                        *map(str.rjust, row[1:], widths[1:])]).rstrip()
             for row in rows]
    if any(load > MAX_OTHER_LOAD for each in runs.values()
           for load in values(other_load, each)):
        lines.append("The machine was not idle, so trust only the counts.")
    return "\n".join(lines)
