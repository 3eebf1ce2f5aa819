# SPDX-License-Identifier: GPL-2.0-or-later
"""Counts the held writes and the stream's CPU time, beside the last release.

A simulated guest has a replicated disk, with a bitmap file and TLS.
"""

import contextlib
import random
import statistics
import tempfile
import time

from bench.common import argument_parser, use_tls
from kmrtest import build
from kmrtest.engine.qtest import Launcher
from kmrtest.engine.random_writer import BATCH, RandomWriter
from kmrtest.engine.replicated import (BLOCK, GIB, IN, MIB, OUT, TIB,
                                       BitmapNode, Vm, fill)

DATA_MIB = 193  # No buffer gets the same data twice in a row.
HOLD = "blk_output_commit_hold"  # a trace event


def protect(qemu, size):
    a, b = (BitmapNode(qemu, name, size) for name in "ab")
    a.memory_mib = b.memory_mib = 1024
    a.arguments = b.arguments = ["-name", "stream,debug-threads=on"]
    if size == DATA_MIB * MIB:
        fill(a, 0, size)
    vm = Vm(a)
    vm.prepare(b, interval_ms=100)
    use_tls(qemu.path(""), a.machine, b.machine)
    b.machine.command("migrate-incoming", uri="tcp:127.0.0.1:0")
    port = b.machine.command("query-migrate")["socket-address"][0]["port"]
    a.machine.command("migrate-set-parameters", max_bandwidth=1 << 40)
    a.machine.command("migrate", uri=f"tcp:127.0.0.1:{port}")
    vm.confirm()
    return vm


def held(offsets):
    """A write that waits for several checkpoints counts once."""
    def measure(qemu):
        vm = protect(qemu, 64 * GIB)
        holds = set()
        for offset in offsets:
            vm.complete((OUT, offset, BLOCK))
            holds.add(vm.primary.machine.kemari()["hold-us"]["count"])
        return {"": len(holds - {0})}
    return measure


def paced(per_s, seconds=45):
    """Writes at random on 2 TiB, through four passes that clear idle regions.

    The count begins with an empty bitmap, and has every wait of each write.
    The standby's bitmap is what a resync compares if the primary fails.
    """
    def measure(qemu):
        vm = protect(qemu, 2 * TIB)
        primary = vm.primary.machine
        primary.command("trace-event-set-state", name=HOLD, enable=True)
        writer = RandomWriter(vm, 2 * TIB)
        count, began = 0, time.monotonic()
        while (elapsed_s := time.monotonic() - began) < seconds:
            time.sleep(max(count / per_s - elapsed_s, 0))
            writer.write(BATCH)
            count += BATCH
        return {", waits per 100 writes":
                100 * primary.stderr_text().count(HOLD) / count,
                ", writes per second": count / seconds,
                ", GiB in the standby's bitmap":
                vm.standby.disk()["dirty"] / GIB}
    return measure


def cpu_s_per_gib(burst_mib):
    """The guest reads random data. Each burst becomes one checkpoint."""
    def measure(qemu):
        def read(first_mib, end_mib):
            for at in range(first_mib, end_mib, burst_mib):
                vm.complete(*((IN, mib % DATA_MIB * MIB, MIB)
                              for mib in range(at, at + burst_mib)))
                vm.primary.machine.wait_checkpoints(1)
            vm.wait_committed()
            return (vm.primary.machine.kemari()["bytes"],
                    sum(node.machine.thread_cpu_s("mig/")
                        for node in (vm.primary, vm.standby)))

        vm = protect(qemu, DATA_MIB * MIB)
        before, after = read(0, 96), read(96, 480)
        return {"": (after[1] - before[1]) / (after[0] - before[0]) * GIB}
    return measure


FIGURES = {
    "held writes of 2,000 at random on 64 GiB":
    held(random.Random(0).sample(range(0, 64 * GIB, BLOCK), 2000)),
    "held writes of 400, 1 MiB apart": held(range(0, 400 * MIB, MIB)),
    "5,000 random writes per second on 2 TiB": paced(5000),
    "100 random writes per second on 2 TiB": paced(100),
    "CPU seconds per GiB, in bursts of 8 MiB": cpu_s_per_gib(8),
    "CPU seconds per GiB, in bursts of 96 MiB": cpu_s_per_gib(96)}


def main():
    parser = argument_parser("stream", __doc__)
    parser.add_argument("--runs", type=int, default=3, help="default: 3")
    parser.add_argument("--only", default="", metavar="TEXT",
                        help="the figures whose titles have this text")
    arguments = parser.parse_args()
    emulators = build.emulator(), build.release_emulator()
    for title in filter(lambda title: arguments.only in title, FIGURES):
        samples = [], []
        for _ in range(arguments.runs):
            for emulator, values in zip(emulators, samples):
                # A slow disk would fill the journal, which also holds writes.
                with tempfile.TemporaryDirectory(dir="/dev/shm") as work, \
                        contextlib.closing(Launcher(emulator, work)) as qemu:
                    values.append(FIGURES[title](qemu))
        for name in samples[0][0]:
            new, old = (statistics.median(run[name] for run in runs)
                        for runs in samples)
            print(f"{title}{name}: {new:.4g}; {build.RELEASE}: {old:.4g}; "
                  f"ratio {new / old:.2f}")


if __name__ == "__main__":
    main()
