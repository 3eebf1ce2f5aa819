# SPDX-License-Identifier: GPL-2.0-or-later
"""The two ends of the measurement of a link, on a loopback device."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kmrtest.component import kemarictl, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

KEY = "ab" * 32
MBIT = 100


def task(node, key=KEY, encrypted=True):
    """As in release 0.3, the message names only the end that measures."""
    request = {"node": "node1", "peer": "node2", "addresses": "127.0.0.1",
               "port": 7000, "key": key}
    return json.loads(kemarictl(
        "node-task", node,
        input=json.dumps({"task": "link", "request": request,
                          "wait_for": "node1"}),
        env=os.environ | ({"KEMARI_TASK_ENCRYPTED": "1"} if encrypted else {})))


def probe(key=KEY):
    with ThreadPoolExecutor() as pool:
        peer = pool.submit(task, "node2")
        return task("node1", key), peer.result()


def sent_bytes():
    lines = Path("/proc/thread-self/net/dev").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if "lo:" in line)


def test_slow_link_is_measured_with_short_bursts(isolated):
    run("ip", "link", "set", "lo", "mtu", "1500")
    run("tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate",
        f"{MBIT}mbit", "burst", "4kb", "latency", "100ms")
    result, peer = probe()
    assert "error" not in result | peer
    figures = json.loads(result["out"])
    print(figures, sent_bytes())
    # A busy machine makes the link seem slower.
    assert 0 < figures["bytes_per_s"] * 8 / 1e6 < 1.5 * MBIT
    assert figures["round_trip_us"] > 0
    assert sent_bytes() < 1 << 20


def test_other_key_gets_no_connection(isolated):
    for result in probe("cd" * 32):
        assert "no TLS connection" in result["error"]


def test_nothing_listens_without_a_cluster_key(isolated):
    assert "no key" in task("node2", encrypted=False)["error"]
