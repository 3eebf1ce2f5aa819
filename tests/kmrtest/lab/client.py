# SPDX-License-Identifier: GPL-2.0-or-later
"""The client of a guest's test workload. See qualify/README.md."""

import contextlib
import itertools
import json
import os
import signal
import subprocess
import time

from kmrtest import build
from kmrtest.lab import base, net, timeline
from kmrtest.wait import now_us, wait_for

PORT = 7000


def mac(vm):
    return f"52:54:00:4b:6d:{int(vm.removeprefix('vm')):02x}"


class Client:
    """Runs outside the nodes, and keeps its files in the lab's records.

    `first_s` is the timeout for the first answers, which includes the guest's
    boot. `last_s` is the timeout for each answer of the final check.
    `exec_prefix` enters the guest's network, if that is not the lab's.
    """

    def __init__(self, vm="vm0", connections=4, interval_ms=40, host=None,
                 exec_prefix=None, first_s=180, last_s=30, stderr=None):
        self.vm = vm
        self.host = host or base.address("guest",
                                         50 + int(vm.removeprefix("vm")))
        self.exec_prefix = exec_prefix or net.namespace("client")
        self.first_s = first_s
        self.last_s = last_s
        self.stderr = stderr
        self.log = f"{base.RECORDS}/client-{vm}.log"
        self.ledger = f"{base.RECORDS}/client-{vm}.ledger"
        self.json = f"{base.RECORDS}/client-{vm}.json"
        self.arguments = ["--host", self.host, "--port", str(PORT),
                          "--connections", str(connections),
                          "--interval-ms", str(interval_ms)]
        if not base.settings().get("tuned_tcp"):
            self.arguments.append("--default-tcp")
        self.child = None

    def launch(self):
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self.log)
        self.child = subprocess.Popen(
            [*self.exec_prefix, build.directory() / "qualify/workload-client",
             *self.arguments, "--log", self.log, "--json", self.json,
             "--ledger", self.ledger,
             "--connect-ms", str(self.first_s * 1000),
             "--drain-ms", str(self.last_s * 1000)],
            stdin=subprocess.DEVNULL, stderr=self.stderr)
        base.remember(f"client-{self.vm}", self.child.pid)

    def start(self):
        """Launches the client, and waits for its first answers."""
        self.launch()
        wait_for(f"the first answers of {self.vm}",
                 lambda: self.answers() > 20, self.first_s)

    def check_alive(self):
        if self.child.poll() is not None:
            raise base.LabError(f"the client of {self.vm} has exited with "
                                f"status {self.child.returncode}")

    def answers(self):
        self.check_alive()
        return timeline.count_lines(self.log)

    def answers_since(self, at_us):
        """Counts answers that are too late to have been in flight at_us."""
        self.check_alive()
        return sum(reply_us > at_us + 500_000
                   for reply_us in timeline.reply_times(self.log))

    def wait_for_answers(self, since_us=None, timeout=90):
        """Waits until the guest has served requests after `since_us`."""
        since_us = since_us or now_us()
        wait_for(f"answers of {self.vm}",
                 lambda: self.answers_since(since_us) > 10, timeout, 0.2)

    def assert_served_for(self, seconds):
        for _ in range(0, seconds, 5):
            time.sleep(5)
            self.check_alive()
            size = os.path.getsize(self.log)
            wait_for("further answers",
                     lambda: os.path.getsize(self.log) > size, 30)

    def longest_gap_ms(self, since_us=0):
        """Returns the longest time between two answers."""
        return max(after - before for before, after
                   in itertools.pairwise(timeline.reply_times(self.log))
                   if after >= since_us) // 1000

    def request_stop(self):
        """Makes the client ask the guest for each acknowledged request."""
        self.child.send_signal(signal.SIGTERM)

    def verdict(self):
        """Waits for the client's exit, and returns its JSON report."""
        self.child.wait(9 * self.last_s)
        base.forget(f"client-{self.vm}")
        with open(self.json, encoding="utf-8") as file:
            return json.load(file)

    def stop(self):
        self.request_stop()
        return self.verdict()

    def verify(self):
        """Stops the client, and asserts that it has noticed no fault."""
        report = self.stop()
        counts = {name: value for name, value in report.items()
                  if isinstance(value, int) and value}
        assert report["good"], f"the client has noticed a fault: {counts}"
        return report
