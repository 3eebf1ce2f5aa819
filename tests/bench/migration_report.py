# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes the migration benchmark's tables and plots from its samples."""

import csv
import statistics
import subprocess

from bench.report import COLORS, number, table

PLOTTED = {"total_s": "Total time (s)",
           "blackout_ms": "Blackout at the client (ms)",
           "sent": "Bytes sent, over the memory size",
           "faults": "Pages requested by the target",
           "work": "Work of the guest during the move (%)",
           "lost_s": "Work lost (s)"}
FIGURES = {**PLOTTED, "reached": "Dirty rate measured before the move"}
HEAD = """# Migration report

`tests/bench/run migration` generates this page. It covers {} moves over a link
of {} Mbit/s. The columns are dirty rates, as multiples of the link's speed.
A cell of several moves has their median and range. A dagger (†) stands for each
move that had not completed when its measurement ended.

"""
GNUPLOT = """
set terminal svg size 820,960 font "sans-serif,13" background "white"
set multiplot layout 3,2 margins 0.08,0.98,0.06,0.89 spacing 0.09,0.1
set logscale x 2
set yrange [0:1<*]
set grid
set xlabel "Dirty rate, over the link's speed" offset 0,0.8
set title offset 0,-0.7
set key at screen 0.5,0.99 center top maxrows 2 reverse Left
"""


def summarize(rows, figure):
    values = [float(row[figure]) for row in rows]
    return statistics.median(values), min(values), max(values)


def incomplete(rows):
    return sum(row["completed"] == "0" for row in rows)


def cell(rows, figure):
    if not rows:
        return ""
    form = "{} ({} to {})" if len(rows) > 1 else "{}"
    return (form.format(*map(number, summarize(rows, figure))) +
            "†" * incomplete(rows))


def plot(methods, rates):
    """Returns an SVG of the medians. Incomplete moves get hollow points."""
    lines = [GNUPLOT, f"set xrange [{rates[0] / 1.1}:{rates[-1] * 1.1}]"]
    for figure, title in PLOTTED.items():
        curves = [f"'-' using 1:2:3 with linespoints pt variable ps 0.8 lw 2 "
                  f"lc '{color}' title '{method}'"
                  for method, color in zip(methods, (*COLORS, "black"))]
        lines += [f"set title '{title}'", "plot " + ", ".join(curves)]
        for by_rate in methods.values():
            lines += [f"{rate} {summarize(rows, figure)[0]} "
                      f"{6 if incomplete(rows) else 7}"
                      for rate, rows in sorted(by_rate.items())] + ["e"]
        lines.append("unset key")
    return subprocess.check_output(
        "gnuplot", input="\n".join([*lines, "unset multiplot"]), text=True)


def write(samples, link_mbit):
    """Reports the moves over this link in the CSV file `samples`.

    Writes a page and a picture next to that file, and returns the page.
    """
    with open(samples) as file:
        rows = [row for row in csv.DictReader(file)
                if int(row["link_mbit"]) == link_mbit]
    if not rows:
        raise SystemExit(f"{samples} has no move with --link-mbit {link_mbit}")
    methods = {}
    for row in rows:
        by_rate = methods.setdefault(row["method"], {})
        by_rate.setdefault(float(row["rate"]), []).append(row)
    rates = sorted({float(row["rate"]) for row in rows})
    text = HEAD.format(len(rows), link_mbit)
    for figure, title in FIGURES.items():
        text += f"## {title}\n\n" + table(["method", *map(number, rates)], [
            [method, *(cell(by_rate.get(rate), figure) for rate in rates)]
            for method, by_rate in methods.items()])
    samples.with_suffix(".md").write_text(text.rstrip() + "\n")
    samples.with_suffix(".svg").write_text(plot(methods, rates))
    return text
