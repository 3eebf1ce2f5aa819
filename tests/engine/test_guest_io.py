# SPDX-License-Identifier: GPL-2.0-or-later
"""Unusual guest I/O on replicated disks: discards, shared buffers, flash."""

import os
import tempfile
import time

import pytest

from kmrtest.engine import image
from kmrtest.engine.faulty_disk import FAIL, HANG, ScriptedDisk
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import (BLOCK, BUFFERS, DISCARD, FLUSH, IN, MIB,
                                       OUT, SECTOR, SIZE, USED, Vm, fill, read,
                                       two_nodes)
from kmrtest.engine.vmconfig import BIOS, FLASH_ADDRESS, FLASH_SIZE

pytestmark = pytest.mark.parallel


@pytest.mark.quick
def test_unaligned_discard_frees_both_images(qemu):
    a, b = two_nodes(qemu, SIZE, "qcow2")
    fill(a, 0, SIZE)
    vm = Vm(a)
    vm.protect(b)
    vm.complete((DISCARD, SECTOR, SIZE - BLOCK))
    vm.assert_in_sync()
    assert any(a.read(0, SECTOR)), "data before the discard is gone"
    assert any(a.read(SECTOR + SIZE - BLOCK, BLOCK - SECTOR)), \
        "data after the discard is gone"
    for node in a, b:
        assert os.stat(node.path).st_blocks * 512 <= SIZE // 4


def test_slow_disks_flush_at_the_same_time(qemu):
    a, b = two_nodes(qemu)
    with ScriptedDisk.attach(a) as first, ScriptedDisk.attach(b) as second:
        vm = Vm(a)
        first.set_rule("[ $1 != flush ] || sleep 0.02")
        vm.protect(b, interval_ms=10000)
        vm.complete((OUT, 0, BLOCK))
        vm.flush()
        vm.complete((OUT, 0, BLOCK))
        first.set_rule(f"[ $1 = flush ] && {HANG}")
        requested = a.machine.checkpoints_for("write")
        # This hangs the standby's flush only if it follows the last write.
        second.set_rule(f"[ $1 = flush ] && cmp -s $f {a.path} && {HANG}")
        vm.submit((FLUSH, 0, 0))
        first.wait_hung()
        second.wait_hung()
        second.set_rule("")
        poll("the flush's own checkpoint",
             lambda: a.machine.checkpoints_for("write") > requested, 5)
        assert not vm.is_done()
        first.set_rule("")
        vm.wait_done()


def test_fast_flush_needs_no_checkpoint(qemu):
    a, b = two_nodes(qemu)
    with tempfile.NamedTemporaryFile(dir="/dev/shm") as in_memory:
        in_memory.truncate(SIZE)
        a.protocol = f"file,filename={in_memory.name}"
        vm = Vm(a)
    vm.protect(b, interval_ms=10000)
    for _ in range(100):
        vm.complete((OUT, 0, BLOCK))
        vm.flush()
        time.sleep(0.005)  # This is enough for a checkpoint.
    # The journal asks for one when it fills, after four flushes at the least.
    assert a.machine.checkpoints_for("write") < 50


@pytest.mark.ci
def test_discard_does_not_fill_a_qcow2_v2_overlay(qemu):
    a, b = two_nodes(qemu, SIZE, "qcow2")
    image.run("qemu-img", "create", "-f", "qcow2", "-o", "compat=0.10", "-F",
              "raw", "-b", qemu.image("base", SIZE), b.path)
    vm = Vm(a)
    vm.protect(b)
    vm.complete((DISCARD, 0, SIZE))
    vm.assert_in_sync()
    assert os.path.getsize(b.path) <= MIB


@pytest.mark.ci
@pytest.mark.parametrize("side", ["primary", "standby"])
def test_discards_are_ignored_without_fast_zeroing(qemu, side):
    a, b = two_nodes(qemu)
    fill(a, 0, SIZE)
    with ScriptedDisk.attach(a if side == "primary" else b) as disk:
        disk.set_rule("case $5 in *fast*) echo ENOTSUP >&2; exit 1; esac")
        vm = Vm(a)
        vm.protect(b)
        for offset in 0, SIZE // 2:
            vm.complete((DISCARD, offset, SIZE // 2))
        vm.assert_in_sync()
        zeroed_blocks = b.content().count(bytes(BLOCK))
        assert zeroed_blocks <= 1
        assert "ignores discards" in a.machine.stderr_text()


@pytest.mark.ci
def test_write_from_the_buffer_of_a_pending_read(qemu):
    a, b = two_nodes(qemu)
    fill(a, 0, MIB)
    with ScriptedDisk.attach(a) as disk:
        # The block layer splits the read, and its second half hangs. A larger
        # one may be mirrored, and then fills the buffer only at its end.
        a.use_blkdebug(f"max-transfer={BLOCK}")
        vm = Vm(a)
        vm.protect(b)
        disk.set_rule(f"[ $1 = pread -a $at -gt 0 ] && {HANG}")
        vm.submit((IN, 0, 2 * BLOCK))
        disk.wait_hung()
        vm.submit((OUT, 8 * MIB, BLOCK), first_slot=1, source=BUFFERS)
        poll("the write to complete", lambda: a.bus("readw", USED + 2))
        vm.wait_committed()
        a.assert_state("protected")
        assert b.read(8 * MIB, BLOCK) == b.read(0, BLOCK)


def add_flash(node, blockdev):
    node.arguments = [
        "-blockdev", f"file,filename={BIOS},read-only=on,node-name=code",
        "-blockdev", f"{blockdev},node-name=variables",
        "-machine", "pflash0=code,pflash1=variables"]


def program_flash(node, offset, value):
    for byte in 0x10, value, 0xff:  # CFI: program, the data, read array
        node.bus("writeb", FLASH_ADDRESS + offset, byte)


@pytest.mark.quick
def test_standby_flushes_uefi_variables_before_it_acknowledges(qemu):
    a, b = two_nodes(qemu)
    flash_a, flash_b = (qemu.image(f"{name}.fd", FLASH_SIZE) for name in "ab")
    with ScriptedDisk(flash_b) as disk:
        add_flash(a, f"file,filename={flash_a}")
        add_flash(b, disk.blockdev)
        vm = Vm(a)
        program_flash(a, 5, 75)
        vm.protect(b)
        assert read(flash_b)[5] == 75, "the initial sync did not store them"

        disk.set_rule(f"[ $1 = flush ] && {HANG}")
        program_flash(a, FLASH_SIZE - 1, 76)
        disk.wait_hung()
        time.sleep(0.2)  # An early acknowledgement would arrive meanwhile.
        acknowledged = a.machine.kemari()["checkpoint"]
        assert acknowledged < b.machine.kemari()["checkpoint"]
        disk.set_rule("")
        poll("the change to reach both images",
             lambda: read(flash_a)[-1] == 76 and read(flash_a) == read(flash_b))

        disk.set_rule(FAIL)
        program_flash(a, 6, 77)
        reason = a.machine.wait_state("holding")["reason"]
        assert "UEFI variables can't be written" in reason
        assert a.machine.kemari()["cause"] == "standby-disk"
