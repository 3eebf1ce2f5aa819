# SPDX-License-Identifier: GPL-2.0-or-later
"""A disk grows, or another one is attached, between two pairs."""

import os

import pytest

from kmrtest.engine.replicated import (BLOCK, GIB, MIB, OUT, REGION, SIZE, Vm,
                                       fill, read, two_nodes)

pytestmark = [pytest.mark.parallel, pytest.mark.quick]

SAMPLES = 5 * REGION  # Each resync compares region 0 and four random ones.


def after_a_pair(qemu, size):
    """Returns a Vm that has lost its standby, and the node of that standby."""
    node, other = two_nodes(qemu, size)
    vm = Vm(node)
    vm.protect(other)
    vm.lose_standby()
    vm.wait_unpaired()
    return vm, other


@pytest.mark.parametrize("size", [GIB, GIB - MIB])
def test_growing_compares_no_old_data(qemu, size):
    vm, other = after_a_pair(qemu, size)
    vm.complete((OUT, 100 * MIB, BLOCK))
    vm.primary.machine.command("block_resize", node_name="d", size=GIB + SIZE)
    vm.complete((OUT, size - BLOCK, 2 * BLOCK), (OUT, GIB + REGION, BLOCK))
    os.truncate(other.path, GIB + SIZE)
    # An extended logical volume has arbitrary data.
    fill(other, GIB + SIZE - MIB, MIB)
    vm.protect(other)
    assert vm.primary.disk()["total"] <= SIZE + 2 * REGION + SAMPLES
    vm.assert_in_sync()


def attach_first_disk(vm, other):
    """Adds a disk with data that sorts before vda. Returns its two images."""
    paths = [other.qemu.image(name, GIB // 8) for name in ("new-a", "new-b")]
    with open(paths[0], "r+b") as file:
        file.seek(50 * MIB)
        file.write(b"data")
    machine = vm.primary.machine
    machine.command("blockdev-add", driver="file", node_name="n",
                    filename=paths[0])
    machine.command("device_add", driver="virtio-blk-pci", id="new", addr="6",
                    drive="n")
    other.arguments = ["-blockdev", f"file,node-name=n,filename={paths[1]}",
                       "-device", "virtio-blk-pci,id=new,addr=6,drive=n"]
    return paths


def test_only_an_attached_disk_is_compared(qemu):
    vm, other = after_a_pair(qemu, GIB)
    source, target = attach_first_disk(vm, other)
    vm.protect(other)
    assert vm.primary.machine.kemari()["disks"][1]["total"] <= SAMPLES
    assert read(source).find(b"data") == read(target).find(b"data")


def test_mismatch_stays_with_its_disk(qemu):
    def mismatches():
        info = vm.primary.machine.command("query-kemari-verify")
        return sorted((item["disk"], item["offset"])
                      for item in info["mismatches"])

    vm, other = after_a_pair(qemu, SIZE)
    fill(other, 0, MIB)
    vm.protect(other)
    before = mismatches()
    assert ("vda", 0) in before
    vm.lose_standby()
    vm.wait_unpaired()
    # In a dirty region, only the table keeps a resync from overwriting them.
    vm.complete((OUT, 2 * MIB, BLOCK))
    attach_first_disk(vm, other)
    vm.protect(other)
    assert mismatches() == before
