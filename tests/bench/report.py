# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes the overhead benchmark's tables and plots from its JSON."""

import html
import operator
import statistics

from bench.common import percentile, spread
from bench.workloads import WORKLOADS

BASE = "unprotected"
ENGINE = "shared"  # other engines and other guests are compared with this mode
COLORS = ("#777777", "#0072b2", "#009e73", "#e69f00", "#cc79a7", "#d55e00",
          "#56b4e9")
SIDES = ("primary_cpu", "standby_cpu")
STEPS = ("pause", "copy", "devices", "resume", "acknowledgement", "output held")
LIMITS = """
Both QEMUs share one machine and one disk; two hosts would not. The link has no
delay: add its round trip to each answer. The unprotected guest has no vhost,
because a protected one can't have it. A p99 is the median of the rounds' p99.
With fewer than six rounds, an interval is only their range.
"""


def number(value):
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def table(head, rows):
    if not rows:
        return "Not measured in this run.\n\n"
    first, *rest = ("| " + " | ".join(row) + " |\n" for row in (head, *rows))
    return first + "|---" * len(head) + "|\n" + "".join(rest) + "\n"


class Report:
    def __init__(self, result):
        self.result = result
        self.samples = result["samples"]
        self.modes = [mode for mode in result["modes"]
                      if any(mode in one for one in self.samples.values())]
        self.others = [mode for mode in self.modes if mode != BASE]

    def values(self, workload, mode, figure):
        return [sample[figure]
                for sample in self.samples[workload].get(mode, [])
                if figure in sample]

    def workloads(self, figure):
        return [workload for workload in self.samples
                if self.values(workload, BASE, figure)]

    def paired(self, workload, mode, figure, compare):
        """Compares each sample with the unprotected one of the same round."""
        both = [compare(*pair) for pair in zip(
            self.values(workload, mode, figure),
            self.values(workload, BASE, figure))]
        return spread(both) if both else None

    def ratio(self, workload, mode):
        return self.paired(workload, mode, "rate", lambda one, base: one / base)

    def added(self, workload, mode, figure):
        return self.paired(workload, mode, figure,
                           lambda one, base: (one - base) / 1000)

    def median(self, workload, mode, figure):
        values = self.values(workload, mode, figure)
        return number(statistics.median(values)) if values else ""

    @staticmethod
    def cell(found, show="{:.2f}".format):
        return "{} ({} to {})".format(*map(show, found)) if found else ""

    def rates(self):
        return table(["workload", BASE, *self.others], [
            [WORKLOADS[workload].title,
             f"{self.median(workload, BASE, 'rate')} "
             f"{WORKLOADS[workload].unit}",
             *(self.cell(self.ratio(workload, mode)) for mode in self.others)]
            for workload in self.workloads("rate")])

    def waits(self):
        return table(["workload", BASE, *self.others], [
            [f"{WORKLOADS[workload].title}, {figure}",
             f"{self.median(workload, BASE, figure)} us",
             *(self.cell(self.added(workload, mode, figure))
               for mode in self.others)]
            for workload in self.workloads("p50") for figure in ("p50", "p99")])

    def checkpoints(self):
        figures = "checkpoints_per_s", "pages", "bytes_per_page"
        modes = [mode for mode in self.modes if any(
            self.values(workload, mode, figures[0])
            for workload in self.samples)]
        return table(["workload", *modes], [
            [WORKLOADS[workload].title,
             *(" / ".join(filter(None, (self.median(workload, mode, figure)
                                        for figure in figures)))
               for mode in modes)] for workload in self.samples])

    def operations(self):
        return table(["workload", *self.modes], [
            [WORKLOADS[workload].title,
             *(" / ".join(self.median(workload, mode, figure) or "-" for figure
                          in ("op_bytes", "op_checkpoints", "op_us"))
               for mode in self.modes)]
            for workload in self.workloads("op_us")])

    def traffic(self, workloads):
        return table(["workload", *self.others], [
            [WORKLOADS[workload].title,
             *(self.median(workload, mode, "op_bytes") for mode in self.others)]
            for workload in workloads])

    def packets(self):
        return table(["mode", "bytes"], [
            [mode, share] for mode in self.modes if "out" in self.samples
            and (share := self.median("out", mode, "packet_share"))])

    def processors(self):
        return table(["workload", *self.modes], [
            [WORKLOADS[workload].title,
             *(" + ".join(filter(None, (self.median(workload, mode, side)
                                        for side in SIDES)))
               for mode in self.modes)] for workload in self.samples])

    def synchronizations(self):
        return table(["mode", "seconds"], [
            [mode, f"{seconds:.1f}"]
            for mode, seconds in self.result["unprotected_s"].items()])

    def freezes(self):
        def cell(rounds, step, percent):
            values = [one[step][percent] for one in rounds if step in one]
            return self.cell(values and spread(values), number)
        return table(["mode", "freeze p50", "p99", *STEPS], [
            [mode, cell(rounds, "freeze", "p50"), cell(rounds, "freeze", "p99"),
             *(cell(rounds, step, "p50") for step in STEPS)]
            for mode, rounds in self.result["profile"].items()])

    def beside_engine(self):
        def paired(rounds, step, compare):
            both = [compare(one[step]["p50"], engine[step]["p50"])
                    for one, engine in zip(rounds, profiles.get(ENGINE, []))
                    if step in one and step in engine]
            return spread(both) if both else None

        profiles = self.result["profile"]
        return table(["mode", "freeze, times", *STEPS], [
            [mode, self.cell(paired(rounds, "freeze", operator.truediv)),
             *(self.cell(paired(rounds, step, operator.sub), number)
               for step in STEPS)]
            for mode, rounds in profiles.items()
            if mode != ENGINE and ENGINE in profiles])

    def text(self):
        parts = [
            "# Benchmark report\n\n"
            "`tests/bench/run overhead` generates this page. "
            "`tests/bench/README.md`\ndescribes the modes.\n\n",
            "".join(f"- {name}: {value}\n"
                    for name, value in self.result["machine"].items()), LIMITS,
            "\n## Speed\n\nEach figure is relative to the unprotected guest in "
            "the same round: the median,\nwith its 95% confidence interval."
            "\n\n", self.rates(), "![speed](speed.svg)\n\n",
            "## Latency\n\nMilliseconds that each mode adds to a reply.\n\n",
            self.waits(), "![latency](waiting.svg)\n\n",
            "## Time without protection\n\nThe first synchronization copies "
            "all memory, and compares replicated disks.\n\n",
            self.synchronizations(),
            "## Checkpoints\n\nCheckpoints per second / pages per checkpoint / "
            "bytes sent per page.\n\n", self.checkpoints(),
            "## Cost of an operation\n\nBytes on the link / checkpoints / "
            "microseconds of CPU time in all QEMUs. For bulk\nTCP, an "
            "operation is 1,000 bytes.\n\n", self.operations(),
            "The checkpoints repeat this much of each byte of bulk TCP as held "
            "packets:\n\n", self.packets(),
            "## CPU usage\n\nPercent of a core: the primary + the standby."
            "\n\n", self.processors(),
            "## Where a checkpoint's time goes\n\nMicroseconds, from trace "
            "points.\n\n", self.freezes(),
            f"The next table compares each mode with `{ENGINE}` in the same "
            "round: the ratio of\nthe freezes, and the additional microseconds "
            "of each step.\n\n", self.beside_engine()]
        if self.result["failed"]:
            parts.append("## Modes that failed\n\n")
            parts += [f"- {mode}: {why}\n"
                      for mode, why in self.result["failed"].items()]
        return "".join(parts)

    def plots(self):
        return {
            "speed.svg": plot("speed over unprotected", self.others, {
                WORKLOADS[workload].title:
                [self.ratio(workload, mode) for mode in self.others]
                for workload in self.workloads("rate")}, 1.2),
            "waiting.svg": plot("milliseconds added", self.others, {
                f"{WORKLOADS[workload].title}, {figure}":
                [self.added(workload, mode, figure) for mode in self.others]
                for workload in self.workloads("p50")
                for figure in ("p50", "p99")}, 6)}


