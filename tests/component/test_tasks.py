# SPDX-License-Identifier: GPL-2.0-or-later
"""A node's side of a task, also for the requests of release 0.3."""

import json

import pytest

from kmrtest.component import kemarictl

pytestmark = [pytest.mark.ci, pytest.mark.parallel,
              pytest.mark.usefixtures("isolated")]


def serve(task, request, status=0, **address):
    return kemarictl("node-task", "node1", status=status, input=json.dumps(
        {"task": task, "request": request} | address))


def test_failure_has_one_form():
    assert json.loads(serve("hash-chunk", {"path": "/run/none"})) == {
        "code": -2, "error": "No such file or directory"}


@pytest.mark.parametrize("address", [{"to": ["node2"]}, {"wait_for": "node2"}])
def test_task_for_another_node_does_not_run(address):
    """A kemarid of release 0.3 starts each task on all nodes."""
    assert serve("hash-chunk", {"path": "/run/none"}, **address) == "{}"


@pytest.mark.parametrize("task", ["checksum", "storage"])
def test_former_task_gets_no_reply(task):
    """Release 0.3 would take an error in the new form for a success."""
    assert "{" not in serve(task, {"hosts": {"node1": True}}, status=2)


def test_release_0_3_sees_why_a_host_is_not_ready():
    request = {"xml": "<domain", "hosts": {"node1": True}}
    assert json.loads(serve("provision", request))["errors"]
    line, = json.loads(serve("references", request))
    assert "the domain XML" in line
