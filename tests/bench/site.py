# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures many small VMs on three nodes, while nodes fail and are updated.

Fails if a guest boots again or loses a write.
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


def print_pairs(vms):
    print("pairs:", dict(site.pairs_on(vms.wait_protected())))


def lose_node(vms):
    with timed("a node vanishes, until all VMs are protected"):
        print("takeovers in ms:", vms.vanish("node1"))
    with timed("it returns"):
        print("moves:", len(vms.bring_back("node1")))


def add(vms, count):
    with timed(f"protecting {count} more"):
        vms.add(count)
        vms.wait_protected()
        vms.settle()


def benchmark(count):
    print("kemarid without a VM:", site.kemarid_usage(IDLE_S))
    vms = site.Site()
    add(vms, 1)
    lose_node(vms)
    add(vms, count - 1)
    print_pairs(vms)
    print(f"kemarid with {count} idle VMs:", site.kemarid_usage(IDLE_S))
    with timed("a write in each guest"):
        vms.write()
    since_us = now_us()
    lose_node(vms)
    vms.assert_intact(since_us, "node2")
    for node in reversed(NODES):
        with timed(f"updating {node}"):
            vms.update(node)
    since_us = now_us()
    with timed("rebalancing"):
        pair.on("node1", "kemarictl", "rebalance")
        vms.settle()
    print_pairs(vms)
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
        cluster.up(cluster.Options(token_ms=5000, token_rotations=2,
                                   settings=SETTINGS))
        benchmark(count)
    finally:
        cluster.down()


if __name__ == "__main__":
    main()
