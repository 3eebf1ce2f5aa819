# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs programs of kvm-unit-tests unprotected, and then through takeovers.

Both runs must have the same exit status and summary.
See tests/engine/README.md.
"""

import argparse
import contextlib
import random
import re
import shlex
import subprocess
import sys
import tempfile
import time

from kmrtest import build
from kmrtest.engine.chain import Chain
from kmrtest.engine.qtest import Launcher
from kmrtest.qmp import QemuError
from kmrtest.wait import Timeout, wait_for

DEVICES = ("-device", "pc-testdev",
           "-device", "isa-debug-exit,iobase=0xf4,iosize=4")
ACCEPT_DEVICES = ("-global", "migration.x-kemari-test-devices=on")
EXIT_S = 5  # A monitor fails shortly before its QEMU has exited.
RUN_S = 0.05  # the longest time between a checkpoint and a kill


def _output(machines):
    """Joins the consoles. A takeover may repeat the latest output."""
    text = ""
    for machine in machines:
        more = machine.console_text()
        text += more[max(size for size in range(len(more) + 1)
                         if text.endswith(more[:size])):]
    return text


def run(qemu, arguments, takeovers, timeout):
    """Returns the exit status, the output, and the number of takeovers."""
    chain = Chain(qemu, "-S", "-no-reboot", *DEVICES, *ACCEPT_DEVICES,
                  *arguments)
    primaries = [chain.primary]

    def protect():
        # Most programs would end during the synchronization.
        chain.primary.command("stop")
        chain.protect(interval_ms=1)
        chain.primary.command("cont")
        chain.primary.wait_committed()

    try:
        chain.primary.command("cont")
        if takeovers:
            # The BIOS is not under test.
            wait_for("the first output", chain.primary.console_text, timeout,
                     0.001)
            protect()
        while len(primaries) <= takeovers:
            time.sleep(random.uniform(0, RUN_S))
            chain.kill()
            primaries.append(chain.standby)
            chain.take_over()
            protect()
    except QemuError as error:
        try:
            chain.primary.process.wait(EXIT_S)
        except subprocess.TimeoutExpired:
            raise error from None
    return (chain.primary.process.wait(timeout), _output(primaries),
            len(primaries) - 1)


def compare(test, options):
    """Prints both results of a test. Returns whether they are the same."""
    arguments = ["-accel", options.accel, "-cpu", "max", "-kernel",
                 *shlex.split(test)]
    results, outputs = [], []
    print(test)
    for takeovers in 0, options.takeovers:
        with tempfile.TemporaryDirectory() as directory, contextlib.closing(
                Launcher(build.emulator(), directory)) as qemu:
            try:
                status, output, done = run(qemu, arguments, takeovers,
                                           options.timeout)
            except (QemuError, Timeout, subprocess.TimeoutExpired) as error:
                print(f"  ERROR: {error}", qemu.summary(),
                      _output(qemu.machines), sep="\n")
                return False
            summary = re.findall(r"SUMMARY: .*\S", output)[-1:]
            print(f"  {done} takeovers: exit status {status}", *summary)
            if status < 0 or status % 2 == 0:
                print("  ERROR: it did not end by isa-debug-exit",
                      qemu.summary(), output, sep="\n")
                return False
        results.append((status, summary))
        outputs.append(output.splitlines())
    if results[0] != results[1]:
        print("  DIFFERENT:", *(line for line in outputs[1]
                                if line not in outputs[0]), sep="\n    ")
    elif not done:
        print("  UNTESTED: it ended before the first takeover")
    return results[0] == results[1] and done > 0


def main():
    parser = argparse.ArgumentParser(
        prog="python3 -m kmrtest.engine.kvm_unit_tests", description=__doc__)
    parser.add_argument("--accel", default="kvm")
    parser.add_argument("--takeovers", type=int, default=3,
                        help="at most so many in each test (default: 3)")
    parser.add_argument("--timeout", type=float, default=300, metavar="SECONDS")
    parser.add_argument("tests", nargs="+", metavar="'FILE [QEMU_OPTION...]'")
    options = parser.parse_args()
    return int(not all([compare(test, options) for test in options.tests]))


if __name__ == "__main__":
    sys.exit(main())
