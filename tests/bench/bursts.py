# SPDX-License-Identifier: GPL-2.0-or-later
"""Protects a large, sparse guest, and dirties its memory in bursts.

The guest runs its BIOS. qtest writes each burst at once, as a fast device
would, so that no throttling can intervene.
"""

import contextlib
import sys
import tempfile
import time

from bench.common import argument_parser, protect
from kmrtest import build
from kmrtest.engine.machine import PAGE
from kmrtest.engine.qtest import (BIOS_TICKS, FIRMWARE, INCOMING, QTEST,
                                  Launcher, poll)
from kmrtest.engine.replicated import GIB, MIB

COPY_S = 1800
CHANNELS = 4  # kemarid's
BURSTS = 0.9, 1.25, 1.25  # of the staging buffer


def start(qemu, arguments, *more):
    size = f"{arguments.gib}G"
    return qemu.start(
        *FIRMWARE, "-accel", arguments.accel, "-M", "pc,memory-backend=ram",
        "-m", size, "-object",
        f"memory-backend-ram,id=ram,size={size},reserve=off", *more)


def measure_burst(primary, bus, address, size, byte):
    before = primary.kemari()
    bus("memset", address, size, byte)
    began = time.monotonic()
    # One checkpoint may have been in flight, and the standby applies the pages
    # of the next before it acknowledges the third.
    primary.wait_checkpoints(3)
    seconds = time.monotonic() - began
    after = primary.kemari()
    pauses, paused_us = (after["overload"]["pause-us"][key]
                         - before["overload"]["pause-us"][key]
                         for key in ("count", "sum"))
    print(f"burst of {size // MIB} MiB: on the standby after {seconds:.1f} s, "
          f"{(after['pages'] - before['pages']) * PAGE / size:.2f} times its "
          f"pages sent, {pauses} pauses of {paused_us / 1e6:.1f} s in all")


def measure(qemu, arguments):
    staging = arguments.staging_mib * MIB
    bus = qemu.bus()
    primary = start(qemu, arguments, *bus.arguments[len(QTEST):])
    standby = start(qemu, arguments, *INCOMING)
    poll("the BIOS to start", lambda: bus("readl", BIOS_TICKS))
    primary.command("migrate-set-parameters", max_bandwidth=0)
    began = time.monotonic()
    protect(qemu.directory, primary, standby, COPY_S, staging=staging,
            timeout_ms=arguments.timeout_ms, sync_channels=CHANNELS)
    print(f"{arguments.gib} GiB: protected after "
          f"{time.monotonic() - began:.0f} s")

    # All bursts end at the top of the memory, of which 3 GiB are below 4 GiB.
    end = (arguments.gib + 1) * GIB
    for byte, share in enumerate(BURSTS, 1):
        size = int(share * arguments.staging_mib) * MIB
        measure_burst(primary, bus, end - size, size, byte)
    ticks = bus("readl", BIOS_TICKS)
    poll("the guest to run", lambda: bus("readl", BIOS_TICKS) != ticks)

    info = primary.kemari()
    if info["state"] != "protected":
        sys.exit(f"bursts: the pair has ended: {info['reason']}")
    for address in range(end - size, end, MIB):
        if standby.memory(MIB, address).count(byte) != MIB:
            sys.exit(f"bursts: the standby differs at {address:#x}")
    print(f"still protected; longest pause "
          f"{info['overload']['pause-us']['max'] / 1000:.0f} ms, freeze p50 "
          f"{info['freeze-us']['p50']} us and at most "
          f"{info['freeze-us']['max']} us, largest message "
          f"{info['overload']['largest'] // MIB} MiB")
    print("most resident memory: primary {} MiB, standby {} MiB".format(
        *(each.memory_kib("VmHWM") >> 10 for each in (primary, standby))))


def main():
    parser = argument_parser("bursts", __doc__)
    parser.add_argument("--accel", default="tcg", help="QEMU's; default: tcg")
    parser.add_argument("--gib", type=int, default=128,
                        help="at least 4; default: 128")
    parser.add_argument("--staging-mib", type=int, default=1024,
                        help="default: 1024, as kemarid chooses for 128 GiB")
    parser.add_argument("--timeout-ms", type=int, default=1000,
                        help="the stream's; default: 1000, as kemarid's")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="kemari-bursts-") as directory, \
            contextlib.closing(Launcher(build.emulator(), directory)) as qemu:
        measure(qemu, arguments)


if __name__ == "__main__":
    main()
