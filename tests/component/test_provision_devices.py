# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests what a host says about a block device before `grow` or `attach`."""

import json

import pytest

from kmrtest.component import kemarictl, run

pytestmark = pytest.mark.parallel

SIZE = 1 << 40


@pytest.fixture
def device(workdir):
    run("truncate", "-s", SIZE, workdir / "disk")
    path = run("losetup", "--find", "--show", workdir / "disk").strip()
    # The kernel detaches the device when it is closed, even after a kill.
    with open(path, "rb"):
        run("losetup", "--detach", path)
        yield path


def provision(device, size, **flags):
    request = {
        "xml": "<domain type='kvm'><name>vm</name><memory>65536</memory>"
               "<os><type>hvm</type></os><devices><disk type='block'>"
               f"<source dev='{device}'/><target dev='vda'/>"
               "</disk></devices></domain>",
        "source": "node1", "hosts": {"node2": True}, "apply": True,
        "sizes": {"vda": {"bytes": size}}, **flags}
    return json.loads(kemarictl("node-task", "node2", input=json.dumps(
        {"task": "provision", "request": request})))


def test_shared_device_must_have_the_new_size(device):
    assert not provision(device, SIZE // 2, grow=True)["errors"]
    assert "rescan it" in provision(device, 2 * SIZE, grow=True)["errors"][0]


def test_large_device_will_need_a_discard(device):
    result = provision(device, SIZE, replicated=True)
    assert not result["errors"]
    assert "kemarictl discard" in result["actions"][0]
