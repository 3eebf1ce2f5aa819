# SPDX-License-Identifier: GPL-2.0-or-later
"""Counts the bytes and CPU time of long operations, beside the last release.

The guest is a boot sector. Its sparse qcow2 disk of 100 GiB has random data in
scattered ranges, and two hosts have replicas. The counts are the kernel's, for
the command with its children and for both QEMUs. Cached reads count, too.
"""

import os
import random
import re
import statistics
import time
from typing import NamedTuple

from bench.common import argument_parser
from kmrtest import build
from kmrtest.lab import backups, base, cluster, ledger, pair
from kmrtest.lab.backups import MIB
from kmrtest.wait import wait_for

DISK_MIB = 100 << 10
FIRST_MIB = 32  # The boot sector and the ledger come before the data.
RANGE_MIB = 4
TIMEOUT_S = 1800


class Usage(NamedTuple):
    read_mib: float
    written_mib: float
    cpu_s: float


def parse_usage(text: str) -> Usage:
    """Takes a process's files `io` and `stat`."""
    cached, direct, written = (
        int(re.findall(rf"(?m)^{key}: (\d+)", text)[0]) / MIB
        for key in ("rchar", "read_bytes", "write_bytes"))
    ticks = sum(map(int, text.rpartition(") ")[2].split()[11:15]))
    # rchar omits asynchronous reads, and read_bytes omits cached ones.
    return Usage(max(cached, direct), written,
                 ticks / os.sysconf("SC_CLK_TCK"))


class Run:
    """Prints a row of the table for each operation."""

    def __init__(self, version: str, data_mib: int, changed_mib: int) -> None:
        self.version, self.changed_mib = version, changed_mib
        self.random = random.Random(1)
        count = data_mib // RANGE_MIB
        self.ranges = range(FIRST_MIB, DISK_MIB, DISK_MIB // count)[:count]
        self.guest = guest = ledger.LedgerVM("vm0")
        guest.size = f"{DISK_MIB}M"
        guest.define()
        guest.create_image("node2")
        guest.install("node1")
        pattern = f"{base.DATA}/pattern"
        with open(pattern, "wb") as file:
            file.write(os.urandom(RANGE_MIB * MIB))
        base.run(["qemu-io", "-t", "none", guest.file("node1")],
                 timeout=TIMEOUT_S, text="".join(
                     f"write -q -s {pattern} {mib}M {RANGE_MIB}M\n"
                     for mib in self.ranges))
        guest.create()

    def roles(self) -> tuple[str, str]:
        return wait_for("protection", lambda: pair.roles(self.guest.name),
                        TIMEOUT_S, 0.5)

    def qemus(self) -> dict[tuple[str, int], Usage]:
        pids = [(node, pair.qemu_pid(node, self.guest.name))
                for node in self.roles()]
        return {(node, pid): parse_usage(pair.on(
            node, "cat", f"/proc/{pid}/io", f"/proc/{pid}/stat"))
            for node, pid in pids}

    def change(self) -> None:
        """Overwrites data, in pieces of 2 MiB."""
        for mib in self.random.sample(self.ranges, self.changed_mib // 2):
            backups.fill(self.guest, self.random.randrange(1, 256), mib, 2)

    def measure(self, name: str, command: str) -> float:
        """Runs a command on the primary's node, and returns its seconds."""
        node, before = self.roles()[0], self.qemus()
        began = time.monotonic()
        # A shell's counters include those of its children that have ended.
        done = cluster.in_node(
            node, "sh", "-ec", f"{command} >&2; cat /proc/$$/io /proc/$$/stat",
            timeout=TIMEOUT_S)
        seconds = time.monotonic() - began
        assert done.returncode == 0, done.stderr
        parts = [parse_usage(done.stdout)]
        for qemu, now in self.qemus().items():
            parts.append(Usage(*(new - old for new, old in zip(
                now, before.get(qemu, (0, 0, 0))))))
        usage = Usage(*map(sum, zip(*parts)))
        print(f"| {name} | {self.version} | {usage.read_mib:.0f} "
              f"| {usage.written_mib:.0f} | {usage.cpu_s:.1f} "
              f"| {seconds:.1f} |")
        return seconds

    def full_backups(self, rounds: int) -> list[float]:
        """Returns each one's time over that of the slower plain tool."""
        image, copy = self.guest.image(self.roles()[0]), f"{base.SHARED}/copy"
        ratios = []
        for _ in range(rounds):
            converted = self.measure(
                "`qemu-img convert`", "qemu-img convert -U -T none -t none "
                f"-O qcow2 {image} {copy}")
            summed = self.measure("`sha256sum`", f"sha256sum {copy}")
            base.run(["rm", "-rf", backups.outside(copy),
                      backups.outside(f"{base.SHARED}/vm0")])
            ratios.append(self.measure(
                "Full backup", f"kemarictl backup vm0 {base.SHARED}")
                / max(converted, summed))
        return ratios

    def later_operations(self) -> None:
        backup = f"kemarictl backup vm0 {base.SHARED}"
        self.measure("Verification", "kemarictl verify vm0 --bandwidth=100000")
        self.change()
        self.measure("The day's second backup", backup)
        self.change()
        self.measure("Restore and resync",
                     f"kemarictl restore vm0 {base.SHARED} --accept-data-loss")
        image, = backups.outside(base.SHARED).glob("vm0/*-inc/vda.qcow2")
        for node in self.roles():
            base.run(["qemu-img", "compare", "-U", image,
                      self.guest.file(node)], timeout=TIMEOUT_S)
        self.change()
        self.measure("Increment after a boot", backup)


def main() -> None:
    parser = argument_parser("operations", __doc__)
    add = parser.add_argument
    add("--mib", type=int, default=1000, help="data on the disk; default: 1000")
    add("--changed-mib", type=int, default=10,
        help="before each increment and restore; default: 10")
    add("--rounds", type=int, default=3, help="of full backups; default: 3")
    add("--only", choices=["build", "release"], help="leave out the other")
    arguments = parser.parse_args()
    if not (2 <= arguments.changed_mib <= arguments.mib // 2 <= DISK_MIB // 4
            and arguments.rounds > 0):
        parser.error("--mib must be at most 51200, --changed-mib from 2 to "
                     "half of that, and --rounds at least 1")
    versions = {}
    if arguments.only != "release":
        versions["this build"] = build.stage(), build.emulator()
    if arguments.only != "build":
        versions[build.RELEASE] = (build.release_stage(),
                                   build.release_emulator())
    notes = []
    cluster.check_free()
    print("| Operation | Version | MiB read | MiB written | CPU seconds "
          "| Seconds |", "|---" * 6 + "|", sep="\n")
    for version, (stage, emulator) in versions.items():
        os.environ.update(KEMARI_STAGE=str(stage), KEMARI_QEMU=str(emulator))
        try:
            cluster.up(cluster.Options(
                token_ms=ledger.LAB_OPTIONS["token_ms"],
                settings=ledger.LAB_OPTIONS["settings"]))
            ledger.assemble()
            run = Run(version, arguments.mib, arguments.changed_mib)
            ratios = run.full_backups(arguments.rounds)
            run.later_operations()
        finally:
            cluster.down()
        notes.append(
            f"{version}: a full backup takes {statistics.median(ratios):.2f} "
            "times as long as the slower tool "
            f"({min(ratios):.2f} to {max(ratios):.2f})")
    print("", *notes, sep="\n")


if __name__ == "__main__":
    main()
