# SPDX-License-Identifier: GPL-2.0-or-later
"""A file server hangs for one node. A stopped FUSE server stands for it."""

import contextlib

import pytest

from kmrtest.lab import ledger, pair
from kmrtest.lab.backups import edit_xml
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**ledger.LAB_OPTIONS)]

FILE = "/run/served/data"
DISK = (f"<disk type='file' device='disk'><source file='{FILE}'/><readonly/>"
        "<target dev='vdb' bus='virtio'/></disk></devices>")
SERVE = f"""
mkdir /run/served
nbdfuse -r -P /run/server.pid {FILE} --command nbdkit -s null 1M &>/dev/null &
until [ -s /run/server.pid ]; do kill -0 $!; sleep 0.1; done"""


@contextlib.contextmanager
def hung(guest, node, code):
    pair.shell(node, "kill -STOP $(</run/server.pid)")
    try:
        guest.wait(f"to have the reason {code}",
                   lambda: guest.status()["reason_code"] == code)
        yield f"{node} cannot reach {FILE}"
    finally:
        pair.shell(node, "kill -CONT $(</run/server.pid)")
    guest.wait("to recover", lambda: FILE not in guest.status()["reason"])


def test_status_names_the_node_and_the_file(guest):
    guest.define()
    edit_xml(guest, "</devices>", DISK)
    for node in "node1", "node2":
        pair.shell(node, SERVE)
        guest.create_image(node)
    guest.install("node1")
    guest.create()
    guest.write()
    with hung(guest, "node2", "standby-storage") as text:
        assert_kemarictl("node3", f"status {guest.name}", 1, text)
        assert_kemarictl("node3", f"handover {guest.name}", 1, text)
    with hung(guest, "node1", "storage") as text:
        assert_kemarictl("node1", f"status {guest.name}", 2, text)
    guest.kemarictl("node1", "handover")
    guest.write()
