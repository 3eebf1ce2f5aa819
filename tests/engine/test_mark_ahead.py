# SPDX-License-Identifier: GPL-2.0-or-later
"""The standby marks regions ahead of a busy writer, so few writes are held."""

import random

import pytest

from kmrtest.engine.qtest import poll
from kmrtest.engine.random_writer import RandomWriter
from kmrtest.engine.replicated import (BLOCK, GIB, OUT, REGION, TIB, Vm,
                                       two_nodes)

pytestmark = [pytest.mark.parallel, pytest.mark.ci]

SIZE = 4 * GIB


def write(qemu, regions, clean_ms=600000):
    """Returns the VM, and the number of held writes."""
    a, b = two_nodes(qemu, SIZE)
    vm = Vm(a)
    vm.protect(b, clean_ms=clean_ms)
    for region in regions:
        vm.complete((OUT, region * REGION, BLOCK))
    vm.wait_committed()
    return vm, a.machine.kemari()["hold-us"]["count"]


def scattered(count):
    return random.Random(0).sample(range(SIZE // REGION), count)


def test_light_writer_marks_nothing_ahead(qemu):
    vm, _ = write(qemu, scattered(60))
    assert vm.standby.disk()["dirty"] == 60 * REGION


def test_random_writer_is_rarely_held(qemu):
    vm, held = write(qemu, scattered(300))
    assert held < 200  # A full journal may hold some, too.
    assert vm.primary.disk()["dirty"] == 300 * REGION


def random_writer(qemu, size):
    a, b = two_nodes(qemu, size)
    a.memory_mib = b.memory_mib = 32
    vm = Vm(a)
    vm.protect(b, clean_ms=600000)
    return vm, RandomWriter(vm, size)


def test_marks_cover_a_large_disk(qemu):
    vm, writer = random_writer(qemu, 256 * GIB)
    writer.write(6400)
    vm.wait_committed()
    assert vm.standby.disk()["dirty"] > 0.95 * 256 * GIB


def test_marks_are_bounded_by_the_writes(qemu):
    """They lengthen the resync after a failure of the primary."""
    vm, writer = random_writer(qemu, 2 * TIB)
    writer.write(1600)
    vm.wait_committed()
    assert 64 * GIB < vm.standby.disk()["dirty"] <= 17 * 1600 * REGION


def test_marks_are_renewed_before_they_run_out(qemu):
    vm, _ = write(qemu, range(12))
    assert vm.standby.disk()["dirty"] == (12 + 11) * REGION


def test_handover_clears_the_unused_marks(qemu):
    vm, _ = write(qemu, range(12))
    assert vm.standby.disk()["dirty"] > 12 * REGION
    vm.command(vm.primary, "handover")
    vm.primary.machine.wait_state("handed-over")
    assert vm.standby.disk()["dirty"] == 12 * REGION


def test_unused_marks_expire(qemu):
    vm, _ = write(qemu, range(12), clean_ms=500)
    poll("an empty bitmap", lambda: not vm.standby.disk()["dirty"])
    vm.standby.machine.freeze()
    vm.submit((OUT, 12 * REGION, BLOCK))
    assert vm.is_held()


def test_write_of_an_isolated_primary_is_resynced(qemu):
    vm, held = write(qemu, range(12))
    old = vm.primary
    assert held < 12
    vm.take_over()
    vm.complete((OUT, 14 * REGION, BLOCK))
    old.kill()
    vm.swap_roles()
    vm.protect(old)
    vm.assert_in_sync()
