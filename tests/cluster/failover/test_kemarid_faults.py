# SPDX-License-Identifier: GPL-2.0-or-later
"""kemarid keeps working, and tells the truth, while things around it fail."""

import contextlib
import time

import pytest

from kmrtest.component import HANG
from kmrtest.lab import (admin, base, cluster, configure, disks, faults, ledger,
                         net, pacemaker, pair)
from kmrtest.lab.backups import edit_xml
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.wait import assert_stays, now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab, pytest.mark.lab(
    **ledger.LAB_OPTIONS | {
        "why": "Corosync must notice a failure long after the heartbeats",
        "token_ms": 10000, "mced": False})]


@contextlib.contextmanager
def hung(node, directory):
    with cluster.spawn(node, "sh", "-ec", HANG, directory) as mount:
        assert mount.stdout.readline()
        yield


def wait_reason(guest, code):
    wait_for(f"the reason {code}",
             lambda: guest.status().get("reason_code") == code, 40, 0.5)


def test_hung_audit_log_refuses_the_override(guest):
    guest.deploy()
    guest.stop()
    command = f"force-boot {guest.name} --accept-data-loss"
    pair.shell("node1", "ln -sf /run/hung/log /var/lib/kemari/forced.log")
    with hung("node1", "/run/hung"):
        assert_kemarictl("node1", command, 1, "forced.log: the file system")
    assert_kemarictl("node1", command, 0)
    assert pair.shell("node1", "cat /run/hung/log").count("force-boot") == 1


def test_hung_replica_is_named(guest):
    guest.deploy()
    with hung("node2", guest.directory):
        wait_reason(guest, "standby-storage")
        assert_kemarictl("node2", f"status {guest.name}", 1, "cannot reach")
    wait_reason(guest, "other")
    guest.write()


def test_hung_emulator_directory_delays_no_takeover(guest):
    guest.deploy()
    configure.kemarid("node2", "[libvirt]", "emulator = /run/hung/qemu")
    with hung("node2", "/run/hung"):
        assert_stays("kemarid answers",
                     lambda: pair.kemarictl("node2", "status"), 7)
        guest.kill("node1")
        guest.wait("to move",
                   lambda: pair.roles(guest.name) == ("node2", "node1"))
    configure.kemarid("node2")
