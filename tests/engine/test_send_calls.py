# SPDX-License-Identifier: GPL-2.0-or-later
"""With TLS, the primary sends full records, and a small checkpoint in one.

GnuTLS makes one system call for each record, so the tests count the records.
"""

import struct

import pytest

from kmrtest.engine import recording, tls
from kmrtest.engine.replicated import BLOCK, KIB, MIB, OUT, Vm, two_nodes

pytestmark = [pytest.mark.parallel, pytest.mark.ci]

HEADER = struct.Struct(">3xH")  # RFC 8446, section 5.1


def protect(qemu, vm, node):
    """Returns a function that counts the records which were sent so far."""
    def count():
        stream, at, records = bytes(recorder.stream), 0, 0
        while at + HEADER.size <= len(stream):
            at += HEADER.size + HEADER.unpack_from(stream, at)[0]
            records += 1
        return records

    recorder, keys = recording.Recorder(), tls.Keys("psk", qemu.path("keys"))
    vm.prepare(node, interval_ms=20)
    keys.use(node.machine, "server")
    keys.use(vm.primary.machine, "client")
    recorder.connect(vm.primary.machine, node.machine)
    vm.confirm()
    return count


def test_memory_is_copied_in_full_records(qemu, record_property):
    a, b = two_nodes(qemu)
    vm = Vm(a)
    a.bus("memset", 4 * MIB, 12 * MIB, 1)
    records = protect(qemu, vm, b)()
    record_property("records", records)
    assert records < 1.5 * 12 * MIB / (16 * KIB)


def test_small_checkpoint_is_one_record(qemu, record_property):
    a, b = two_nodes(qemu)
    vm = Vm(a)
    count = protect(qemu, vm, b)
    vm.complete((OUT, 0, BLOCK), filler=1)
    vm.wait_committed()
    first, before = a.machine.kemari()["checkpoints"], count()
    for _ in range(10):
        vm.complete((OUT, 0, BLOCK), filler=1)
        vm.wait_committed()
    records = count() - before
    checkpoints = a.machine.kemari()["checkpoints"] - first
    record_property("records_per_checkpoint", records / checkpoints)
    assert records <= checkpoints + 1  # One may be in flight.
