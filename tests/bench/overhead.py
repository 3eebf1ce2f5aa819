# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures the overhead of protection.

One Debian guest runs the same workloads in each mode, in turn. The results are
overhead.md, overhead.json and two plots.
"""

import argparse
import contextlib
import json
import math
import os
import platform
import random
import subprocess
import sys
import tempfile
import time

from bench import common, modes, report
from bench.common import argument_parser
from bench.workloads import WORKLOADS
from kmrtest import build
from kmrtest.engine import latency, network
from kmrtest.lab import postgres
from kmrtest.qmp import QemuError
from kmrtest.wait import Timeout

FAILURES = QemuError, Timeout, OSError, subprocess.CalledProcessError


def pristine():
    return common.run(build.TOP / "qemu-patches/build", "--pristine")


# Each mode has a class, and a function that returns its emulator.
MODES = {"pristine": (modes.Unprotected, pristine),
         report.BASE: (modes.Unprotected, build.emulator),
         "shared": (modes.Shared, build.emulator),
         "replicated": (modes.Replicated, build.emulator),
         "compressed": (modes.Compressed, build.emulator),
         "spare": (modes.Spare, build.emulator),
         "release": (modes.Replicated, build.release_emulator),
         "replicated-tmpfs": (modes.ReplicatedTmpfs, build.emulator),
         "period": (modes.Period, build.emulator),
         "colo": (modes.Colo, pristine),
         "colo-fixed": (modes.Colo, build.emulator)}


def log(text):
    print(time.strftime("%H:%M:%S"), text, file=sys.stderr, flush=True)


def names(known):
    def parse(text):
        for name in set(text.split(",")) - set(known):
            raise argparse.ArgumentTypeError(
                f"no {name}; there are {', '.join(known)}")
        return text.split(",")
    return parse


def other(text):
    name, _, rest = text.partition("=")
    path, *settings = rest.split(",")
    if path and not os.access(path, os.X_OK):
        raise argparse.ArgumentTypeError(f"{path} is no program")
    return name, path, {key: json.loads(value) for key, value in
                        (setting.split("=") for setting in settings)}


def parse_arguments():
    parser = argument_parser("overhead", __doc__)
    add = parser.add_argument
    add("--output", default="overhead", metavar="DIR",
        help="default: ./overhead")
    add("--rounds", type=int, default=10, help="default: 10")
    add("--minutes", type=float, default=math.inf,
        help="begin no further round of the workloads after so long")
    add("--seconds", type=float, default=1, help="of one sample; default: 1")
    add("--modes", type=names(MODES), metavar="A,B",
        default=[name for name in MODES if name != "replicated-tmpfs"],
        help="of " + ", ".join(MODES) + "; default: all but replicated-tmpfs")
    add("--workloads", type=names(WORKLOADS), default=list(WORKLOADS),
        metavar="A,B", help="of " + ", ".join(WORKLOADS))
    add("--profile", choices=WORKLOADS, default="osync", metavar="WORKLOAD",
        help="what the guest does in the profile; default: osync")
    add("--gib", type=lambda text: [int(word) for word in text.split(",")],
        default=[1, 4, 8], metavar="A,B", help="the guest's memory; default: "
        "1,4,8. With all but the first only the freeze is measured")
    add("--vcpus", type=int, default=1, help="default: 1")
    add("--accel", default="tcg", help="QEMU's -accel; default: tcg")
    add("--other", type=other, action="append", default=[],
        metavar="NAME=[QEMU][,KEY=VALUE]...", help="one more mode, "
        "with another build, or with arguments of x-kemari-prepare")
    add("--like", choices=("shared", "replicated"), default="shared",
        help="the disks of each --other; default: shared")
    add("--link-mbit", type=int, help="the speed of the stream's link; "
        "default: that of the loopback device")
    add("--directory", metavar="DIR",
        help="for the disks, 12 GiB; default: /var/tmp")
    arguments = parser.parse_args()
    if arguments.rounds < 1 or arguments.seconds <= 0:
        parser.error("--rounds and --seconds must be more than 0")
    return arguments


def describe(arguments, emulator):
    with open("/proc/cpuinfo") as file:
        cpu = next(line for line in file if line.startswith("model name"))
    version = subprocess.check_output([emulator, "-version"], text=True)
    mbit = arguments.link_mbit
    return {"revision": os.environ.get("KEMARI_REVISION") or "unknown",
            "processor": f"{os.cpu_count()} x {cpu.split(':')[1].strip()}",
            "kernel": platform.release(),
            "load before": f"{os.getloadavg()[0]:.1f}",
            "QEMU": f"{version.split()[3]}, -accel {arguments.accel}",
            "guest": f"pc, {arguments.vcpus} vCPU, {arguments.gib[0]} GiB",
            "link": f"{mbit} Mbit/s" if mbit else "loopback",
            "profile": f"{WORKLOADS[arguments.profile].title}, "
                       f"{arguments.rounds} rounds"}


def sample(mode, workload, seconds):
    if workload.warm_up:
        workload.run(mode, seconds)
    before, began = mode.counts(), time.monotonic()
    used_s, sent = mode.cpu_s(), mode.link_bytes()
    figures = workload.run(mode, seconds)
    for side, new, old in zip(report.SIDES, mode.cpu_s(), used_s):
        figures[side] = (new - old) / (time.monotonic() - began) * 100
    if operations := figures.pop("operations", None):
        figures["op_bytes"] = (mode.link_bytes() - sent) / operations
        figures["op_us"] = (sum(mode.cpu_s()) - sum(used_s)) * 1e6 / operations
    if before:
        count, pages, size = (new - old
                              for new, old in zip(mode.counts(), before))
        figures["checkpoints_per_s"] = count / (time.monotonic() - began)
        if operations:
            figures["op_checkpoints"] = count / operations
        if pages:
            figures.update(pages=pages / count, bytes_per_page=size / pages)
    return figures


class Run:
    def __init__(self, arguments, directory, debian, emulators):
        self.arguments = arguments
        self.directory = directory
        self.debian = debian
        self.ours = str(build.emulator())
        self.emulators = emulators
        self.active = {}
        self.step = None
        self.end = time.monotonic() + arguments.minutes * 60
        self.result = {"machine": describe(arguments, self.ours), "modes": [],
                       "samples": {}, "profile": {}, "failed": {},
                       "unprotected_s": {}}

    def fail(self, name, *why):
        self.result["failed"][name] = "; ".join(why)
        log(f"{name} has failed: {self.result['failed'][name]}")

    @contextlib.contextmanager
    def watching(self, name):
        """A mode that fails is left out from then on."""
        try:
            yield self.active[name]
        except FAILURES as error:
            self.fail(name, f"{error} ({self.step})",
                      *self.active[name].last_errors())
            self.active.pop(name).end()

    def begin(self, name, mode):
        log(f"starting {name}")
        self.active[name] = mode
        self.step = "at its start"
        with self.watching(name):
            mode.begin()
            if mode.unprotected_s:
                self.result["unprotected_s"][name] = mode.unprotected_s

    def boot(self, gib):
        log(f"booting a guest of {gib} GiB")
        return modes.Saved(self.directory, self.debian, self.ours,
                           self.arguments.accel, self.arguments.vcpus, gib)

    def begin_all(self):
        saved = self.boot(self.arguments.gib[0])
        for name, emulator in self.emulators.items():
            self.begin(name, MODES[name][0](saved, emulator))
        for name, path, settings in self.arguments.other:
            mode = MODES[self.arguments.like][0](saved, path or self.ours)
            mode.settings = settings
            self.begin(name, mode)
        self.result["modes"] = list(self.active)

    def turns(self):
        """In a fixed order, a mode would always get the same caches."""
        return random.sample(list(self.active), len(self.active))

    def measure(self):
        """Round 0 only warms the caches and the emulator's translations."""
        for number in range(self.arguments.rounds + 1):
            log(f"round {number} of {self.arguments.rounds}")
            for workload in self.arguments.workloads:
                self.step = f"{WORKLOADS[workload].title}, round {number}"
                samples = self.result["samples"].setdefault(workload, {})
                for name in self.turns():
                    with self.watching(name) as mode, mode.running():
                        found = sample(mode, WORKLOADS[workload],
                                       self.arguments.seconds)
                        if number:
                            samples.setdefault(name, []).append(found)
            self.result["machine"]["samples"] = (
                f"{number} rounds of {self.arguments.seconds:g} s")
            self.write()  # An interrupted run keeps its finished rounds.
            if number and time.monotonic() > self.end:
                log("no time for more rounds")
                break

    def profile(self):
        """Runs separately, because the trace points slow the guest down."""
        for gib in self.arguments.gib[1:]:
            name = f"shared, {gib} GiB"
            try:
                self.begin(name, modes.Shared(self.boot(gib), self.ours))
            except FAILURES as error:
                self.fail(name, f"the guest does not boot: {error}")
        log("the profile")
        workload = WORKLOADS[self.arguments.profile]
        self.step = "in the profile"
        profiles = self.result["profile"] = {
            name: [] for name, mode in self.active.items() if mode.trace}
        for number in range(self.arguments.rounds + 1):
            for name in self.turns():
                if not self.active[name].trace:
                    continue
                with self.watching(name) as mode, mode.running():
                    found = mode.traced(
                        lambda: workload.run(mode, self.arguments.seconds))
                    if number:
                        profiles[name].append(report.profile(found))

    def write(self):
        page = report.Report(self.result)
        files = {"overhead.json": json.dumps(self.result) + "\n",
                 "overhead.md": page.text(), **page.plots()}
        for name, text in files.items():
            with open(os.path.join(self.arguments.output, name), "w") as file:
                file.write(text)
        return files


