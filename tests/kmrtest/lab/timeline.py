# SPDX-License-Identifier: GPL-2.0-or-later
"""Builds a failover's timeline from the lab's records.

All times are microseconds of CLOCK_MONOTONIC unless a name says otherwise.
"""

import itertools
import threading

from kmrtest.lab import base, disks, pair
from kmrtest.wait import now_us

WATCH_US = 10_000_000
RESENT_US = 20_000  # A reply so soon after the resume is from the checkpoint.


class VcpuSampler:
    """Samples how long a node's first vCPU has run, and waited for a core."""

    PERIOD_S = 0.01

    def __init__(self, node):
        thread = pair.qmp(node, "query-cpus-fast")[0]["thread-id"]
        self.path = disks.live_path(node, f"/proc/{thread}/schedstat")
        self.samples = []
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.sample)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()
        self.thread.join()

    def sample(self):
        while not self.stopped.wait(self.PERIOD_S):
            try:
                ran_ns, waited_ns, _ = map(int, self.path.read_text().split())
            except OSError:  # The kernel has no such statistics.
                return
            self.samples.append((now_us(), ran_ns / 1e6, waited_ns / 1e6))

    def between(self, since, until):
        """Returns both times in ms. There must be samples."""
        first, last = (min(self.samples, key=lambda each: abs(each[0] - time))
                       for time in (since, until))
        return last[1] - first[1], last[2] - first[2]


def count_lines(path):
    try:
        with open(path, "rb") as file:
            return sum(chunk.count(b"\n")
                       for chunk in iter(lambda: file.read(1 << 20), b""))
    except FileNotFoundError:
        return 0


def reply_times(path):
    with open(path, encoding="utf-8") as file:
        lines = file.read().split("\n")[:-1]  # the last is being written
    return [int(line.split()[0]) for line in lines if line]


def replies_around(path, at, end):
    """Returns the times of the client's replies, in ms since the fault.

    The list covers the fault `at`, the blackout's `end`, and a second on
    either side. docs/tools/plot-failover draws it.
    """
    return [round((time - at) / 1000, 1) for time in reply_times(path)
            if at - 1_000_000 <= time <= end + 1_000_000]


def gaps(path, since, until):
    """Lists (ms, end) of the gaps between replies that overlap this time."""
    return [((now - before) / 1000, now)
            for before, now in itertools.pairwise(reply_times(path))
            if now >= since and before <= until]


def blackout(path, at, resumed=None):
    """Returns the client's blackout in ms, and the time at which it ended.

    The blackout is the longest gap between two replies, over all connections,
    that spans the fault or begins within 10 s after it. If the time is known at
    which the guest has `resumed`, a gap counts only if it has begun by then.
    """
    found = gaps(path, at, resumed + RESENT_US if resumed else at + WATCH_US)
    if not found:
        raise base.LabError("no answer after the fault")
    return max(found)


def later_gap_ms(path, end):
    """Returns the longest gap in the 10 s after the `end` of a blackout."""
    return max(gaps(path, end + 1, end + WATCH_US), default=(0,))[0]


def resumed_us(events, at):
    for item in events:
        if item["mono_us"] >= at and item["from"] == "TAKING_OVER":
            return item["mono_us"]
    raise base.LabError("kemarid's events tell of no takeover")


def power_time(text, after=0):
    """Returns when the PDU last logged `text`, or None if not since `after`."""
    found = None
    with open(base.RECORDS + "/power.log", encoding="utf-8") as file:
        for line in file:
            time, _, what = line.strip().partition(" ")
            if what == text and int(time) >= after:
                found = int(time)
    return found


def of_fault(events, at, first, primary, with_fencing):
    """Returns the steps of a failover, each with its ms since the fault."""
    after = [item for item in events if item["mono_us"] >= at]
    steps = [(at, "fault", primary)]

    def add(name, item):
        if item:
            steps.append((item["mono_us"], name,
                          f"{item['node']}: {item['from']} -> {item['to']} "
                          f"({item['reason']})"))

    def find(match):
        return next((item for item in after if match(item)), None)

    add("noticed", find(lambda item: True))
    if with_fencing:
        time = power_time(f"{primary} reboot confirmed", at)
        if time is None:
            raise base.LabError(f"{primary} was not fenced")
        steps.append((time, "fenced", f"{primary} is certainly off"))
    decided = find(lambda item: item["to"] == "TAKING_OVER")
    resumed = find(lambda item: item["from"] == "TAKING_OVER" and
                   item["node"] != primary)
    if not decided or not resumed:
        raise base.LabError('kemarid\'s events tell of no takeover')
    add("decided", decided)
    add("resumed", resumed)
    steps.append((first, "first answer", "at the client"))
    return [{"step": name, "ms": round((time - at) / 1000, 1),
             "mono_us": time, "text": text}
            for time, name, text in sorted(steps, key=lambda item: item[0])]
