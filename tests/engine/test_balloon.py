# SPDX-License-Identifier: GPL-2.0-or-later
"""A balloon frees memory on each side, and its pages are not sent."""

import pytest

from kmrtest.engine import balloon
from kmrtest.engine.kept import FREE, KeepingNode, KeepingVm, keep_for
from kmrtest.engine.machine import PAGE, assert_same_memory
from kmrtest.engine.pair import BOOT_S
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import BLOCK, GIB, MIB, OUT, Vm, two_nodes
from kmrtest.engine.spare import SpareVm
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.wait import wait_for

pytestmark = pytest.mark.parallel

SIZE = 64 * MIB
MEMORY_MIB = (FREE + SIZE) // MIB
BACKINGS = {
    "kept": keep_for(), "anonymous": (),
    "memfd": ("-object", f"memory-backend-memfd,id=ram,size={MEMORY_MIB}M",
              "-M", "memory-backend=ram")}


def pages(size, step=PAGE):
    return range(FREE, FREE + size, step)


def resident(*nodes):
    return [(node.machine.memory_kib("RssAnon") +
             node.machine.memory_kib("RssShmem")) << 10 for node in nodes]


def assert_freed(before, size, *nodes):
    freed = list(map(int.__sub__, before, resident(*nodes)))
    assert min(freed) >= 0.9 * size, freed
    return freed


def protected(qemu, size, *arguments, used=True):
    a, b = two_nodes(qemu)
    for node in a, b:
        node.memory_mib = (FREE + size) // MIB
        node.arguments = [*arguments, *balloon.DEVICE]
    vm = Vm(a)
    for at in pages(size, 16 * MIB) if used else ():
        a.bus("memset", at, 16 * MIB, 1)
    a.machine.command("migrate-set-parameters", max_bandwidth=1 << 40)
    vm.protect(b, interval_ms=50, staging=64 * MIB)
    return vm, a, b


def settle(vm):
    """The standby applies a checkpoint after its acknowledgement."""
    vm.primary.machine.wait_checkpoints(3)


@pytest.mark.parametrize("backing, size", [
    pytest.param("kept", SIZE, marks=pytest.mark.ci), ("anonymous", SIZE),
    ("memfd", SIZE), ("kept", GIB)])
