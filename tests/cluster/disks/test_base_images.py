# SPDX-License-Identifier: GPL-2.0-or-later
"""A base image is replaced or touched under its clone."""

import pytest

from kmrtest.lab import faults, ledger, pair
from kmrtest.lab.disks import live_path
from kmrtest.wait import now_us

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

RSYNC = "cp -p base new; mv new base"


def change(clone, script, nodes=ledger.NODES):
    """Returns when each node has hashed its new base, or has given it up."""
    def digests():
        path = live_path(node, "/var/lib/kemari/base-digests")
        return path.exists() and path.read_text()

    for node in nodes:
        before = digests()
        pair.shell(node, f"cd {clone.directory}; {script}")
        clone.wait("to check its base",
                   lambda: digests() != before or node in clone.kept())


def test_identical_copy_is_no_damage(clone):
    since_us, roles = now_us(), clone.wait_protected()
    for script in "touch -m base", RSYNC, "touch base":
        change(clone, script)
        assert not pair.transitions(since_us, vm=clone.name)
        clone.write()
    faults.systemctl("node1", "restart", "kemarid")
    clone.write()
    change(clone, RSYNC)
    assert clone.wait_protected() == roles
    clone.stop()
    change(clone, RSYNC)
    clone.start()
    clone.write()
    assert not clone.kept()


@pytest.mark.parametrize("script", [
    "cp base new; echo x | dd of=new seek=999 conv=notrunc; "
    "touch -r base new; mv new base",
    "cp base new; cp new base",  # The guest may have read the truncated file.
    "truncate -s 4k base"], ids=["replaced", "rewritten", "truncated"])
def test_changed_base_is_damage(clone, script):
    change(clone, script, ["node1"])
    clone.wait("to leave node1", lambda: clone.kept() == {"node1"})
    clone.write()
    assert "node1" not in clone.wait_protected()
