# SPDX-License-Identifier: GPL-2.0-or-later
"""`upgrade --all` and `drill` move VMs that have a replica on each node."""

import mmap
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.lab import admin, emulators, ledger, pair
from kmrtest.wait import now_us

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**emulators.LAB_OPTIONS)]


def corrupt(guest, node):
    """Like bit rot, a write through mmap causes no event of fanotify."""
    with open(guest.file(node), "r+b") as file, \
            mmap.mmap(file.fileno(), 0) as memory:
        memory[memory.find(Path(ledger.BOOT_SECTOR).read_bytes()[:64])] ^= 1
        memory.flush()


def test_vm_with_a_mismatch_is_skipped_among_others(lab):
    ledger.assemble()
    emulators.install(build.emulator())
    first, damaged, last = guests = [ledger.LedgerVM(name) for name in "abc"]
    for guest in guests:
        guest.deploy(ledger.NODES)
    before = {guest: guest.wait_protected() for guest in guests}
    corrupt(damaged, before[damaged][1])
    pair.assert_kemarictl("node1", "verify b", 1, "64 KiB")
    emulators.install(build.emulator())
    since_us = now_us()

    print(pair.assert_kemarictl("node3", "upgrade --all", 1,
                                "b is not upgraded: the replicas differ"))

    admin.assert_never_entered(since_us, "HOLDING", "HANDING_OVER", vm="b")
    for guest in first, last:
        assert guest.wait_protected()[1] == before[guest][1]
        assert set(emulators.running(guest.name)) == {
            emulators.PATH.format("10.0")}
        guest.write()

    # The old primary's node gets the standby, although the third one is idle.
    sides = first.wait_protected()
    first.kemarictl("node1", "drill")
    assert first.wait_protected() == sides[::-1]
