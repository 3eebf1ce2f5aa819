# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads the logs and the events of the nodes' kemarids."""

import re
from pathlib import Path

from kmrtest.lab import base, disks, pair, vm
from kmrtest.wait import wait_for

LOG = "/var/log/kemarid.out"


def log(node):
    """Returns the whole log. A namespace node need not be up for this."""
    if vm.is_vm(node):
        return pair.on(node, "cat", LOG)
    return Path(disks.host_path(node, LOG)).read_text(errors="replace")


class Logs:
    """Shows what each kemarid logs from now on."""

    def __init__(self):
        self._start = {node: len(log(node)) for node in base.nodes()}

    def of(self, node):
        return log(node)[self._start[node]:]

    def nodes_with(self, text):
        return [node for node in self._start if text in self.of(node)]

    def wait(self, node, text, timeout=60):
        wait_for(f"kemarid on {node} to log {text!r}",
                 lambda: text in self.of(node), timeout, 0.2)

    def decision_times_us(self, node):
        """Returns the time from each hardware record to its decision."""
        return [int(number) for number in re.findall(
            r"decided (\d+) us after the kernel's record", self.of(node))]


def wait_event(since_us, target, reason="", timeout=90):
    """Waits until vm0 enters `target`, and returns the first such event."""
    return wait_for(f"the event {target} {reason}",
                    lambda: pair.transitions(since_us, target, reason=reason),
                    timeout, 0.3)[0]


def wait_primary(node, timeout=60):
    wait_for(f"the guest to move to {node}", lambda: pair.primary() == node,
             timeout, 0.2)
