# SPDX-License-Identifier: GPL-2.0-or-later
"""A pair's buffers take memory only when used, and may fail to be mapped."""

import resource

import pytest

from kmrtest.engine.kept import FREE
from kmrtest.engine.machine import assert_same_memory
from kmrtest.engine.replicated import BLOCK, MIB, OUT, Vm, two_nodes
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.parallel

UNLIMITED = resource.RLIM_INFINITY


def start(qemu, memory_mib, *arguments):
    a, b = two_nodes(qemu)
    for node in a, b:
        node.memory_mib, node.arguments = memory_mib, arguments
    vm = Vm(a)
    a.machine.command("migrate-set-parameters", max_bandwidth=1 << 40)
    return vm, a, b


def limit_mappings(node, mib):
    """Lets QEMU map `mib` more, as vm.overcommit_memory = 2 may."""
    limit = (node.machine.memory_kib("VmData") << 10) + mib * MIB
    resource.prlimit(node.machine.process.pid, resource.RLIMIT_DATA,
                     (limit, UNLIMITED))


def assert_gets_a_standby(vm, a, b):
    resource.prlimit(a.machine.process.pid, resource.RLIMIT_DATA,
                     (UNLIMITED, UNLIMITED))
    vm.lose_standby()
    vm.complete((OUT, 0, BLOCK))
    vm.protect(b)
    vm.assert_in_sync()
    assert_same_memory(a.machine, b.machine, 64)


def test_locked_memory_fills_no_buffer(qemu, record_property):
    """The stacks of new threads are filled, and have 8 MiB each."""
    vm, a, b = start(qemu, 512, "-overcommit", "mem-lock=on")
    vm.prepare(b)
    before = [node.machine.memory_kib("VmHWM") for node in (a, b)]
    vm.migrate()
    vm.confirm()
    vm.assert_in_sync()
    grown = [(node.machine.memory_kib("VmHWM") - kib) >> 10
             for node, kib in zip((a, b), before)]
    record_property("grown_mib", grown)
    assert max(grown) < 64


# A guest of 1 GiB has 128 MiB of shadows. Each list of records has 80 MiB.
@pytest.mark.parametrize("mib", [
    pytest.param(64, id="shadows", marks=pytest.mark.ci),
    pytest.param(192, id="resync"), pytest.param(272, id="message")])
def test_unmappable_buffer_ends_only_the_synchronization(qemu, mib):
    vm, a, b = start(qemu, 1024)
    vm.prepare(b)
    limit_mappings(a, mib)
    vm.migrate()
    with pytest.raises(QemuError, match="cannot map"):
        vm.confirm()
    assert_gets_a_standby(vm, a, b)


def test_unmappable_staging_buffer_ends_only_the_pair(qemu):
    vm, a, b = start(qemu, 64)
    vm.protect(b, interval_ms=100)
    vm.assert_in_sync()
    limit_mappings(a, 20)
    a.bus("memset", FREE, 8 * MIB, 1)
    vm.wait_committed()
    b.machine.freeze()
    for at in range(FREE, 64 * MIB, MIB):
        a.bus("memset", at, MIB, 2)
    b.machine.thaw()
    assert "cannot map" in a.machine.wait_state("holding")["reason"]
    assert_gets_a_standby(vm, a, b)


def test_standby_names_its_unmappable_buffer(qemu):
    vm, a, b = start(qemu, 64)
    vm.prepare(b)
    limit_mappings(b, 64)
    vm.migrate()
    assert "cannot map" in b.machine.wait_state("failed")["reason"]
    assert_gets_a_standby(vm, a, b)
