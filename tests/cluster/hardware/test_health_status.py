# SPDX-License-Identifier: GPL-2.0-or-later
"""A node is green only if a kemari-mced with sources reports that."""

import contextlib

import pytest

from kmrtest.lab import base, cluster, health, pair

pytestmark = [
    pytest.mark.ci,
    pytest.mark.parallel,
    pytest.mark.lab(**cluster.RELAXED_TIMEOUTS | {
        "why": "a stub replaces kemari-mced, beside other files",
        "mced": False}),
]


@pytest.fixture
def stubs(lab):
    with contextlib.ExitStack() as stack:
        yield {node: stack.enter_context(contextlib.closing(
            health.McedStub(node))) for node in base.nodes()}


def test_health_is_unknown_until_sources_are_watched(stubs):
    for node in stubs:
        health.wait_status(node, "node1", health="unknown",
                           watched="no kemari-mced")
    assert health.attribute("node1") == ""

    stubs["node1"].hello(sources={"tracefs": "not mounted"})
    health.wait_status("node1", "node2", watched="no sources")
    pair.assert_kemarictl("node2", "doctor", None,
                          "(no sources); to see what its kernel lacks")
    assert health.status("node1")["health"] == "unknown"
    assert health.attribute("node1") == ""

    for node, stub in stubs.items():
        stub.hello(lost=3)
        status = health.wait_status(node, "node1", health="green", lost=3)
        assert {"name": "ras:mc_event",
                "state": "not in this kernel"} in status["sources"]
        health.wait_attribute(node, "green")


@pytest.mark.reuse_lab
@pytest.mark.lab(why="one kemarid is enough", nodes=1)
class TestRefusals:
    def test_report_before_hello(self, stubs):
        assert stubs["node1"].request(
            "report", "note", "scope=node", "health=green", "record-us=0",
            "id=1", "reason=x") == "1 send 'hardware hello' before a report"

    @pytest.mark.parametrize("words, reason", [
        pytest.param("report flee scope=node health=red", "verdict",
                     id="verdict"),
        pytest.param("report note scope=node health=blue", "health",
                     id="color"),
        pytest.param("report note scope=block:8 health=red", "scope",
                     id="block_scope"),
        pytest.param("report note scope=link:a/b health=red", "scope",
                     id="link_scope"),
        pytest.param("hello sources=[]", "sources", id="sources"),
        pytest.param("gossip", "hello", id="command"),
    ])
    def test_malformed_request(self, stubs, words, reason):
        stubs["node1"].hello()
        reply = stubs["node1"].request(*words.split())
        assert reply.startswith("1 ") and reason in reply
