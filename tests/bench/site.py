# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures many small VMs on three nodes, while nodes fail and are updated.

Fails if a guest boots again or loses a write, if a node is in too many pairs,
or if a node's return moves a guest.
"""

import contextlib
import time

from bench.common import argument_parser
from kmrtest.lab import cluster, pair, site
from kmrtest.lab.ledger import NODES
from kmrtest.wait import now_us

IDLE_S = 20
# The heartbeats keep their defaults, because they decide the takeover's time.
SETTINGS = ("[timeouts]\nstream_ms = 10000\n"
            "[replication]\ncheckpoint_interval_ms = 2000\n")


@contextlib.contextmanager
def timed(what):
    began = time.monotonic()
    yield
    print(f"{what}: {time.monotonic() - began:.0f} s")


def check_pairs(vms):
    pairs = site.pairs_on(vms.wait_protected())
    print("pairs:", dict(pairs))
    assert max(pairs.values()) <= len(vms.guests) * 2 // 3 + 1


def lose_node(vms):
    """Returns the milliseconds until the last takeover was ordered."""
    with timed("a node vanishes, until all VMs are protected"):
        takeovers_ms = vms.vanish("node1")
        print("takeovers in ms:", takeovers_ms)
    with timed("it returns"):
        moves = vms.bring_back("node1")
        assert not moves, moves
    return takeovers_ms[-1]


def add(vms, count):
    with timed(f"protecting {count} more"):
        vms.add(count)
        vms.wait_protected()
        vms.settle()


def benchmark(count):
    print("kemarid without a VM:", site.kemarid_usage(IDLE_S))
    vms = site.Site()
    add(vms, 1)
    alone_ms = lose_node(vms)
    add(vms, count - 1)
    check_pairs(vms)
    print(f"kemarid with {count} idle VMs:", site.kemarid_usage(IDLE_S))
    with timed("a write in each guest"):
        vms.write()
    since_us = now_us()
    print(f"last takeover: {lose_node(vms) / alone_ms:.1f} times one alone")
    vms.assert_intact(since_us, "node2")
    for node in reversed(NODES):
        with timed(f"updating {node}"):
            vms.update(node)
    since_us = now_us()
    with timed("rebalancing"):
        pair.on("node1", "kemarictl", "rebalance")
        vms.settle()
    check_pairs(vms)
    vms.write()
    vms.assert_intact(since_us)
    print("no guest has booted again or lost a write")


def main():
    parser = argument_parser("site", __doc__)
    parser.add_argument("--vms", type=int, default=30, help="default: 30")
    count = parser.parse_args().vms
    if count < 2:
        parser.error("--vms must be at least 2")
    cluster.check_free()
    try:
        cluster.up(cluster.Options(token_ms=5000, settings=SETTINGS))
        benchmark(count)
    finally:
        cluster.down()


if __name__ == "__main__":
    main()
