# SPDX-License-Identifier: GPL-2.0-or-later
"""Presents the result: as a summary, and as one self-contained HTML file."""

from html import escape
from statistics import median

from . import plots

STYLE = """
body { font: 15px/1.45 sans-serif; max-width: 880px; margin: 2em auto;
       padding: 0 1em; color: #151515; background: white }
h2 { margin: 1.5em 0 .3em }
table { border-collapse: collapse; width: 100%; font-size: 14px }
th, td { text-align: left; padding: .25em .6em; border-bottom: 1px solid #ddd }
pre { white-space: pre-wrap; font-size: 12px }
header { padding: .1em 1em; border-left: 8px solid #e69f00;
         background: #fdf7e7 }
header.passed { border-color: #3e8635; background: #f3faf2 }
header.failed { border-color: #c9190b; background: #faeae8 }
"""
COSTS = {"per_s": "Operations per s", "primary_cpu_us": "Primary's CPU (µs)",
         "standby_cpu_us": "Standby's CPU (µs)", "faults": "Page faults",
         "bytes": "Bytes sent", "frozen_percent": "Frozen (%)",
         "hold_us": "Mean hold time (µs)"}


def duration(ms):
    if ms is None:
        return ""
    return f"{ms:.0f} ms" if ms < 1000 else f"{ms / 1000:.1f} s"


def headline(result):
    return result["verdict"].upper() + (
        " (emulated, without KVM)" if result["emulated"] else " (with KVM)")


def explanation(result):
    written = sum(step["ledger"]["acknowledged"] for step in result["steps"]
                  if step.get("ledger"))
    return result["reason"] or (
        f"{len(result['steps'])} steps on {len(result['hosts'])} hosts lost "
        f"none of {written} acknowledged writes.")


def notes(result):
    return result["notes"] + [
        f"Error from kemarictl doctor: {finding['text']}"
        for finding in result["doctor"] if finding["severity"] == "error"]


def fault_rows(result, key):
    """Returns the worst and the median value of `key`, for plots.bars()."""
    rows = []
    for kind, (label, color) in plots.KINDS.items():
        values = [step[key] for step in result["steps"]
                  if step["kind"] == kind and step.get(key) is not None]
        if values and kind not in ("reboot", "memory"):
            caption = duration(max(values))
            if len(values) > 1:
                caption += (f" (median of {len(values)}: "
                            f"{duration(median(values))})")
            rows.append((label, max(values), caption, color))
    return rows


def by_guest(result):
    """Returns the measured loads by a description of their guest."""
    guests = {}
    for row in result["overhead"]:
        log = f" and the dirty {row['dirty_log']}" if row["dirty_log"] else ""
        guests.setdefault(f"{row['vcpus']} vCPUs{log}", []).append(row)
    return guests


def speed_rows(rows):
    return [(row["load"], row["ratio"],
             f"{row['ratio']:.0%} ({row['protected']['per_s']:.0f} of "
             f"{row['unprotected']['per_s']:.0f} per s)", plots.GRAY)
            for row in rows if row["ratio"] is not None]


def cost_rows(result):
    """The dirty logs of a load are neighbors, which makes them comparable."""
    def number(value):
        if value is None:
            return "-"
        return f"{value:.0f}" if value >= 100 else f"{value:.3g}"

    loads = [row["load"] for row in result["overhead"]]
    for row in sorted(result["overhead"],
                      key=lambda row: loads.index(row["load"])):
        yield [row["load"], row["dirty_log"] or "-", *(
            number(row["protected"][key]) +
            (f" ({number(row['unprotected'][key])})"
             if key in row["unprotected"] else "") for key in COSTS)]


def figures(result):
    """Returns (title, explanation, rows) for each kind of measurement."""
    return [figure for figure in [
        ("Longest blackout", "The time without a reply on any connection, from "
         "the fault until the VM is protected again. TCP has its default "
         "timers.", fault_rows(result, "blackout_ms")),
        ("Longest time without protection", "This time grows with the memory "
         "that a guest uses.", fault_rows(result, "unprotected_ms")),
        *((f"Speed with protection, {guest}", "100% is the same guest on the "
           "same host, without protection.", speed_rows(rows))
          for guest, rows in by_guest(result).items())] if figure[2]]


