# SPDX-License-Identifier: GPL-2.0-or-later
"""Bugs of the emulated CPU. The races among them need two idle cores."""

import subprocess
import time

import pytest

from kmrtest.engine.bare_metal import counters, wait_progress
from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.qmp import QemuError

MACHINE = ("-accel", "tcg,thread=multi", "-M", "pc", "-m", "64")
DEBUG_EXIT = ("-device", "isa-debug-exit,iobase=0xf4,iosize=4")
SVM_EXIT_VMMCALL = 0x81


def survives(machine, seconds):
    try:
        machine.process.wait(seconds)
    except subprocess.TimeoutExpired:
        return True
    return False


def test_wrong_section(qemu, kernel, bug):
    """A vCPU aborts when another one changes the memory map."""
    machine = qemu.start(*MACHINE, "-smp", "2", "-kernel", kernel("sections"))
    with bug():
        assert survives(machine, 10), machine.stderr_text()


def test_gpu_reset(qemu, kernel, bug):
    """The main loop and a vCPU that resets a virtio-gpu wait for each other."""
    machine = qemu.start(*MACHINE, "-device", "virtio-gpu-pci,addr=5",
                         "-kernel", kernel("gpu-reset"))
    wait_progress(machine)
    with bug(QemuError, match="timed out"):
        for _ in range(300):
            machine.command("stop")
            machine.command("cont")
        wait_progress(machine)


def test_busy_tss(qemu, kernel, bug):
    """Permitted port I/O raises #GP (0x4d) in a nested guest."""
    machine = qemu.start(*MACHINE, *DEBUG_EXIT, "-cpu", "qemu64,+svm", "-S",
                         "-kernel", kernel("busy-tss"))
    machine.send("cont")
    exit_code = machine.process.wait(TIMEOUT_S) >> 1
    with bug():
        assert exit_code == SVM_EXIT_VMMCALL & 0x7f


def test_unlocked_cr8(qemu, kernel, bug):
    """QEMU aborts when a nested guest unmasks a virtual interrupt by CR8."""
    machine = qemu.start(*MACHINE, *DEBUG_EXIT, "-S", "-kernel", kernel("cr8"),
                         "-cpu", "qemu64,+svm,+cr8legacy")
    machine.send("cont")
    exit_code = machine.process.wait(TIMEOUT_S) >> 1
    with bug(match="bql_locked"):
        assert exit_code == SVM_EXIT_VMMCALL & 0x7f, machine.stderr_text()


def test_ignored_global(qemu, bug):
    """-global does not set a property of the accelerator."""
    machine = qemu.start(*MACHINE, "-S",
                         "-global", "tcg-accel.one-insn-per-tb=on")
    with bug(match="invalid class name"):
        assert "one-insn-per-tb: on" in machine.hmp("info jit"), \
            machine.stderr_text()


def test_resume_flag(qemu, kernel, bug):
    """An external interrupt sets EFLAGS.RF, as only a fault should."""
    machine = qemu.start(*MACHINE, *DEBUG_EXIT, "-S",
                         "-kernel", kernel("resume-flag"))
    machine.send("cont")
    status = machine.process.wait(TIMEOUT_S)
    assert status in (1, 3)
    with bug():
        assert not status >> 1


def test_lost_interrupt(qemu, kernel, bug):
    """A guest with one vCPU misses a virtio interrupt."""
    machine = qemu.start(
        *MACHINE, "-blockdev", "null-co,node-name=disk", "-device",
        "virtio-blk-pci,drive=disk,addr=5,disable-modern=on,queue-size=1024",
        "-kernel", kernel("barrier"))
    requests = lost = 0
    while requests < 600000 and not lost:
        wait_progress(machine, 20)
        time.sleep(0.5)
        requests, lost = counters(machine)
    with bug():
        assert not lost, f"{lost} interrupts were lost in {requests} requests"


@pytest.mark.parametrize("variant", ["stock"])
@pytest.mark.timeout(3600)
def test_lost_paging(qemu, kernel, bug):
    """Not fixed: a vCPU loses nested paging when another restores its FPU."""
    machine = qemu.start(*MACHINE, *DEBUG_EXIT, "-cpu", "qemu64,+svm,+npt",
                         "-smp", "2", "-no-reboot", "-S",
                         "-kernel", kernel("paging"))
    machine.send("cont")
    symptoms = {1: "the host ran as its own guest",
                3: "the nested guest ran in its host's memory"}
    with bug():
        assert survives(machine, TIMEOUT_S), \
            symptoms.get(machine.process.returncode, "the guest crashed")
        machine.receive("cont")
        wait_progress(machine, 20)
