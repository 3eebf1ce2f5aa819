# SPDX-License-Identifier: GPL-2.0-or-later
"""A node's side of a task, also for the requests of release 0.3."""

import errno
import hashlib
import json
from pathlib import Path

import pytest

from kmrtest.component import kemarictl

pytestmark = [pytest.mark.ci, pytest.mark.parallel,
              pytest.mark.usefixtures("isolated")]


def serve(task, request, status=0, **address):
    return kemarictl("node-task", "node1", status=status, input=json.dumps(
        {"task": task, "request": request} | address))


def test_failure_has_one_form():
    assert json.loads(serve("read-tpm", {"uuid": "none"})) == {
        "code": -22, "error": "the request has no valid UUID"}


@pytest.mark.parametrize("address", [{"to": ["node2"]}, {"wait_for": "node2"}])
def test_task_for_another_node_does_not_run(address):
    """A kemarid of release 0.3 starts each task on all nodes."""
    assert serve("read-tpm", {"uuid": "none"}, **address) == "{}"


def test_former_task_gets_no_reply():
    """Release 0.3 would take an error in the new form for a success."""
    assert "{" not in serve("storage", {"hosts": {"node1": True}}, status=2)


def test_checksum_has_the_form_of_release_0_3():
    """That release compares the hosts' whole replies."""
    def ask(**request):
        return json.loads(serve("checksum", {
            "path": "/run/cd.iso", "hosts": {"node1": True}} | request))

    assert ask()["errno"] == errno.ENOENT
    assert "identity" not in ask(identify=True)
    Path("/run/cd.iso").write_bytes(b"data")
    assert ask().keys() == {"errno", "bytes", "sha256"}
    assert (ask()["errno"], ask()["bytes"]) == (0, 4)
    assert ask(identify=True) == {
        "identity": hashlib.sha256(b"a file of node1").hexdigest()}
    assert ask(hosts={"node2": True}) == {}


def test_release_0_3_sees_why_a_host_is_not_ready():
    request = {"xml": "<domain", "hosts": {"node1": True}}
    assert json.loads(serve("provision", request))["errors"]
    line, = json.loads(serve("references", request))
    assert "the domain XML" in line