def summary(result):
    lines = [""]
    for title, _, rows in figures(result):
        lines += [title, *(f"  {label:34}{caption}"
                           for label, _, caption, _ in rows), ""]
    lines += [f"Note: {note}" for note in notes(result)]
    return "\n".join([*lines, f"{headline(result)}: {explanation(result)}"])


def tag(name, content):
    return f"<{name}>{escape(str(content))}</{name}>"


def table(headings, rows):
    def line(name, cells):
        return f"<tr>{''.join(tag(name, cell) for cell in cells)}</tr>\n"

    return (f"<table>{line('th', headings)}"
            f"{''.join(line('td', row) for row in rows)}</table>")


def details(title, markup):
    return f"<details>{tag('summary', title)}{markup}</details>"


def sections(result):
    guest, steps = result["guest"], result["steps"]
    yield tag("h1", "Kemari qualification")
    yield f'<header class="{result["verdict"]}">'
    yield tag("h3", headline(result)) + tag("p", explanation(result))
    yield f"<ul>{''.join(tag('li', note) for note in notes(result))}</ul>"
    yield "</header>"
    yield tag("p", f"Kemari {result['version']} with QEMU "
              f"{result['qemu'] or 'unknown'}, started {result['started']}, "
              f"{result['duration_s'] / 60:.0f} min. The guest had "
              f"{guest['vcpus']} vCPUs ({guest['cpu'] or 'basic model'}), "
              f"{guest['memory_mib']} MiB with {guest['used_mib']} MiB of test "
              f"data, Linux {guest['kernel']}, a replicated disk, and a NIC on "
              f"{guest['bridge']}.")
    if loaded := [step for step in steps if step.get("timeline")]:
        yield tag("h2", "What the client saw")
        yield tag("p", "The longest wait for a reply in each half second. The "
                  "client sends every 20 ms, and rests between the steps.")
        yield plots.timeline(loaded)
    for title, text, rows in figures(result):
        yield tag("h2", title) + tag("p", text) + plots.bars(rows, 1)
    if result["overhead"]:
        yield tag("h2", "Costs of protection")
        yield tag("p", "CPU time, page faults and bytes are those of one "
                  "operation. The primary's CPU time includes the guest's. "
                  "The values in parentheses are without protection; the "
                  "further page faults are write faults of the dirty log. "
                  "The setting dirty_ring in kemari.conf(5) selects that log.")
        yield table(["Load", "Dirty log", *COSTS.values()], cost_rows(result))
    yield tag("h2", "Steps") + table(
        ["Time", "Step", "Writes", "Blackout", "Unprotected", "Result"],
        [("%d:%02d" % divmod(step["at_s"], 60), step["text"],
          step.get("ledger", {}).get("acknowledged", ""),
          duration(step.get("blackout_ms")),
          duration(step.get("unprotected_ms")),
          "passed" if step["passed"] else result["verdict"].upper())
         for step in steps])
    yield tag("h2", "Hosts") + table(
        ["Host", "Processor", "CPUs", "Available memory", "Kernel"],
        [(name, host["cpu"], host["cpus"], f"{host['available_mib']} MiB",
          host["kernel"]) for name, host in result["hosts"].items()])
    yield tag("h2", "Details")
    yield details(
        f"Findings of kemarictl doctor ({len(result['doctor'])})",
        table(["Severity", "Nodes", "Finding"],
              [(item["severity"], " ".join(item.get("nodes", [])), item["text"])
               for item in result["doctor"]]))
    yield details("Events", tag("pre", result["events"]))
    for node, logs in result["logs"].items():
        for name, text in logs.items():
            yield details(f"{node}: {name}", tag("pre", text))


def html(result):
    return "\n".join([
        '<!DOCTYPE html><html lang="en"><meta charset="utf-8">',
        tag("title", f"Kemari qualification: {headline(result)}"),
        f"<style>{STYLE}</style>", *sections(result), "</html>\n"])
