# SPDX-License-Identifier: GPL-2.0-or-later
"""kemarid runs a task only where it is addressed, and always replies."""

import json
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest

from kmrtest.lab import cluster, faults, pair

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS | {"token_ms": 10000})]

# The task "streams" first runs /run/fault.
WRAPPER = """#!/bin/sh
[ "$1" = node-task ] || exec $0.real "$@"
message=$(cat)
case $message in *streams*) . /run/fault;; esac
printf %s "$message" | $0.real "$@"
"""


@pytest.fixture
def fault(lab):
    """Makes node2 run a line of shell at the start of that task."""
    def install(line):
        pair.shell("node2", f"echo {shlex.quote(line)} >/run/fault")

    path = pair.shell("node2", "command -v kemarictl").strip()
    pair.shell("node2", f"cp {path} {path}.real; "
               f"echo {shlex.quote(WRAPPER)} >{path}.new; "
               f"chmod +x {path}.new; mv {path}.new {path}")
    yield install
    pair.shell("node2", f"mv {path}.real {path}; rm -f /run/begun")


def results(**message):
    words = json.dumps(["task", json.dumps({"task": "streams"} | message)])
    return json.loads(pair.shell(
        "node1", f"echo {shlex.quote(words)} | kemarictl request"))["nodes"]


def test_task_without_a_result_has_a_reason(fault):
    for line, reason in (
            ("kill -KILL $$", "was killed by signal 9"),
            ("echo no memory >&2; exit 3", "has exited with 3, and without a "
                                           "result: no memory"),
            ("echo noise", "has exited with 0, and without a result"),
            ("head -c 300000 /dev/zero", "has printed too much")):
        fault(line)
        pair.assert_kemarictl("node1", "streams", 1,
                              f"node2: kemarictl {reason}")


def test_task_that_hangs_has_a_reason(fault):
    fault("sleep 100")
    pair.assert_kemarictl("node1", "streams", 1,
                          "node2: kemarictl did not end within 60 s")


def test_task_starts_only_on_its_nodes(fault):
    fault("touch /run/begun")
    assert results(to=["node1", "node3", "node9"]) == {"node1": [], "node3": []}
    assert results(wait_for="node3") == {"node3": []}
    assert results(to=["node9"]) == {}
    pair.shell("node2", "test ! -e /run/begun")
    assert results(to=["node2"]) == {"node2": []}
    pair.shell("node2", "test -e /run/begun")


def test_node_that_fails_meanwhile_fails_the_call(lab, fault):
    lab.discard()
    fault("touch /run/begun; sleep 100")
    with ThreadPoolExecutor() as pool:
        call = pool.submit(pair.assert_kemarictl, "node1", "streams", 1,
                           "node2 or its kemarid has gone offline meanwhile")
        pair.wait_for_output("node2", "ls /run", "begun")
        faults.systemctl("node2", "restart", "kemarid")
        call.result()
