# SPDX-License-Identifier: GPL-2.0-or-later
"""With TLS, the primary sends full records, and a small checkpoint in one.

Each record costs a header, a tag and a call of the cipher.
"""

import pytest

from kmrtest import build
from kmrtest.engine import recording, tls
from kmrtest.engine.replicated import BLOCK, KIB, MIB, OUT, Vm, two_nodes

pytestmark = [pytest.mark.parallel, pytest.mark.ci]


def protect(qemu, vm, node):
    """Returns a function that counts the records which were sent so far."""
    recorder, keys = recording.Recorder(), tls.Keys("psk", qemu.path("keys"))
    vm.prepare(node, interval_ms=20)
    keys.use(node.machine, "server")
    keys.use(vm.primary.machine, "client")
    recorder.connect(vm.primary.machine, node.machine)
    vm.confirm()
    return lambda: tls.count_records(bytes(recorder.stream))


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


def test_stream_survives_key_updates(qemu, workdir, monkeypatch):
    """The next record is then in the engine's buffer, and not in the socket."""
    monkeypatch.setenv("LD_PRELOAD", build.shared_library(
        build.TESTS / "engine/key_update.c", workdir))
    a, b = two_nodes(qemu)
    protect(qemu, Vm(a), b)
    a.machine.wait_checkpoints(120, timeout=30)
    assert all("key updated" in n.machine.stderr_text() for n in (a, b))
