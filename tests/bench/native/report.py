# SPDX-License-Identifier: GPL-2.0-or-later
"""Turns the counters of the runs into a table."""

import statistics

# A figure that needs a missing counter, or divides by zero, is left out.
FIGURES = {
    "{unit}s per second": lambda c: c["operations"] / c["wall-ns"] * 1e9,
    "hold time, median, ms": lambda c: c["hold-p50-ns"] // 1000 / 1e3,
    "hold time, 99th percentile, ms": lambda c: c["hold-p99-ns"] // 1000 / 1e3,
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
    "primary's CPU, us per examined page":
        lambda c: c["primary-s"] * 1e6 / examined(c),
    "standby's CPU, us per examined page":
        lambda c: c["standby-s"] * 1e6 / examined(c),
    "comparing, us per {unit}":
        lambda c: c["shadows.compare-us"] / c["operations"],
    "serial share of the capture's CPU, %":
        lambda c: 100 * c["shadows.serial-cpu-us"] /
        (c["shadows.serial-cpu-us"] + c["shadows.compare-cpu-us"]),
    "primary's peak memory without RAM, MiB": lambda c: c["primary-mib"],
    "standby's peak memory without RAM, MiB": lambda c: c["standby-mib"],
}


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
    rows.insert(2, ["  slowest and fastest run", *(
        f"{number(min(each))}-{number(max(each))}" if each else "failed"
        for each in rates), *[""] * len(others)])
    widths = [max(map(len, column)) for column in zip(*rows)]
    return "\n".join(
        "  ".join([row[0].ljust(widths[0]),
                   *map(str.rjust, row[1:], widths[1:])]).rstrip()
        for row in rows)
