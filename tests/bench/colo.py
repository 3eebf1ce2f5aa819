# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills one QEMU of a COLO pair under load, and checks the client's ledger.

Kemari then gets the same guest, load and fault. Each run boots a new guest.
The exit status is 1 if any run has failed.
"""

import random
import statistics
import sys
import tempfile
import time
from pathlib import Path

from bench.common import argument_parser
from kmrtest.engine import colo
from kmrtest.plugin.failures import copy_logs
from kmrtest.qmp import QemuError
from kmrtest.wait import Timeout, now_us

SIDES = "primary", "secondary"
REPLIES = 50  # So many replies show that the guest works.


def fail_over(pair, side, work_s):
    """Returns the figures of one run. Raises an error if anything is lost."""
    pair.protect()
    client = pair.testbed.start_client(default_tcp=True)
    client.wait_replies(REPLIES)
    before = client.replies()
    time.sleep(work_s)
    rate = (client.replies() - before) / work_s
    pair.assert_protected()
    # The fault must not be in phase with the monitor's reply.
    time.sleep(random.uniform(0, 0.1))
    fault_us = now_us()
    if side == "primary":
        pair.fail_over()
    else:
        pair.standby.kill()
        pair.release()
    client.wait_replies(REPLIES)
    report = client.verify()
    errors = pair.testbed.console_errors()
    assert not errors, errors[0]
    return {"requests verified": report["acknowledged"],
            "requests/s while protected": rate,
            "ms blackout": client.blackout_ms(fault_us)}


def run(design, side, number, arguments):
    """Prints and returns the figures of one run, or None if it has failed."""
    title = f"{number:2} {design}, {side} killed:"
    with tempfile.TemporaryDirectory() as directory, \
            colo.boot(design, directory) as pair:
        try:
            figures = fail_over(pair, side, arguments.seconds)
        except (AssertionError, QemuError, Timeout) as error:
            print(title, "FAILED:", error)
            for machine in pair.testbed.machines:
                print(machine.summary())
            if arguments.logs:
                copy_logs(directory, arguments.logs / f"{design}-{number}")
            return None
    print(title, "nothing lost;",
          ", ".join(f"{value:.0f} {unit}" for unit, value in figures.items()))
    return figures


def summarize(design, side, runs):
    good = list(filter(None, runs))
    print(f"\n{design}, {side} killed: {len(good)} of {len(runs)} passed")
    for unit in good[0] if good else ():
        values = [figures[unit] for figures in good]
        print(f"  {statistics.median(values):.0f} "
              f"({min(values):.0f} to {max(values):.0f}) {unit}")


def main():
    parser = argument_parser("colo", __doc__)
    add = parser.add_argument
    add("--runs", type=int, default=2, help="of each design; default: 2")
    add("--kill", choices=SIDES, help="default: each side in turn")
    add("--only", choices=colo.DESIGNS, help="default: both designs")
    add("--seconds", type=float, default=1,
        help="of load before the kill; default: 1")
    add("--logs", type=Path, metavar="DIR", help="keep those of failed runs")
    arguments = parser.parse_args()
    if arguments.runs < 1 or arguments.seconds <= 0:
        parser.error("--runs and --seconds must be more than 0")
    results = {}
    for index in range(arguments.runs):
        side = arguments.kill or SIDES[index % 2]
        for design in [arguments.only] if arguments.only else colo.DESIGNS:
            results.setdefault((design, side), []).append(
                run(design, side, index + 1, arguments))
    for key, runs in sorted(results.items()):
        summarize(*key, runs)
    return not all(map(all, results.values()))


if __name__ == "__main__":
    sys.exit(main())
