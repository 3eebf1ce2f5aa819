# SPDX-License-Identifier: GPL-2.0-or-later
"""Neither lost standbys nor checkpoints make a QEMU leak memory."""

import subprocess
import time

import pytest

from kmrtest.campaign import leaks
from kmrtest.engine.kept import KeepingNode, KeepingVm
from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.engine.replicated import BLOCK, FLUSH, OUT
from kmrtest.engine.tls import Keys

pytestmark = pytest.mark.parallel

ROUNDS = 9
WRITES_PER_ROUND = 150
MIN_ALLOCATION_BYTES = 32  # of glibc's malloc


def test_lost_standbys_leak_nothing(qemu, workdir, monkeypatch):
    a, b = (KeepingNode(qemu, name, 32) for name in "ab")
    sanitizer = subprocess.check_output(
        ["gcc", "-print-file-name=liblsan.so"], text=True).strip()
    with monkeypatch.context() as environment:
        environment.setenv("LD_PRELOAD", sanitizer)
        environment.setenv("G_SLICE", "always-malloc")
        environment.setenv("LSAN_OPTIONS", f"log_path={workdir}/leaks:"
                           "fast_unwind_on_malloc=0:malloc_context_size=8")
        vm = KeepingVm(a)
    vm.keys = Keys("psk", workdir / "psk")
    for _ in range(5):
        vm.protect(b)
        vm.complete((OUT, 0, BLOCK))
        vm.submit((OUT, 0, 16 * BLOCK))
        vm.lose_standby()
        vm.wait_done()
    a.machine.process.terminate()
    status = a.machine.process.wait(TIMEOUT_S)
    for report in workdir.glob("leaks.*"):
        print(report.read_text())
    assert status == 0


def test_checkpoints_leak_nothing(qemu, workdir, monkeypatch, record_property):
    """This also finds memory that is still reachable, unlike LeakSanitizer."""
    def sample(node):
        pid = node.machine.process.pid
        return leaks.usage(f"/proc/{pid}")._replace(
            heap_kib=leaks.heap_kib(workdir / f"heap.{pid}"))

    leaks.build_heap_probe(workdir / "probe.so")
    monkeypatch.setenv("LD_PRELOAD", f"{workdir}/probe.so")
    monkeypatch.setenv("HEAP_USAGE", f"{workdir}/heap")
    monkeypatch.setenv("HEAP_USAGE_OF", "qemu-system-*")
    a, b = (KeepingNode(qemu, name, 32) for name in "ab")
    vm = KeepingVm(a)
    vm.keys = Keys("psk", workdir / "psk")
    vm.protect(b)
    samples = []
    for _ in range(ROUNDS):
        for number in range(WRITES_PER_ROUND):
            vm.complete((OUT, number * BLOCK, BLOCK), (FLUSH, 0, 0))
            vm.primary.machine.wait_checkpoints(1)
        time.sleep(1.5)  # The probe reports once a second.
        samples.append((sample(a), sample(b)))
    print(*samples, sep="\n")
    smallest_leak = ROUNDS // 3 * WRITES_PER_ROUND * MIN_ALLOCATION_BYTES
    for role, series in zip(("primary", "standby"), zip(*samples)):
        growth = leaks.growth(series)
        record_property(f"{role}_kib", growth.heap_kib)
        assert growth.fds <= 0, role
        assert growth.heap_kib * 1024 < smallest_leak / 2, role
