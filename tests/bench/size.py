# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures whether the freeze time grows with the memory of a VM.

Each VM runs only its BIOS, so all of them dirty the same few pages.
"""

import contextlib
import sys
import tempfile
import time

from bench.common import argument_parser, guestless, protect
from kmrtest.engine.machine import Machine

COPY_S = 600


def start(stack, directory, accel, mib):
    """Starts a protected pair, and returns its primary."""
    pair = []
    for more in [], ["-incoming", "defer"]:
        pair.append(Machine(f"{mib}.{len(more)}", directory, [
            *guestless(accel, mib), "-machine", "memory-backend=ram", "-object",
            f"memory-backend-ram,id=ram,size={mib}M,reserve=off", *more]))
        stack.callback(pair[-1].kill)
    protect(directory, *pair, COPY_S, timeout_ms=60000)
    return pair[0]


def main():
    parser = argument_parser("size", __doc__)
    parser.add_argument("--accel", default="tcg", help="QEMU's; default: tcg")
    parser.add_argument("--mib", type=int, nargs="+", default=[1024, 8192],
                        help="default: 1024 8192")
    parser.add_argument("--seconds", type=int, default=20, help="default: 20")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="kemari-size-") as directory, \
            contextlib.ExitStack() as stack:
        primaries = [start(stack, directory, arguments.accel, mib)
                     for mib in arguments.mib]
        time.sleep(arguments.seconds)
        found = [primary.kemari() for primary in primaries]
    for mib, one in zip(arguments.mib, found):
        if one["state"] != "protected":
            sys.exit(f"size: the pair of {mib} MiB has ended")
        freeze_us = one["freeze-us"]["p50"]
        print(f"{mib} MiB: freeze p50 {freeze_us} us, "
              f"{freeze_us / found[0]['freeze-us']['p50']:.2f} of the first")


if __name__ == "__main__":
    main()
