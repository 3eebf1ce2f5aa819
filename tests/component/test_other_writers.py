# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests what happens when someone else changes the CIB, too."""

import json
import os
import shutil
from pathlib import Path

import pytest

from kmrtest.component import kemarictl
from kmrtest.mock import cluster as mock
from kmrtest.mock.kemarid import CIB, TOP

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

# This runs another command just before the first patch is applied.
CIBADMIN = """#!/bin/sh
if [ "$1" = --patch ] && mkdir {top}/raced 2>/dev/null; then
    {rival} </dev/null >/dev/null || exit
fi
exec {real} "$@"
"""
ISO = """<disk type='file' device='cdrom'><target dev='sdb' bus='sata'/></disk>
</devices>"""


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        cluster.reset()
        yield cluster


@pytest.mark.parametrize("command", ["stop vm0", "stop vm0 --force"])
def test_two_stops_at_once(cluster, monkeypatch, command):
    top = TOP / "work"
    (top / "cibadmin").write_text(CIBADMIN.format(
        top=top, rival="kemarictl stop vm0 --force",
        real=shutil.which("cibadmin")))
    (top / "cibadmin").chmod(0o755)
    monkeypatch.setenv("PATH", str(top), prepend=os.pathsep)

    assert "vm0 is stopped" in kemarictl(*command.split())
    assert (top / "raced").exists()
    assert CIB.read_text().count('name="target-role" value="Stopped"') == 1


@pytest.mark.parametrize("old, new, differs", [
    ("", "", False),
    ("bus='virtio'/>", "bus='virtio'/><readonly/>", True),
    ("</devices>", ISO, True)], ids=["same", "read-only", "further-drive"])
def test_disks_are_compared_with_the_guest(cluster, old, new, differs):
    live = (TOP / "work/vm0.xml").read_text().replace(old, new)
    path = Path("/run/libvirt/qemu/vm0.xml")
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"<domstatus>{live}</domstatus>")

    reply = json.loads(kemarictl("node-task", "node1", input=json.dumps({
        "task": "redefined",
        "request": {"vms": [{"name": "vm0", "instance": "vm0-node1-1"}]}})))
    assert [vm["redefined"] for vm in reply["vms"]] == [True] * differs
