# SPDX-License-Identifier: GPL-2.0-or-later
"""`kemarictl estimate` watches a guest in Debian's QEMU that serves a client.

Its accuracy is the subject of tests/bench/estimate.py.
"""

import pytest

from kmrtest.lab import cluster, net, pair, plain
from kmrtest.lab.client import Client
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

ESTIMATE = "estimate vm0 --for 1s"
DELAY_MS = 100


def estimate():
    return pair.kemarictl("node1", *ESTIMATE.split())


def domain():
    """This includes libvirt's taints, and any capture of the guest's NIC."""
    return pair.shell("node1", """
        virsh dumpxml vm0; virsh dumpxml vm0 --inactive
        virsh dominfo vm0 | grep -v 'CPU time'; cat /run/libvirt/qemu/vm0.pid
        awk -v tap=$(cat /sys/class/net/vnet*/ifindex) '$5 == tap' \
            /proc/net/packet""")


def check_refusals():
    assert_kemarictl("node2", ESTIMATE, 1, "run this command on its node")
    for duration in "0s", "10", "25h", "-1s", "1.5m", "":
        assert_kemarictl("node1", f"estimate vm0 --for={duration}", 2)
    pair.on("node1", "virsh", "suspend", "vm0")
    assert_kemarictl("node1", ESTIMATE, 1, "vm0 is not running")
    pair.on("node1", "virsh", "resume", "vm0")


def check_links():
    net.degrade("node3", "repl", [f"delay={DELAY_MS}"])
    far = estimate()
    trips = {link["node"]: link["round_trip_us"] for link in far["links"]}
    assert trips["node3"] >= DELAY_MS * 1000 > trips["node2"]
    assert far["latency_us"]["low"] >= DELAY_MS * 1000
    assert far["verdict"] == "unsuitable"
    net.heal("node3", "repl")

    # A lost carrier would keep the node yellow, and prevent the adoption.
    net.degrade("node1", "repl", ["loss=100"])
    printed = assert_kemarictl("node1", ESTIMATE, 0, "to node2: not measured")
    assert "Verdict: suitable" not in printed
    net.heal("node1", "repl")


@pytest.mark.ci
def test_estimate_before_and_cost_after_adoption(lab):
    plain.start()
    client = Client()
    client.start()
    before = domain()

    first = estimate()
    assert first["replicated"] and first["bytes_per_s"]["low"] > 0
    assert first["observed"]["turns_per_s"] > 0
    assert first["observed"]["changes"][-1]["bytes"] > 0
    assert first["observed"]["busy"] > 0
    assert [(link["node"], link["bytes_per_s"] > 0)
            for link in first["links"]] == [("node2", True), ("node3", True)]
    printed = assert_kemarictl("node1", ESTIMATE, 0, "added latency")
    print(printed)
    assert printed.splitlines()[-1].startswith("Verdict: ")
    pair.shell("node1", "timeout -s KILL 1.5 kemarictl estimate vm0 ||:")
    check_refusals()
    check_links()
    assert domain() == before

    pair.wait_for_output("node1", "kemarictl adopt vm0 --dry-run",
                         "\nEstimate: ")
    print(assert_kemarictl("node1", "adopt vm0", 0, "at the present load"))
    cost = wait_for("the cost on another node", lambda: pair.status(
        nodes=["node3"])["cost"], 60, 1)
    assert cost["bytes_per_s"] > 0
    print(assert_kemarictl("node3", "status vm0", 0, "% of the link; frozen "))
    for node in "node1", "node3":
        assert_kemarictl(node, ESTIMATE, 1, "`kemarictl status vm0` shows")
    client.wait_for_answers()
    client.verify()
