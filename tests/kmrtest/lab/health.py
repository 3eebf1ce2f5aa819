# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads the health of nodes, and sends verdicts in place of kemari-mced."""

import json
import re

from kmrtest import build
from kmrtest.lab import cluster, pair
from kmrtest.wait import now_us, wait_for

SOURCES = {"mce:mce_record": "ok", "ras:mc_event": "not in this kernel"}


class McedStub:
    """Connects to a node's kemarid. The real kemari-mced must not run there."""

    def __init__(self, node):
        self.node = node
        self._id = 0
        self._child = cluster.spawn(node, build.directory() / "tests/mced/stub")

    def request(self, *words):
        """Returns kemarid's reply: "0 ", or "1 " and the reason."""
        print("hardware", *words, sep="\t", file=self._child.stdin, flush=True)
        return self._child.stdout.readline().rstrip("\n")

    def hello(self, health="green", sources=SOURCES, lost=0):
        summary = json.dumps({**sources, "lost": lost, "health": health})
        assert self.request("hello", f"sources={summary}") == "0 "

    def report(self, verdict, health, reason, scope="node"):
        """Sends a verdict, and returns the time of its record."""
        self._id += 1
        at_us = now_us()
        assert self.request("report", verdict, f"scope={scope}",
                            f"health={health}", f"record-us={at_us}",
                            f"id={self._id}", f"reason={reason}") == "0 "
        return at_us

    def close(self):
        self._child.stdin.close()
        self._child.wait(30)
        self._child.stdout.close()


def status(node, seen_by=None):
    """Returns the node's entry in `kemarictl health`, or {}."""
    answer = pair.kemarictl(seen_by or node, "health") or {"nodes": []}
    return next((entry for entry in answer["nodes"] if entry["node"] == node),
                {})


def wait_status(node, seen_by=None, timeout=60, **expected):
    """Waits until status() has the expected values, and returns it."""
    def matching():
        found = status(node, seen_by)
        return found if expected.items() <= found.items() else None

    return wait_for(f"{seen_by or node} to show {expected} for {node}",
                    matching, timeout, 0.2)


def attribute(node, name="#health-kemari"):
    """Returns a node attribute as another node's attrd has it, or ""."""
    done = cluster.in_node(pair.others(node)[0], "attrd_updater", "--query",
                           "--node", node, "--name", name)
    found = re.search(r'value="(.*)"', done.stdout)
    return found[1] if found else ""


def wait_attribute(node, value, name="#health-kemari"):
    wait_for(f"{name} of {node} to be {value!r}",
             lambda: attribute(node, name) == value, 30, 0.2)