def profile(checkpoints):
    times = {}
    for one in checkpoints:
        for step, us in one.items():
            times.setdefault(step, []).append(us)
    return {step: {f"p{percent}": percentile(values, percent)
                   for percent in (50, 99)} for step, values in times.items()}


def plot(title, modes, rows, most):
    """Draws a bar for each median, and a line for its interval.

    A bar longer than `most` is truncated, and labeled with its value.
    """
    left, width, top, bar = 190, 480, 50, 7
    height = len(modes) * bar + 10
    bottom = top + len(rows) * height

    def x(value):
        return round(left + min(max(value, 0), most) / most * width, 1)

    def text(at, y, words, more=""):
        return f'<text x="{at}" y="{y}" {more}>{html.escape(words)}</text>'

    parts = ['<rect width="100%" height="100%" fill="white"/>',
             text(left + width / 2, bottom + 34, title, 'text-anchor="middle"')]
    for value in (most * step / 6 for step in range(7)):
        parts += [f'<path d="M{x(value)} {top - 5}V{bottom}" stroke="#ccc"/>',
                  text(x(value), bottom + 14, f"{value:.2g}",
                       'text-anchor="middle"')]
    for column, mode in enumerate(modes):
        fill = f'fill="{COLORS[column % len(COLORS)]}"'
        parts.append(text(left + column % 4 * 120, 16 + column // 4 * 16,
                          "\u25a0 " + mode, fill))
        for row, found in enumerate(cells[column] for cells in rows.values()):
            y = top + row * height + column * bar
            if found:
                parts.append(
                    f'<path d="M{left} {y}H{x(found[0])}v{bar - 1}H{left}z" '
                    f'{fill}/><path d="M{x(found[1])} {y + 3}H{x(found[2])}" '
                    'stroke="black"/>')
            if found and found[0] > most:
                parts.append(text(x(most) + 4, y + bar, number(found[0]),
                                  'font-size="8"'))
    parts += [text(left - 8, top + row * height + height / 2, name,
                   'text-anchor="end"') for row, name in enumerate(rows)]
    return ('<svg xmlns="http://www.w3.org/2000/svg" '
            f'width="{left + width + 40}" height="{bottom + 44}" '
            'font-family="sans-serif" font-size="12">\n' +
            "\n".join(parts) + "\n</svg>\n")
