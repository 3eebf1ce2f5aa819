# SPDX-License-Identifier: GPL-2.0-or-later
"""Data that the standby has seen lately does not cross the link again."""

import random
import struct
import zlib

import pytest

from kmrtest.engine import recording
from kmrtest.engine.machine import PAGE, assert_same_memory
from kmrtest.engine.qtest import INCOMING, QTEST, synchronize
from kmrtest.engine.replicated import IN, KIB, MIB, OUT, Vm, fill, two_nodes

pytestmark = [pytest.mark.parallel, pytest.mark.ci]

FIRST, SECOND = 8 * MIB, 12 * MIB  # addresses that nothing else uses
SIZE = 512 * KIB
DATA = random.Random(0).randbytes(SIZE)
# As in a program or a database, a diff against zeroes omits many words.
SPARSE = b"".join(DATA[at:at + 52].ljust(64, b"\0")
                  for at in range(0, SIZE, 64))
RING = 48 * MIB


@pytest.fixture
def vm(qemu):
    a, b = two_nodes(qemu)
    vm = Vm(a)
    vm.protect(b, interval_ms=100)
    return vm


def cost(vm, address, data):
    """Returns the link's bytes for a change of memory, and compares all RAM."""
    primary = vm.primary.machine
    vm.wait_committed()
    before = primary.kemari()["bytes"]
    vm.primary.bus.write(address, data)
    vm.wait_committed()
    sent = primary.kemari()["bytes"] - before
    assert_same_memory(primary, vm.standby.machine, vm.primary.memory_mib)
    return sent


def test_zeroed_pages_are_not_sent(vm):
    assert cost(vm, FIRST, DATA) > SIZE
    assert cost(vm, FIRST, bytes(SIZE)) < SIZE // 20


@pytest.mark.parametrize("shift", [0, 1, 1448])
@pytest.mark.parametrize("data", [DATA, SPARSE], ids=["random", "sparse"])
def test_copy_is_not_sent(vm, data, shift):
    assert cost(vm, FIRST, data) > SIZE // 2
    assert cost(vm, SECOND + shift, data) < SIZE // 8


def test_copy_over_similar_data_is_not_sent(vm):
    """The diffs omit the words that their pages have already."""
    similar = bytearray(random.Random(1).randbytes(SIZE))
    for at in range(0, SIZE, 200):
        similar[at:at + 8] = DATA[at:at + 8]
    cost(vm, SECOND, similar)
    cost(vm, FIRST, DATA)
    assert cost(vm, SECOND, DATA) < SIZE // 8


def test_changed_copy_arrives_as_it_is(vm):
    changed = bytearray(DATA)
    for at in random.Random(1).sample(range(SIZE), 100):
        changed[at] ^= 1
    cost(vm, FIRST, DATA)
    assert cost(vm, SECOND, changed) < SIZE // 8


def test_write_from_a_reused_buffer_is_not_sent(qemu):
    """The checkpoint lacks that buffer, so the record has its data inline."""
    a, b = two_nodes(qemu)
    vm = Vm(a)
    vm.protect(b, interval_ms=1000)
    vm.complete((OUT, 0, PAGE))  # The standby marks this region.
    cost(vm, FIRST, DATA)
    before = a.machine.kemari()["bytes"]
    vm.complete((OUT, 0, SIZE // 4), source=FIRST)
    a.bus("memset", FIRST, SIZE, 0)
    vm.assert_in_sync()
    assert a.machine.kemari()["bytes"] - before < SIZE // 16
    assert b.read(0, SIZE // 4) == DATA[:SIZE // 4]


def test_ring_wraps_around(qemu):
    """The standby lacks a disk's data if the disk is shared."""
    a, b = two_nodes(qemu, RING + 16 * MIB)
    fill(a, 0, RING + 16 * MIB)
    a.data_id = b.data_id = None
    a.protocol += ",cache.direct=on"
    b.protocol = a.protocol
    vm = Vm(a)
    vm.protect(b)
    for mib in range(0, RING // MIB + 16, 4):
        # The same data goes to two buffers.
        vm.complete(*((IN, (mib + i % 4) * MIB, MIB) for i in range(8)))
        vm.wait_committed()
        assert_same_memory(a.machine, b.machine, a.memory_mib)
    info = b.machine.kemari()
    assert info["dictionary"]["copied"] > RING
    assert info["dictionary"]["mirrored"] == 0


def test_new_stream_has_an_empty_dictionary(vm):
    cost(vm, FIRST, DATA)
    node = vm.standby
    vm.lose_standby()
    vm.protect(node)
    assert cost(vm, SECOND, DATA) > SIZE


def damage_reference(stream, address, damage):
    """Changes the offset in the first step of the page at `address`."""
    item = stream.rindex(struct.pack(">Q", 1 << 63 | address // PAGE))
    step = item + 8
    assert struct.unpack_from(">HH", stream, step) == (0, PAGE // 4)
    batch = stream.rindex(recording.CHECKPOINT_MAGIC, 0, item)
    batch += recording.CHECKPOINT.size
    end = batch + 8 + (struct.unpack_from(">I", stream, batch)[0] & ~(1 << 31))
    assert step < end
    stream = bytearray(stream)
    offset, = struct.unpack_from(">I", stream, step + 4)
    struct.pack_into(">I", stream, step + 4, damage(offset))
    checksum = zlib.crc32(stream[batch + 8:end], 1)
    struct.pack_into(">I", stream, batch + 4, checksum)
    return bytes(stream)


@pytest.mark.parametrize("damage, reason", [
    pytest.param(lambda at: at + 1, "yields the wrong data", id="shifted"),
    pytest.param(lambda _: RING - PAGE, "yields the wrong data", id="unused"),
    pytest.param(lambda _: RING - PAGE + 1, "malformed", id="beyond"),
    pytest.param(lambda _: 0xffffffff, "malformed", id="largest")])
def test_damaged_reference_does_not_reach_ram(qemu, damage, reason):
    def start(*more):
        return qemu.start("-m", "16", *more)

    data, bus, recorder = DATA[:8 * PAGE], qemu.bus(), recording.Recorder()
    primary = start(*bus.arguments)
    synchronize(qemu, primary, start(*QTEST, *INCOMING),
                connect=recorder.connect)
    for address in FIRST, SECOND:
        bus.write(address, data)
        primary.wait_committed()
    stream = damage_reference(recorder.finish(), SECOND + 4 * PAGE, damage)
    standby = start(*QTEST, *INCOMING)

    event = recording.replay(stream, standby)

    assert reason in event["reason"]
    assert standby.memory(len(data), FIRST) == data
    assert standby.memory(len(data), SECOND) == bytes(len(data))
