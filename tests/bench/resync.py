# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures the first copy of a disk: full, sparse, and cut at half."""

import contextlib
import os
import tempfile
import time

from bench.common import argument_parser
from bench.disks import INTERVAL_MS, EncryptedVm
from kmrtest import build
from kmrtest.engine.qtest import TIMEOUT_S, Launcher
from kmrtest.engine.replicated import MIB, TIB, two_nodes
from kmrtest.wait import wait_for

SPARSE = 2 * TIB


def copy(qemu, size, data_mib, extent_mib, cut):
    """Returns the seconds, the bytes read, and the last attempt's messages."""
    a, b = two_nodes(qemu, size)
    extent, count = os.urandom(extent_mib * MIB), data_mib // extent_mib
    with open(a.path, "r+b", buffering=0) as file:
        for number in range(count):
            os.pwrite(file.fileno(), extent, size // count * number)
        os.fsync(file.fileno())
    for node in a, b:
        node.protocol += ",cache.direct=on"
    vm = EncryptedVm(a)
    a.machine.command("migrate-set-parameters", max_bandwidth=0)
    before = a.bytes_read()
    vm.start_sync(b, interval_ms=INTERVAL_MS)
    began = time.monotonic()
    if cut:
        wait_for("half of the copy", lambda: a.disk()["done"] >= size // 2,
                 TIMEOUT_S, 0.02)
        vm.lose_standby()
        vm.start_sync(b, interval_ms=INTERVAL_MS)
    vm.confirm()
    seconds, info = time.monotonic() - began, a.machine.kemari()
    vm.assert_in_sync()
    return (seconds, a.bytes_read() - before,
            info["checkpoint"] - info["checkpoints"])


def main():
    parser = argument_parser("resync", __doc__)
    parser.add_argument("--mib", type=int, default=4096,
                        help="the data on each disk; default: 4096")
    parser.add_argument("--extent-mib", type=int, default=4,
                        help="the data between two holes; default: 4")
    parser.add_argument("--directory", help="for the images")
    arguments = parser.parse_args()
    data, full_s = arguments.mib * MIB, None
    for title, size, cut in (("full", data, False),
                             ("sparse 2 TiB", SPARSE, False),
                             ("cut at half", data, True)):
        with tempfile.TemporaryDirectory(dir=arguments.directory) as path, \
                contextlib.closing(Launcher(build.emulator(), path)) as qemu:
            seconds, read, messages = copy(qemu, size, arguments.mib,
                                           arguments.extent_mib, cut)
        full_s = full_s or seconds
        print(f"{title}: unprotected for {seconds:.1f} s "
              f"({seconds / full_s:.2f} of full), read {read / data:.1%} of "
              f"the data, {messages} round trips", flush=True)


if __name__ == "__main__":
    main()
