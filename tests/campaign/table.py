# SPDX-License-Identifier: GPL-2.0-or-later
"""What a campaign's results come to."""

COUNTS = ("lost", "duplicated", "resets", "double_runs",
          "unexplained_failed_actions", "stuck", "not_good")
ORDINARY = "vm2"  # its client has default TCP timers; the others are tuned


def spread(values):
    values = sorted(values)
    if not values:
        return {"count": 0}
    return {"count": len(values),
            "median": round(values[len(values) // 2], 1),
            "p95": round(values[min(len(values) - 1,
                                    len(values) * 95 // 100)], 1),
            "max": round(values[-1], 1)}


def kind_of(result):
    return result["kinds"][0] if len(result["kinds"]) == 1 else \
        "two, overlapping"


def blackouts(results, ordinary):
    """By kind, of the ordinary client or of the tuned ones."""
    found, others = {kind_of(result): [] for result in results}, []
    for result in results:
        for vm, ms in result["blackout_ms"].items():
            if (vm == ORDINARY) == ordinary:
                (found[kind_of(result)] if vm in result["concerned"]
                 else others).append(ms)
    return {kind: spread(values) for kind, values in sorted(found.items())} | {
        "all": spread(sum(found.values(), [])),
        "VMs that were not concerned": spread(others)}


def cell(figures, *names):
    if not figures.get("count"):
        return ""
    return " / ".join(str(figures[name]) for name in names) + \
        f" ({figures['count']})"


def summary(state):
    """Adds the figures to the state that is the --json file."""
    protected, longest = {}, []
    for result in state["results"]:
        longest += [{"ms": result["blackout_ms"][vm], "vm": vm,
                     "fault": result["number"], "what": result["text"]}
                    for vm in result["concerned"]]
        protected.setdefault(kind_of(result), []).append(
            max(result["protected_s"].values()))
    state["blackout_ms"] = blackouts(state["results"], False)
    state["ordinary_blackout_ms"] = blackouts(state["results"], True)
    state["protected_s"] = {kind: spread(values)
                            for kind, values in sorted(protected.items())}
    state["longest"] = sorted(longest, key=lambda item: -item["ms"])[:10]
    state["done"] = len(state["results"])
    return state


def table(state):
    """Markdown."""
    lines = [
        f"{state['done']} faults of {state['faults']}, seed {state['seed']}, "
        f"revision {state.get('revision', 'unknown')}; "
        f"{sum(len(each['kinds']) > 1 for each in state['results'])} of them "
        "double, the second one at once or within the recovery of the first.",
        "", "| | |", "|---|---|"]
    lines += [f"| {name.replace('_', ' ')} | {state[name]} |"
              for name in COUNTS]
    lines += [f"| requests acknowledged | {state['acknowledged']} |",
              f"| outputs judged | {state['outputs']} |", "",
              "| kind | tuned clients wait, ms: median / p95 / max (count) | "
              f"the ordinary client of {ORDINARY} | "
              "protected again, s: median / max |",
              "|---|---|---|---|"]
    for kind in state["blackout_ms"]:
        waits = [cell(state[whose][kind], "median", "p95", "max")
                 for whose in ("blackout_ms", "ordinary_blackout_ms")]
        again = cell(state["protected_s"].get(kind, {}), "median", "max")
        lines.append(f"| {kind} | {' | '.join(waits)} | {again} |")
    lines += ["", "The longest:", "", "| ms | VM | fault | what |",
              "|---|---|---|---|"]
    lines += [f"| {item['ms']} | {item['vm']} | {item['fault']} | "
              f"{item['what']} |" for item in state["longest"]]
    if state["anomalies"]:
        lines += ["", "What went wrong:", ""]
        lines += [f"- fault {item['number']}: {item['text']}: "
                  f"{item['problem'].splitlines()[0]}"
                  for item in state["anomalies"]]
    return "\n".join(lines) + "\n"
