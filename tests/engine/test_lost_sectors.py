# SPDX-License-Identifier: GPL-2.0-or-later
"""A sector that no replica can supply is an error until the guest rewrites it.

Node a has the bad sector. The guest's disk has rerror=stop, as under kemarid.
"""

import nbd
import pytest

from kmrtest.engine.faulty_disk import FAIL, ScriptedDisk
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import (BUFFERS, HEADERS, IN, KIB, MIB, OUT,
                                       SECTOR, Node, Vm, fill)

pytestmark = [pytest.mark.parallel, pytest.mark.ci]

SIZE = 8 * MIB
BAD = 5 * MIB + 3 * SECTOR
BAD_BLOCK = 5 * MIB
READS_BAD = f"[ $1 = pread -a $at -le {BAD} -a $end -gt {BAD} ] && {FAIL}"


def nodes(qemu, names="ab"):
    all_nodes = [Node(qemu, name, SIZE) for name in names]
    for node in all_nodes:
        node.device = ",rerror=stop"
    fill(all_nodes[0], BAD_BLOCK, MIB)
    return all_nodes


def with_bad_sector(a, b):
    a.use_blkdebug("inject-error.0.event=read_aio,inject-error.0.iotype=read,"
                   f"inject-error.0.sector={BAD // SECTOR}")
    vm = Vm(a)
    vm.protect(b)
    return vm


def guest_reads(vm, offset):
    """Returns the sector, or None if the guest gets an error."""
    vm.complete((IN, offset, SECTOR))
    if vm.primary.bus("readb", HEADERS + 32):
        return None
    return vm.primary.bus("read", BUFFERS, SECTOR).to_bytes(SECTOR, "big")


def mismatches(node):
    return node.machine.command("query-kemari-verify")["mismatches"]


def verify(vm, action):
    command = vm.primary.machine.command
    command("x-kemari-verify", action=action)
    poll("the verification to end",
         lambda: command("query-kemari-verify")["state"] == "done")


def test_error_follows_the_guest_until_it_writes(qemu):
    a, b, c = nodes(qemu, "abc")
    neighbor = a.read(BAD + SECTOR, SECTOR)

    def assert_lost():
        assert guest_reads(vm, BAD) is None
        assert guest_reads(vm, BAD + SECTOR) == neighbor
        assert vm.primary.disk()["unreadable"] == SECTOR

    vm = with_bad_sector(a, b)
    assert_lost()
    vm.hand_over()
    assert_lost()
    vm.protect(c)
    for action in "compare", "repair":
        verify(vm, action)
    vm.wait_committed()
    vm.fail_over()
    assert_lost()
    verify(vm, "repair")
    stored = mismatches(c)
    assert [each["offset"] for each in stored] == [BAD_BLOCK]
    c.kill()
    vm.boot(c)
    c.machine.command("x-kemari-load-mismatches", replica=c.data_id,
                      mismatches=stored)
    assert_lost()
    vm.protect(b)
    vm.complete((OUT, BAD, SECTOR))
    vm.assert_in_sync()
    assert mismatches(b) + mismatches(c) == []
    vm.fail_over()
    assert guest_reads(vm, BAD) == c.read(BAD, SECTOR)


def test_backup_does_not_take_it_for_a_hole(qemu):
    """With 64 KiB of zeroes around it, the copy on b is not even allocated."""
    a, b = nodes(qemu)
    with open(a.path, "r+b") as file:
        file.seek(BAD_BLOCK)
        file.write(bytes(64 * KIB))
    vm = with_bad_sector(a, b)
    vm.hand_over()
    socket = qemu.path("export")
    command = b.machine.command
    command("blockdev-add", driver="qcow2", node_name="t", backing="d",
            file={"driver": "file",
                  "filename": qemu.image("target", SIZE, "qcow2")})
    command("blockdev-backup", job_id="j", device="d", target="t", sync="none")
    command("nbd-server-start", addr={"type": "unix", "data": {"path": socket}})
    command("block-export-add", type="nbd", id="e", node_name="t", name="")
    client, flags = nbd.NBD(), []
    client.add_meta_context(nbd.CONTEXT_BASE_ALLOCATION)
    client.connect_unix(socket)
    client.block_status(SECTOR, BAD,
                        lambda _, at, found, err: flags.append(found[1]))
    assert flags == [0]
    with pytest.raises(nbd.Error):
        client.pread(64 * KIB, BAD_BLOCK)
    assert "Input/output error" in b.machine.stderr_text()


def test_original_that_recovers_is_not_overwritten(qemu):
    a, b = nodes(qemu)
    original = a.read(BAD, SECTOR)
    with ScriptedDisk.attach(a) as disk:
        disk.set_rule(READS_BAD)
        vm = Vm(a)
        vm.protect(b)
        vm.hand_over()
        disk.set_rule("")
        vm.protect(a)
        assert guest_reads(vm, BAD) is None
        vm.hand_over()
        assert guest_reads(vm, BAD) == original
        vm.protect(b)
        vm.assert_in_sync()
        assert mismatches(a) == []


def test_sector_that_the_standby_still_has_is_not_lost(qemu):
    """Each resync compares the first region as a sample."""
    a, b = nodes(qemu)
    fill(a, 0, MIB)
    with ScriptedDisk.attach(a) as disk:
        vm = Vm(a)
        vm.protect(b)
        vm.lose_standby()
        disk.set_rule(f"[ $1 = pread -a $at = 0 ] && {FAIL}")
        vm.protect(b)
        vm.hand_over()
        assert guest_reads(vm, 0) == a.read(0, SECTOR)
        assert [each["offset"] for each in mismatches(b)] == [0]
        assert b.disk()["unreadable"] == 0
