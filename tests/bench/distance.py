# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures what several checkpoints in flight gain on a long link."""

import multiprocessing
import random
import statistics
import sys
import tempfile
import time

from bench.common import argument_parser
from kmrtest.engine.network import Ping
from kmrtest.engine.pair import Pair
from kmrtest.engine.testbed import Testbed
from kmrtest.engine.vmconfig import VmConfig

ROUND_TRIPS_MS = 0, 2, 10
IN_FLIGHT = 1, 4
PINGS = 100
BUSY_MS = 2  # between two pings of the other client


def keep_busy():
    while True:
        with Ping():
            time.sleep(BUSY_MS / 1000)


def ping_ms():
    time.sleep(random.uniform(0, 0.01))
    began = time.monotonic()
    with Ping() as ping:
        if not ping.is_answered(10):
            sys.exit("distance: the guest does not answer")
    return (time.monotonic() - began) * 1000


def wait_ms(pair):
    """Returns the median time of a ping, with a new standby."""
    pair.protect()
    found = statistics.median(ping_ms() for _ in range(PINGS))
    pair.standby.kill()
    pair.release()
    return found


def measure(pair, runs):
    # A separate process has its own ICMP identifier.
    multiprocessing.Process(target=keep_busy, daemon=True).start()
    for round_trip_ms in ROUND_TRIPS_MS:
        waits = {count: [] for count in IN_FLIGHT}
        for _ in range(runs):
            for count, found in waits.items():
                pair.configure(round_trip_ms=round_trip_ms,
                               max_in_flight=count)
                found.append(wait_ms(pair))
        one, more = waits.values()
        ratios = [b / a for a, b in zip(one, more)]
        print(f"{round_trip_ms} ms more: {statistics.median(one):.1f} and "
              f"{statistics.median(more):.1f} ms; ratio "
              f"{statistics.median(ratios):.2f} "
              f"({min(ratios):.2f} to {max(ratios):.2f})", flush=True)


def main():
    parser = argument_parser("distance", __doc__)
    parser.add_argument("--runs", type=int, default=10)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, \
            Testbed(directory, VmConfig(board="q35")) as testbed:
        measure(Pair(testbed), arguments.runs)


if __name__ == "__main__":
    main()