def test_inflation_frees_memory(qemu, backing, size, record_property):
    vm, a, b = protected(qemu, size, *BACKINGS[backing])
    before, sent = resident(a, b), a.machine.kemari()["bytes"]
    balloon.inflate(a.bus, pages(size))
    settle(vm)

    after = a.assert_state("protected")
    freed = assert_freed(before, size, a, b)
    record_property("freed_mib", [each // MIB for each in freed])
    record_property("sent_kib", (after["bytes"] - sent) >> 10)
    assert after["bytes"] - sent < size / 100
    assert after["overload"]["pauses"] == 0


@pytest.mark.parametrize("backing", ["kept", "anonymous"])
def test_unused_memory_is_neither_allocated_nor_throttled(qemu, backing):
    """It exceeds the staging buffer many times."""
    vm, a, b = protected(qemu, GIB, *BACKINGS[backing], used=False)
    before = resident(a, b)
    balloon.report(a.bus, FREE, GIB)
    settle(vm)

    assert max(map(int.__sub__, resident(a, b), before)) < 8 * MIB
    after = a.assert_state("protected")
    assert after["overload"]["pauses"] == 0
    assert after["shadows"]["examined"] < GIB // PAGE // 100


@pytest.mark.parametrize("backing", [
    pytest.param(keep_for(), id="kept", marks=pytest.mark.ci),
    pytest.param((), id="anonymous"),
    pytest.param(("-overcommit", "mem-lock=on"), id="locked")])
def test_discarded_page_is_used_again(qemu, backing):
    """That happens before its checkpoint, or after it."""
    vm, a, b = protected(qemu, SIZE, *backing)
    a.bus("memset", FREE, 8 * PAGE, 2)  # These pages get shadows.
    settle(vm)
    b.machine.freeze()
    balloon.inflate(a.bus, pages(16 * PAGE))
    for at in pages(16 * PAGE, 4 * PAGE):
        a.bus("writel", at, 0x02020202)
    b.machine.thaw()
    settle(vm)
    for at in pages(16 * PAGE, 3 * PAGE):
        a.bus("writel", at + 4, 0x02020202)
    settle(vm)
    assert_same_memory(a.machine, b.machine, MEMORY_MIB)


def test_source_of_a_disk_write_is_discarded(qemu):
    """The journal must not refer to that page."""
    vm, a, b = protected(qemu, SIZE, *keep_for())
    vm.complete((OUT, 0, BLOCK))
    for number in range(8):
        at = FREE + number * PAGE
        vm.complete((OUT, number * BLOCK, BLOCK), source=at)
        balloon.inflate(a.bus, [at])
    vm.assert_in_sync()
    assert b.read(0, 8 * BLOCK) == b"\1" * 8 * BLOCK


def test_spare_frees_memory(qemu):
    vm = SpareVm(qemu, MIB, MEMORY_MIB, [*keep_for(), *balloon.DEVICE])
    vm.add_spare()
    nodes = vm.primary, vm.standby, vm.spare
    before = resident(*nodes)
    balloon.inflate(vm.primary.bus, pages(SIZE))
    vm.wait_rounds()
    assert_freed(before, SIZE, *nodes)


def test_standby_logs_discards_for_the_spare(qemu):
    vm = SpareVm(qemu, MIB, MEMORY_MIB, [*keep_for(), *balloon.DEVICE])
    vm.add_spare()
    vm.feed(interval_ms=600000)
    vm.spare.machine.freeze()
    before = resident(vm.spare)
    balloon.inflate(vm.primary.bus, pages(SIZE))
    settle(vm)
    vm.fail_over()
    vm.spare.machine.thaw()
    vm.switch()
    settle(vm)
    assert_freed(before, SIZE, vm.standby)
    vm.assert_equal()


@pytest.mark.parametrize("sent_to", ["nobody", "another", "lost"])
def test_kept_memory_is_freed_by_the_next_pair(qemu, sent_to):
    """The discards were in no checkpoint, or in one that it has not applied."""
    def freezes():
        return a.machine.kemari()["freeze-us"]["count"]

    a, b, c = (KeepingNode(qemu, name, MEMORY_MIB, *balloon.DEVICE)
               for name in "abc")
    vm = KeepingVm(a)
    a.fill_memory()
    a.poke(FREE, bytes(SIZE // 2))  # The comparison finds these pages equal.
    vm.protect(b, interval_ms=10000)
    b.poke(FREE, bytes(SIZE // 2))
    if sent_to == "lost":
        b.machine.freeze()
    else:
        vm.lose_standby()
    if sent_to == "another":
        vm.protect(c, interval_ms=50)
    balloon.inflate(a.bus, pages(SIZE))
    if sent_to == "another":
        settle(vm)
    elif sent_to == "lost":
        before = freezes()
        a.machine.command("stop")
        poll("a checkpoint", lambda: freezes() > before)
        a.machine.command("cont")
    if sent_to != "nobody":
        vm.lose_standby()

    vm.protect(b, interval_ms=50)
    settle(vm)
    assert (a.machine.compared["scope"] == "logged") == (sent_to != "another")
    assert max(a.resident_bytes(), b.resident_bytes()) < 12 * MIB
    vm.assert_equal()


class LargeGuest(VmConfig):
    memory_mib = 1280


@pytest.mark.parametrize("compressed, limit_mib", [(False, 15), (True, 2)])
def test_linux_inflates(boot_guest, compressed, limit_mib, record_property):
    """Nearly all that is sent are the guest's writes to each `struct page`."""
    def resize(size):
        primary.command("balloon", value=size)
        wait_for("the balloon to reach its size",
                 lambda: primary.command("query-balloon")["actual"] == size,
                 BOOT_S, 0.1)

    pair = boot_guest(LargeGuest(
        load="idle", extras=("balloon",), qemu_args=keep_for(),
        kernel_args="workload.predirty=1100"))
    primary, size = pair.primary, LargeGuest.memory_mib * MIB
    primary.command("migrate-set-parameters", max_bandwidth=1 << 40)
    pair.configure(tls=None, compressed=compressed)
    pair.protect()
    before = primary.kemari()["bytes"]
    resize(size - GIB)
    primary.wait_checkpoints(3)

    sent = pair.assert_protected()["bytes"] - before
    record_property("sent_kib", sent >> 10)
    assert sent < limit_mib * MIB
    resize(size)
    pair.standby.kill()
    pair.release()
