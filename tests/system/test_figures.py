# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures the manual's figures. A benchmark fails if a client loses data.

No time is judged. kmrtest.plugin.report copies the tables into the manual.
"""

import json
import statistics
import subprocess

import pytest

from bench.report import Report, table
from kmrtest import build

pytestmark = pytest.mark.timeout(1800)

FAULTS = {
    "vanish": "The primary's host and its fence device lose power",
    "node-kill": "The primary's host loses power and is fenced",
    "qemu-kill": "The primary's QEMU is killed",
    "qemu-hangs": "The primary's QEMU hangs",
    "standby-vanish": "The standby's host loses power",
    "standby-kill": "The standby's QEMU is killed",
    "handover": "Handover",
}
FAULTS_BY_DISKS = {
    "replicated": "vanish qemu-kill standby-vanish handover",
    "reserved": "vanish",
    "shared": "node-kill qemu-kill qemu-hangs standby-kill handover",
}
EVENTS = {
    "cut": "The replication link is cut for 2 s",
    "kill-standby": "The standby's QEMU is killed",
    "handover": "Handover",
    "pause-primary": "The primary's host pauses for 1.5 s",
    "pause-standby": "The standby's host pauses for 1.5 s",
    "kill-primary": "The primary's QEMU is killed; all pages are compared",
    "full copy": "A full copy, without kept memory",
}
WORKLOADS = ("cpu,remote8,osync,fsync,in,out,dirty16,dirty64,dirty128,echo,"
             "web,beside")
# The link is sized by these.
TRAFFIC = "remote8", "osync", "fsync", "in", "out", "echo"


def benchmark(*arguments):
    subprocess.run([build.TESTS / "bench/run", *arguments], check=True)


@pytest.mark.parametrize("disks", FAULTS_BY_DISKS)
def test_blackout(disks, runs, tmp_path, record_property):
    output = tmp_path / "blackout.json"
    benchmark("blackout", "--default-tcp", f"--disks={disks}",
              f"--runs={runs or 5}", f"--json={output}",
              *(f"--kind={kind}" for kind in FAULTS_BY_DISKS[disks].split()))
    cells = "{p50:,.0f} ms", "{max:,.0f} ms", "{count}"
    record_property("tables", {f"blackout-{disks}": table(
        ["Event", "Median", "Longest", "Runs"],
        [[FAULTS[each["kind"]],
          *(cell.format(**each["blackout_ms"]) for cell in cells)]
         for each in json.loads(output.read_text())["kinds"]])})


def test_reprotection(tmp_path, record_property):
    output = tmp_path / "reprotection.json"
    benchmark("reprotection", f"--json={output}")
    samples = json.loads(output.read_text())

    def median(event, figure):
        return statistics.median(each[figure] for each in samples[event])

    record_property("tables", {"reprotection": table(
        ["Event", "Time", "Memory sent"],
        [[title, f"{median(event, 'seconds'):.1f} s",
          f"{median(event, 'sent'):.2%}"]
         for event, title in EVENTS.items()])})


def test_overhead(tmp_path, record_property):
    benchmark("overhead", "--modes=shared,replicated", "--gib=1",
              f"--workloads={WORKLOADS}", "--rounds=6", "--seconds=0.4",
              f"--output={tmp_path}")
    report = Report(json.loads((tmp_path / "overhead.json").read_text()))
    record_property("tables", {"throughput": report.rates(),
                               "latency": report.waits(),
                               "traffic": report.traffic(TRAFFIC),
                               "freeze": report.freezes()})
