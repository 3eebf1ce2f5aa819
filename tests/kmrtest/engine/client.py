# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the client of the test workload. See qualify/README.md."""

import json
import struct
import subprocess

from kmrtest import build
from kmrtest.engine import nested
from kmrtest.engine.network import GUEST_IP, WORKLOAD_PORT
from kmrtest.wait import wait_for

TIMEOUT_S = 300 if nested.is_inside() else 60
WORKLOAD_HELLO, WORKLOAD_WRITE, WORKLOAD_VERIFY = 1, 2, 3
# All other fields of the client's report count errors.
MEASUREMENTS = ("requests", "acknowledged", "latency_us", "longest_gap_ms",
                "gaps", "good")


def workload_request(operation, sequence):
    """Returns a struct workload_request (see workload_protocol.h)."""
    client, connection, check = 1, 0, 1
    for value in client, connection, sequence:
        check = (check ^ value) * 0x9e3779b97f4a7c15 % 2**64
        check ^= check >> 29
    return struct.pack("<4sH2xQIIQI4x", b"WTK1", operation, client, connection,
                       operation == WORKLOAD_VERIFY, sequence, check >> 32 | 2)


class Client:
    """A client process. The names of its files begin with the path `prefix`."""

    def __init__(self, prefix, host=GUEST_IP, connections=8, interval_ms=5,
                 payload=0, default_tcp=False):
        self._program = build.directory() / "qualify/workload-client"
        self._log, self._report, self._stderr = map(
            prefix.with_suffix, (".log", ".json", ".stderr"))
        self._log.touch()
        arguments = [
            "--host", host, "--port", WORKLOAD_PORT, "--log", self._log,
            "--json", self._report, "--ledger", prefix.with_suffix(".ledger"),
            "--connections", connections, "--interval-ms", interval_ms,
            "--payload", payload, "--connect-ms", TIMEOUT_S * 1000,
            "--drain-ms", TIMEOUT_S * 1000 // 2,
            *["--default-tcp"] * default_tcp]
        with open(self._stderr, "w") as stderr:
            self.process = subprocess.Popen(
                [self._program, *map(str, arguments)],
                stdin=subprocess.DEVNULL, stdout=stderr, stderr=stderr)

    def close(self):
        self.process.kill()
        self.process.wait()

    def summary(self):
        return "\n  ".join([f"{self._log.stem}: {self.replies()} replies",
                            *self._stderr.read_text().splitlines()[:8]])

    def replies(self):
        return self._log.read_bytes().count(b"\n")

    def wait_replies(self, count):
        """Waits for `count` more replies."""
        def have_arrived():
            assert self.process.poll() is None, "the client has exited"
            return self.replies() >= wanted

        wanted = self.replies() + count
        wait_for(f"{count} replies from the guest", have_arrived, TIMEOUT_S,
                 0.05)

    def verify(self):
        """Ends the client, which then checks each acknowledged request.

        Asserts that it has found no error, and returns its report.
        """
        self.process.terminate()
        status = self.process.wait(3 * TIMEOUT_S)
        report = json.loads(self._report.read_text())
        errors = {name: value for name, value in report.items()
                  if value and name not in MEASUREMENTS}
        assert report["good"] and status == 0, f"the client found {errors}"
        return report

    def clock_offset_us(self, begin_us, end_us):
        """Returns the guest's CLOCK_MONOTONIC minus ours, or None.

        The estimate uses the fastest reply between the two times.
        """
        replies = map(str.split, self._log.read_text().splitlines())
        return max((int(guest_us) - int(our_us)
                    for our_us, _, _, guest_us in replies
                    if begin_us <= int(our_us) < end_us), default=None)

    def blackout_ms(self, at_us):
        """Returns the longest gap between replies after `at_us`, or None."""
        done = subprocess.run(
            [self._program, "blackout", "--log", self._log, "--at", str(at_us)],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
        return float(done.stdout.split()[0]) if done.returncode == 0 else None
