# SPDX-License-Identifier: GPL-2.0-or-later
"""Replays a guest's writes and replies at native speed, through the engine.

The first run records the traces, which takes about five minutes. The exit
status is 1 if a replay has failed, or has left the standby different.
"""

import argparse
import functools
import json
import os
import sys
import tempfile
import time
from pathlib import Path

from bench.common import argument_parser
from bench.native import emulator, model, pairs, recording, report, traces
from kmrtest.build import RELEASE
from kmrtest.qmp import QemuError
from kmrtest.wait import Timeout

ENGINES = "this", RELEASE, "colo", "unprotected"
# kemarid's arguments of x-kemari-prepare, where they are not QEMU's defaults
SETTINGS = {"this": {"staging": 128 << 20}, RELEASE: {"staging": 128 << 20}}


def names_of(choices):
    def parse(text):
        if unknown := set(text.split(",")) - set(choices):
            raise argparse.ArgumentTypeError(
                f"{min(unknown)!r} is not one of {','.join(choices)}")
        return text.split(",")
    return parse


def in_range(low, high):
    def integer(text):
        if not low <= int(text) <= high:
            raise argparse.ArgumentTypeError(f"must be {low} to {high}")
        return int(text)
    return integer


def setting(text):
    name, value = text.split("=")
    return name.replace("-", "_"), json.loads(value)


def parse_arguments():
    parser = argument_parser("native", __doc__)
    add = parser.add_argument
    add("--traces", type=names_of(traces.NAMES), default=traces.NAMES,
        metavar="LIST", help=f"default: {','.join(traces.NAMES)}")
    add("--engines", type=names_of(ENGINES), default=ENGINES, metavar="LIST",
        help=f"default: {','.join(ENGINES)}")
    add("--build", type=Path, metavar="DIR",
        help="take this engine from DIR, in which ninja has built it; see "
        "qemu-patches/build --tree")
    add("--set", type=setting, action="append", default=[],
        metavar="NAME=JSON", help="an argument of its x-kemari-prepare")
    add("--runs", type=in_range(1, 100), default=1, help="default: 1")
    add("--vcpus", type=in_range(1, 64), default=2, help="default: 2")
    add("--busy-vcpus", type=in_range(1, 64),
        help="how many of them play the trace; default: all")
    add("--clients", type=in_range(1, 1000), help="default: as recorded")
    add("--fault-ns", type=in_range(0, 10**6), default=1200,
        help="the cost of a write fault; default: 1200")
    add("--instruction-ps", type=in_range(0, 10**5), default=500,
        help="the time of a guest's instruction; default: 500")
    add("--round-trip-us", type=in_range(0, 10**5), default=100,
        help="between the guest and its clients; default: 100")
    add("--record", action="store_true", help="record the traces again")
    add("--json", type=Path, metavar="FILE", help="write all counters to it")
    return parser.parse_args()


def has_workers(path):
    """--build may name an engine that captures in one thread."""
    return b"compare-cpu-us" in Path(path).read_bytes()


def contenders(name, trace, options, emulators):
    """Returns the engines for a trace, as functions that make a pair."""
    def make(kind, engine="this", **more):
        return functools.partial(kind, emulators[engine], options=options,
                                 **more)

    settings = {**SETTINGS["this"], **dict(options.set)}
    found = {}
    for engine in options.engines:
        if engine == "this":
            found[engine] = make(pairs.Kemari, settings=settings)
            if name == "large" and has_workers(emulators[engine]):
                found["1 worker"] = make(
                    pairs.Kemari, settings={**settings, "max_workers": 1})
        elif engine == RELEASE:
            found[engine] = make(pairs.Kemari, engine,
                                 settings=SETTINGS[engine])
        elif engine == "unprotected":
            found[engine] = make(pairs.Unprotected)
        elif trace.replies:  # Only a reply makes COLO take a checkpoint.
            found[engine] = make(pairs.Colo)
    return found


def measure(name, trace, engines, runs, filler):
    """Returns the counters of each engine's good runs. They take turns."""
    results = {engine: [] for engine in engines}
    for _ in range(runs):
        for engine, make in engines.items():
            began = time.monotonic()
            try:
                with tempfile.TemporaryDirectory() as work, \
                        pairs.started(make(directory=Path(work))) as pair:
                    results[engine].append(pair.measure(trace, filler))
                outcome = f"done in {time.monotonic() - began:.0f} s"
            except (QemuError, Timeout) as error:
                outcome = f"FAILED: {error}"
            print(f"{name}, {engine}: {outcome}", file=sys.stderr)
    return results


def main():
    options = parse_arguments()
    emulators = {"this": emulator.link(options.build) if options.build
                 else emulator.of_this_tree()}
    # COLO's overlays need qemu-img, which may also come from the PATH.
    os.environ.setdefault("KEMARI_QEMU", emulators["this"])
    if RELEASE in options.engines:
        emulators[RELEASE] = emulator.of_release(RELEASE)
    traces.record(options.traces, emulators["this"], options.record)
    results = {}
    with tempfile.TemporaryDirectory() as work:
        filler = traces.filler(Path(work, "filler"),
                               pairs.RAM_MIB - recording.GUEST_MIB)
        for name in dict.fromkeys(options.traces):
            trace = traces.get(name, Path(work))
            if engines := contenders(name, trace, options, emulators):
                results[name] = measure(name, trace, engines, options.runs,
                                        filler)
                print(f"\n{report.table(name, trace.unit, results[name])}\n")
                if trace.replies and name not in traces.SYNTHETIC:
                    print(*model.estimate(trace, results[name], options),
                          sep="\n")
    if options.json:
        options.json.write_text(json.dumps(results, indent=1) + "\n")
    return any(len(runs) < options.runs for engines in results.values()
               for runs in engines.values())


if __name__ == "__main__":
    sys.exit(main())
