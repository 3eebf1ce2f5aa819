# SPDX-License-Identifier: GPL-2.0-or-later
"""Bugs that only KVM shows."""

import ctypes
import os
import time

import pytest

from kmrtest.engine.bare_metal import counters, wait_progress
from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

pytestmark = pytest.mark.nested_kvm

PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
WAIT_ALL = 0x40000000  # With __WALL, waitpid() also waits for threads.
PAUSE_ONCE, PAUSE_REPEATEDLY = "o/b 0x81 1", "o/b 0x81 2"  # See pause.S.


@pytest.fixture
def boot(qemu, kernel):
    def start(name, *arguments):
        machine = qemu.start("-accel", "kvm", "-M", "pc", "-m", "16",
                             "-kernel", kernel(name), *arguments)
        wait_for("the guest to start", lambda: counters(machine)[0], TIMEOUT_S)
        return machine

    return start


def ptrace(request, thread):
    if ctypes.CDLL(None, use_errno=True).ptrace(request, thread, None, None):
        raise OSError(ctypes.get_errno(), f"ptrace of thread {thread}")


def suspend(thread):
    """Stops one thread until PTRACE_DETACH, as a busy host may."""
    ptrace(PTRACE_SEIZE, thread)
    ptrace(PTRACE_INTERRUPT, thread)
    os.waitpid(thread, WAIT_ALL)


def test_loaded_tsc(qemu, boot, bug):
    """The TSC goes backwards when a state is loaded."""
    snapshots = qemu.image("snapshots", 512, "qcow2")
    machine = boot("tsc", "-drive", f"if=none,file={snapshots}")
    # loadvm resets the TSC first. Sometimes the snapshot's TSC is less than a
    # second ahead of that, and KVM then ignores it.
    for _ in range(30):
        time.sleep(0.3)
        assert machine.hmp("savevm state", TIMEOUT_S) == ""
        assert machine.hmp("loadvm state", TIMEOUT_S) == ""
        wait_progress(machine, 20)
        if went_back := counters(machine)[1]:
            break
    with bug():
        assert not went_back, "the guest has read a smaller TSC"


def test_two_pausers(boot, bug):
    """Two threads that pause the vCPUs at once deadlock."""
    machine = boot("pause", "-smp", "2")
    slow_vcpu = machine.command("query-cpus-fast")[1]["thread-id"]
    suspend(slow_vcpu)
    try:
        assert machine.hmp(PAUSE_ONCE) == ""
        time.sleep(2)  # The first vCPU now waits for the slow one.
        machine.send("system_reset")
        time.sleep(2)  # The main thread waits for it too.
        suspend(machine.process.pid)
    finally:
        ptrace(PTRACE_DETACH, slow_vcpu)
    time.sleep(2)  # The first vCPU finishes, and resumes both.
    ptrace(PTRACE_DETACH, machine.process.pid)
    with bug(QemuError, "timed out"):
        machine.receive("system_reset")
        machine.run_state()


def test_watchdog_nmi(boot, bug):
    """A watchdog's NMI deadlocks a thread that pauses the vCPUs."""
    machine = boot("pause", "-device", "ib700",
                   "-action", "watchdog=inject-nmi")
    with bug(QemuError, "timed out"):
        assert machine.hmp(PAUSE_REPEATEDLY) == ""
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            wait_progress(machine, 20)
