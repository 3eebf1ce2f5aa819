# SPDX-License-Identifier: GPL-2.0-or-later
"""Draws the report's plots as SVG, so that a host needs no plotting library."""

import math
from html import escape

WIDTH = 880
GRAY = "#8a8d90"
# These colors are distinct with the common forms of color blindness.
KINDS = {"kill-primary": ("Primary killed", "#d55e00"),
         "kill-standby": ("Standby killed", "#e69f00"),
         "handover": ("Handover", "#0072b2"),
         "move-standby": ("Standby moved", "#56b4e9"),
         "reboot": ("Guest reset", "#009e73"),
         "fence": ("Host fenced", "#cc79a7"),
         "memory": ("No fault", GRAY)}


def text(x, y, label, anchor="start"):
    return (f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" '
            f'dominant-baseline="middle">{escape(label)}</text>')


def box(x, y, width, height, color):
    return (f'<rect x="{x:.1f}" y="{y:.1f}" width="{width:.1f}" '
            f'height="{height:.1f}" fill="{color}"/>')


def svg(height, parts):
    return (f'<svg viewBox="0 0 {WIDTH} {height}" font-size="13">'
            f'{"".join(parts)}</svg>')


def bars(rows, least_scale):
    """Draws a bar for each (label, value, caption, color)."""
    left, length, pitch = 240, 400, 26
    scale = max([least_scale, *(row[1] for row in rows)])
    parts = []
    for number, (label, value, caption, color) in enumerate(rows):
        y = (number + 0.5) * pitch
        parts += [text(left - 10, y, label, "end"),
                  box(left, y - 9, length, 18, "#f0f0f0"),
                  box(left, y - 9, length * value / scale, 18, color),
                  text(left + length + 10, y, caption)]
    return svg(len(rows) * pitch, parts)


def timeline(steps):
    """Draws the client's waits on a logarithmic axis, from 1 ms to 100 s."""
    left, bottom, decade = 60, 240, 40
    ticks = ["1 ms", "10 ms", "100 ms", "1 s", "10 s", "100 s"]
    minutes = int(steps[-1]["timeline"][-1][0] // 60) + 1
    length = WIDTH - left - 30
    parts = []
    for power, label in enumerate(ticks):
        y = bottom - power * decade
        parts += [box(left, y, length, 1, "#ddd"),
                  text(left - 8, y, label, "end")]
    for minute in range(0, minutes + 1, minutes // 12 + 1):
        parts.append(text(left + length * minute / minutes, bottom + 16,
                          f"{minute} min", "middle"))
    for step in steps:
        waits = step["timeline"]
        for at_s, wait_ms in waits:
            height = decade * min(math.log10(max(wait_ms, 1)), len(ticks) - 1)
            parts.append(box(left + length * at_s / 60 / minutes,
                             bottom - height, max(1.5, length / minutes / 120),
                             height, KINDS[step["kind"]][1]))
    legend = dict(KINDS[step["kind"]] for step in steps)
    for number, (label, color) in enumerate(legend.items()):
        x = 10 + number * 126
        parts += [box(x, 8, 10, 10, color), text(x + 14, 14, label)]
    return svg(bottom + 30, parts)
