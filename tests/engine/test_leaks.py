# SPDX-License-Identifier: GPL-2.0-or-later
"""LeakSanitizer finds nothing in a primary that has lost its standbys."""

import subprocess

import pytest

from kmrtest.engine.kept import KeepingNode, KeepingVm
from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.engine.replicated import BLOCK, OUT
from kmrtest.engine.tls import Keys

pytestmark = pytest.mark.parallel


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