def main():
    arguments = parse_arguments()
    os.makedirs(arguments.output, exist_ok=True)
    emulators = {name: str(emulator()) for name, (_, emulator) in MODES.items()
                 if name in (report.BASE, *arguments.modes)}
    debian = str(postgres.guest())
    # COLO's QEMUs are stopped between their turns. In the caller's session they
    # would get SIGHUP when its shell ends.
    os.setsid()
    with tempfile.TemporaryDirectory(dir=arguments.directory) as directory, \
            network.namespace(), latency.preloaded():
        modes.make_network(arguments.link_mbit)
        run = Run(arguments, directory, debian, emulators)
        try:
            run.begin_all()
            run.measure()
            run.profile()
        except (QemuError, Timeout) as error:
            sys.exit(f"overhead: the guest does not boot: {error}")
        except subprocess.CalledProcessError as error:
            sys.exit(f"overhead: {error.cmd[0]} failed. If {directory} has no "
                     "room for 12 GiB, name another place with --directory")
        finally:
            for mode in run.active.values():
                mode.end()
    files = run.write()
    print(files["overhead.md"])
    log(f"written to {arguments.output}/: {', '.join(files)}")
    # QEMU's COLO is no part of Kemari, and it is known to fail.
    return any(not name.startswith("colo") for name in run.result["failed"])


if __name__ == "__main__":
    sys.exit(main())
