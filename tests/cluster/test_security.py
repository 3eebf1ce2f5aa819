# SPDX-License-Identifier: GPL-2.0-or-later
"""A forged image header, replayed messages and a new key: SECURITY.md."""

import json
import shlex

import pytest

from kmrtest.lab import base, cluster, faults, intruder, pair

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


def test_monitor_belongs_to_root(guest):
    """Another QEMU could otherwise use it while kemarid is away."""
    guest.deploy()
    for node in guest.wait_protected():
        assert pair.shell(node, "stat -c '%U %a' /run/kemari/monitor/*") == \
            "root 600\n"


def test_haclient_cannot_replay_or_forge_a_task(lab):
    def run_task(node):
        request = json.dumps(["task", json.dumps({"task": "streams"})])
        pair.shell(node, f"echo {shlex.quote(request)} | kemarictl request")
        return pair.on("node2", "cat", "/run/calls").count("node-task")

    lab.discard()
    pair.shell("node2", """
        path=$(command -v kemarictl); mv $path $path.real
        printf '#!/bin/sh\\necho $1 >>/run/calls; exec $0.real "$@"' >$path
        chmod +x $path""")
    with intruder.listen("node1") as messages:
        assert run_task("node1") == 1
    pid, = {each.pid for each in messages if each.node == "node1"}
    sent = [each.data for each in messages if each.node == "node1"]
    intruder.send("node1", sent)
    assert run_task("node3") == 2

    faults.systemctl("node1", "stop", "kemarid")
    assert run_task("node3") == 3
    intruder.send("node1", [data[:-16] + bytes(16) for data in sent], pid)
    assert run_task("node3") == 4
    intruder.send("node1", sent, pid)
    assert run_task("node3") == 5, "node2 has run the replayed task"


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
