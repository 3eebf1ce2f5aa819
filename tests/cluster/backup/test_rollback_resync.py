# SPDX-License-Identifier: GPL-2.0-or-later
"""The resync after a rollback reads what that wrote, or in doubt all."""

import mmap
import re

import pytest

from kmrtest.lab import ledger, pacemaker, pair
from kmrtest.lab.backups import (MIB, Backup, assert_same, fill, intercept,
                                 restore)
from kmrtest.lab.base import SHARED

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

DATA_MIB = 160


def prepare(guest):
    """Returns a backup, after which the guest has written to two places."""
    guest.size = f"{32 + DATA_MIB}M"
    guest.deploy()
    fill(guest, 1, 32, DATA_MIB)
    fill(guest, 2, 100, 1)
    saved = Backup("node1", guest.name)
    fill(guest, 3, 51, 2)
    fill(guest, 4, 150, 1)
    return saved


def assert_resync(guest, compares_all):
    __tracebackhide__ = True
    primary, standby = guest.wait_protected()
    counters = pair.on(standby, "cat",
                       f"/proc/{pair.qemu_pid(standby, guest.name)}/io")
    read_mib = max(map(int, re.findall(r"(?m)^(?:rchar|read_bytes): (\d+)",
                                       counters))) / MIB
    assert_same(guest.file(primary), guest.file(standby))
    assert read_mib > DATA_MIB if compares_all else read_mib < DATA_MIB / 2


@pytest.mark.ci
def test_resync_reads_only_what_a_rollback_wrote(guest):
    saved = prepare(guest)
    restore("node1", guest.name)
    assert_resync(guest, compares_all=False)
    assert_same(guest.file("node2"), saved.image)
    # The standby's node can do the same.
    restore("node2", guest.name, "--undo")
    assert_resync(guest, compares_all=False)
    guest.qemu_io("node1", "read -P 4 150M 1M", "-rU")


def test_write_without_a_standby(guest):
    """The backup has that write, so the rollback does not repeat it."""
    prepare(guest)
    pacemaker.ban(guest.resource, "node2")
    guest.wait_only_on("node1")
    guest.write(protected=False)
    Backup("node1", guest.name)
    restore("node1", guest.name)
    pair.on("node1", "pcs", "resource", "clear", guest.resource)
    assert_resync(guest, compares_all=True)


def test_known_mismatch(guest):
    prepare(guest)
    with open(guest.file("node2"), "r+b") as file, \
            mmap.mmap(file.fileno(), 0) as memory:
        memory[memory.find(b"\2" * 4096)] ^= 1
        memory.flush()
    pair.assert_kemarictl("node1", f"verify {guest.name}", 1, "64 KiB")
    restore("node1", guest.name)
    assert_resync(guest, compares_all=True)


def test_changed_images(guest):
    prepare(guest)
    guest.stop()
    guest.qemu_io("node2", "write -P 5 120M 1M")
    guest.wait_for_output("node1", "status", "on node2 was changed")
    restore("node1", guest.name)
    assert_resync(guest, compares_all=True)

    # Somebody writes to the restored image before it is selected.
    fill(guest, 3, 51, 2)
    done = intercept(
        "node1", f"restore {guest.name} {SHARED} --accept-data-loss",
        "crm_mon", "", "! grep -q rollback /var/lib/kemari/"
        f"{guest.name}.replica || [ -e /run/{guest.name} ] || {{ touch "
        f"/run/{guest.name}; qemu-io -c 'write -q -P 6 130M 1M' "
        f"{guest.image('node1')}; }}")
    assert done.returncode == 0, done.stderr
    assert_resync(guest, compares_all=True)
    guest.qemu_io("node2", "read -P 6 130M 1M", "-rU")


def test_interrupted_rollback(guest):
    """The second attempt no longer knows what the first one has written."""
    saved = prepare(guest)
    done = intercept(
        "node1", f"restore {guest.name} {SHARED} --accept-data-loss", "crm_mon",
        "", f"! grep -q rollback /var/lib/kemari/{guest.name}.replica || "
        "kill -9 $KEMARICTL")
    assert done.returncode == -9, done.stdout + done.stderr
    restore("node1", guest.name)
    assert_resync(guest, compares_all=True)
    assert_same(guest.file("node2"), saved.image)
