# SPDX-License-Identifier: GPL-2.0-or-later
"""Summarizes a campaign as Markdown."""

import collections
import dataclasses


@dataclasses.dataclass
class Result:
    """The measurements of one single or double fault."""

    kind: str
    description: str
    affected: set
    blackout_ms: dict
    recovery_s: float


def spread(values):
    if not values:
        return ""
    values = sorted(values)
    count = len(values)
    return (f"{values[count // 2]:.0f} / {values[count * 95 // 100]:.0f} / "
            f"{values[-1]:.0f} ({count})")


def render(results):
    blackouts = collections.defaultdict(list)
    recoveries = collections.defaultdict(list)
    for result in results:
        for kind in result.kind, "(all)":
            recoveries[kind].append(result.recovery_s)
            blackouts[kind] += map(result.blackout_ms.get, result.affected)
        blackouts["(unaffected VMs)"] += [
            ms for vm, ms in result.blackout_ms.items()
            if vm not in result.affected]
    longest = sorted(((result.blackout_ms[vm], vm, result.description)
                      for result in results for vm in result.affected),
                     reverse=True)
    return "\n".join([
        "Each cell has median / p95 / maximum (count).", "",
        "| kind | blackout, ms | protected again, s |", "|---|---|---|",
        *(f"| {kind} | {spread(values)} | {spread(recoveries[kind])} |"
          for kind, values in sorted(blackouts.items())),
        "", "The longest blackouts:", "",
        "| ms | VM | fault |", "|---|---|---|",
        *(f"| {ms} | {vm} | {text} |" for ms, vm, text in longest[:10]), ""])
