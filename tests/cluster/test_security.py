# SPDX-License-Identifier: GPL-2.0-or-later
"""A forged image header, and a change of the cluster's key: SECURITY.md."""

import pytest

from kmrtest.lab import base, cluster, pair

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS | {"token_ms": 10000})]

LOG = "cat /var/log/kemarid.out"


def replace_key(node):
    pair.shell(node, "printf %-256s new >/etc/corosync/authkey")


def test_standby_with_forged_header_is_not_started(guest):
    """The header names a file of root, as a compromised QEMU could make it."""
    def refused():
        return any("names a backing image" in pair.shell(node, LOG)
                   for node in base.nodes())

    guest.define()
    guest.install("node1")
    for node in pair.others("node1"):
        guest.create_image(node)
        pair.shell(node, "truncate -s 1M /run/secret; qemu-img rebase -u "
                   f"-F raw -b /run/secret {guest.image(node)}")
    guest.create()
    guest.wait("to try a standby", lambda: refused() or pair.roles(guest.name))
    assert refused(), "a standby runs on an image with a forged header"

    guest.wait_running()
    for node in pair.others("node1"):
        guest.create_image(node)
    guest.kemarictl("node1", "resync")
    guest.write()


def test_key_rotation_does_not_disturb_the_pair(guest, lab):
    lab.discard()
    guest.deploy()
    pid = pair.qemu_pid("node2", guest.name)
    replace_key("node1")
    pair.wait_for_output("node2", LOG, "not have the cluster's key", 30)
    assert "has a new key" not in pair.shell("node1", LOG)

    replace_key("node2")
    replace_key("node3")
    pair.on("node1", "corosync-cfgtool", "-R")
    for node in base.nodes():
        pair.wait_for_output(node, LOG, "has a new key")
        pair.wait_for_output(node, LOG, "no longer accepted")
    assert pair.roles(guest.name)
    assert pair.qemu_pid("node2", guest.name) == pid

    # The next stream uses the new key.
    generation = guest.status()["generation"]
    guest.kill("node2")
    guest.wait("to lose its standby",
               lambda: guest.status()["generation"] > generation)
    guest.write()
