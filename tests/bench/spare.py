# SPDX-License-Identifier: GPL-2.0-or-later
"""Counts what a switch to the spare reads and sends, for two sizes of a VM.

A simulated guest has full memory and a full disk. It changes 1,000 scattered
pages and blocks while the spare follows, and 200 after the feed has ended.
"""

import contextlib
import tempfile
import time

from bench.common import argument_parser
from kmrtest import build
from kmrtest.engine.qtest import Launcher
from kmrtest.engine.replicated import MIB
from kmrtest.engine.spare import SpareVm

FAULTS = "lose_standby", "fail_over"


def measure(qemu, disk_mib, memory_mib):
    # Kept memory would add a copy for each killed QEMU.
    vm = SpareVm(qemu, disk_mib * MIB, memory_mib, arguments=[], timeout_s=900)
    for fault in FAULTS:
        vm.add_spare()
        vm.scatter(1000)
        vm.wait_rounds()
        vm.listen()  # This closes the feed, as kemarid does before a switch.
        vm.scatter(200)
        getattr(vm, fault)()
        began = time.monotonic()
        moved = vm.switch()
        print(f"{disk_mib} MiB of disk, {memory_mib} MiB of memory, {fault}: "
              f"{moved / MIB:.2f} MiB in {time.monotonic() - began:.2f} s")
        yield moved
    vm.assert_in_sync()


def main():
    parser = argument_parser("spare", __doc__)
    parser.add_argument("--disk-mib", type=int, default=8192,
                        help="of the larger VM; default: 8192")
    parser.add_argument("--mib", type=int, default=4096,
                        help="its memory; default: 4096")
    arguments = parser.parse_args()
    results = []
    for part in 8, 1:
        with tempfile.TemporaryDirectory() as work, \
                contextlib.closing(Launcher(build.emulator(), work)) as qemu:
            results.append(list(measure(qemu, arguments.disk_mib // part,
                                        arguments.mib // part)))
    for fault, small, large in zip(FAULTS, *results):
        print(f"{fault}: {large / small:.2f} of an eighth of the size")


if __name__ == "__main__":
    main()
