# SPDX-License-Identifier: GPL-2.0-or-later
"""Counts the costs that only KVM has, with sleeper.S as the guest.

These tests change kernel settings of the L1 host.
"""

import contextlib
import os
import re
from pathlib import Path

import pytest

from kmrtest.engine import bare_metal, qtest
from kmrtest.engine.chain import Chain
from kmrtest.engine.kept import keep_for, open_ram, reuse
from kmrtest.engine.machine import PAGE, assert_same_memory
from kmrtest.engine.ptrace import trace_and_kill
from kmrtest.wait import wait_for

pytestmark = pytest.mark.nested_kvm

EVENT_S = 30  # An interrupt that takes longer is lost.
BOOTED, PING, READ, START_PIT = 0, 0x40, 0x41, 0x42  # the firmware's vectors
COUNTS, STRIDE, DATA, END = 0x1000, 0x1100, 4 << 20, 36 << 20
DATA_PAGES, HUGE_PAGE = (END - DATA) // PAGE, 2 << 20
MSI_ADDRESS = 0xfee00000
KVM_GET_REGS, KVM_GET_LAPIC = 0x8090ae81, 0x8400ae8e  # from <linux/kvm.h>
TRACING = Path("/sys/kernel/debug/tracing")
SHMEM_THP = Path("/sys/kernel/mm/transparent_hugepage/shmem_enabled")


@pytest.fixture(scope="module")
def firmware(tmp_path_factory):
    return bare_metal.assemble(
        Path(__file__).with_name("sleeper.S"),
        tmp_path_factory.mktemp("costs") / "firmware", bare_metal.ROM,
        BOOTED=BOOTED, PING=PING, READ=READ, START_PIT=START_PIT,
        COUNTS=COUNTS, STRIDE=STRIDE, DATA=DATA, END=END)


class Guest(Chain):
    """Its memory is kept, as by default. A new standby reuses `kept_ram`."""

    kept_ram = None

    def __init__(self, qemu, firmware, *more, size=DATA):
        super().__init__(qemu, "-accel", "kvm", "-cpu", "host", "-no-reboot",
                         "-bios", firmware, "-m", f"{size}B", *keep_for(),
                         "-global", "apic-common.vapic=off", *more)
        self.expect(BOOTED, 1)

    def _start(self, *more):
        bus = self._qemu.bus()
        machine = super()._start(*bus.arguments[len(qtest.QTEST):], *more)
        machine.bus = bus
        if self.kept_ram:
            reuse(machine, self.kept_ram)
        return machine

    @contextlib.contextmanager
    def swapping_roles(self):
        """Takes over. At the end, a new standby reuses the primary's memory."""
        def compare_and_migrate(primary, standby):
            uri = "unix:" + self._qemu.path("stream")
            primary.command("x-kemari-compare-ram", peer=standby.instance)
            standby.command("migrate-incoming", uri=uri)
            primary.command("migrate", uri=uri)

        old = self.primary
        with open_ram(old) as self.kept_ram:
            self.take_over()
            old.send("x-kemari-retire")
            assert old.process.wait(qtest.TIMEOUT_S) == 0
            yield
            self.protect(connect=compare_and_migrate, interval_ms=500)

    def vcpu_threads(self):
        return [cpu["thread-id"]
                for cpu in self.primary.command("query-cpus-fast")]

    def count(self, vector):
        return self.primary.bus("readb", COUNTS + vector)

    def expect(self, vector, count):
        wait_for(f"interrupt {count} of vector {vector:#x}",
                 lambda: self.count(vector) >= count, EVENT_S, 0.05)

    def send(self, vector):
        self.primary.bus("writel", MSI_ADDRESS, vector)

    def call(self, vector):
        before = self.count(vector)
        self.send(vector)
        self.expect(vector, before + 1)

    def read(self, stride=PAGE):
        self.primary.bus("writel", STRIDE, stride)
        self.call(READ)

    def faults(self):
        """Returns the EPT or NPT faults since the start of this QEMU."""
        [vcpu] = self.primary.command("query-stats", target="vcpu")
        return next(each["value"] for each in vcpu["stats"]
                    if each["name"] == "pf_fixed")

    def pages_captured_for_a_read(self):
        self.primary.wait_committed()
        before = self.primary.kemari()["shadows"]["examined"]
        self.read()
        self.primary.wait_committed()
        return self.primary.kemari()["shadows"]["examined"] - before


@contextlib.contextmanager
def kernel_calls(*functions):
    """Yields a list, which gets the thread and the function of each call."""
    calls, enable = [], TRACING / "events/kprobes/enable"
    (TRACING / "kprobe_events").write_text(
        "".join(f"p:{name} {name}\n" for name in functions))
    (TRACING / "trace").write_text("")
    enable.write_text("1")
    try:
        yield calls
    finally:
        enable.write_text("0")
    calls += [(int(thread), name) for thread, name in re.findall(
        r"-(\d+) +\[.*: (\w+): \(", (TRACING / "trace").read_text())]


def test_freeze_leaves_each_vcpu_in_its_thread(qemu, firmware, record_property):
    """Only an Intel host with two CPUs can also show the VMCLEAR IPIs."""
    guest = Guest(qemu, firmware, "-smp", "4")
    guest.protect(trial_ms=600000)  # A trial load would count, too.
    vcpus, cpus = guest.vcpu_threads(), os.sched_getaffinity(0)
    for thread in map(int, os.listdir(f"/proc/{vcpus[0]}/task")):
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(thread,
                                 {max(cpus) if thread in vcpus else min(cpus)})
    guest.primary.wait_checkpoints(2)
    functions = ["vcpu_load"]
    if len(cpus) > 1 and Path("/sys/module/kvm_intel").exists():
        functions.append("__loaded_vmcs_clear")

    with kernel_calls(*functions) as calls:
        last = guest.primary.kemari()["checkpoint"] + 10
        while guest.primary.kemari()["checkpoint"] < last:
            guest.send(PING)

    own = {(thread, "vcpu_load") for thread in vcpus}
    others = [call[1] for call in calls if call not in own]
    counts = {name: others.count(name) for name in functions}
    record_property("foreign_calls", counts)
    assert own <= set(calls)
    assert not any(counts.values()), counts


def test_freeze_reads_each_apic_once(qemu, firmware):
    """The BQL is kept while the registers are read, so that suffices."""
    guest = Guest(qemu, firmware, "-smp", "2")
    guest.protect(trial_ms=600000)
    with kernel_calls("kvm_apic_get_state", "kvm_arch_vcpu_ioctl_get_regs") \
            as calls:
        guest.primary.wait_checkpoints(10)
    for thread in guest.vcpu_threads():
        apics, registers = (calls.count((thread, name)) for name in (
            "kvm_apic_get_state", "kvm_arch_vcpu_ioctl_get_regs"))
        assert registers >= 9 and abs(apics - registers) <= 1


@contextlib.contextmanager
def last_freeze(guest):
    """Stops a freeze after its read of the APIC, and takes over from it.

    The guest must then get a PING that it has not yet handled.
    """
    with trace_and_kill(*guest.vcpu_threads()) as run_past:
        run_past(KVM_GET_REGS)
        run_past(KVM_GET_LAPIC)
        yield
        run_past(KVM_GET_REGS)
    guest.kill()
    assert guest.standby.bus("readb", COUNTS + PING) == 0
    guest.take_over()
    guest.primary.command("cont")
    guest.expect(PING, 1)


def test_interrupt_after_a_monitor_has_read_the_registers(qemu, firmware):
    """QEMU's copy of the APIC is then older than the interrupt."""
    guest = Guest(qemu, firmware)
    guest.protect()
    guest.primary.command("stop")
    guest.primary.command("human-monitor-command",
                          command_line="info registers")
    guest.send(PING)
    guest.primary.wait_committed()
    guest.fail_over()
    assert guest.count(PING) == 0
    guest.primary.command("cont")
    guest.expect(PING, 1)


def test_irqfd_after_the_last_read(qemu, firmware):
    """An iothread completes a request while the freeze has the BQL."""
    table, request, status = 0xe0000000, 0x110000, 0x111000
    guest = Guest(
        qemu, firmware, "-object", "iothread,id=io", "-blockdev",
        f"null-co,node-name=slow,read-only=on,latency-ns={5 * 10**9}",
        "-device",
        "virtio-blk-pci,drive=slow,iothread=io,addr=5,disable-modern=on",
        "-trace", "virtio_notify_irqfd")
    guest.protect()
    bus = guest.primary.bus
    bus.write_config(5, 0, {0x14: table, 0x04: 6, 0x40: 1 << 31})  # MSI-X
    for word, value in enumerate((MSI_ADDRESS, 0, PING, 0)):
        bus("writel", table + 4 * word, value)
    qtest.submit(bus, 0, (request, 16, qtest.NEXT, 1),
                 (status, 513, qtest.WRITE, 0), vector=0)

    def is_signaled():
        return "virtio_notify_irqfd" in guest.primary.stderr_text()

    with last_freeze(guest):
        assert not is_signaled()
        wait_for("the request to complete", is_signaled, EVENT_S)


def test_takeover_repeats_the_interrupt_of_the_pit(qemu, firmware):
    """So a one-shot timer that expires during a freeze is not lost."""
    guest = Guest(qemu, firmware)
    guest.call(START_PIT)
    guest.protect()
    guest.primary.wait_committed()
    count = guest.count(PING)
    guest.primary.wait_checkpoints(3)
    assert guest.count(PING) == count > 0
    guest.fail_over()
    guest.expect(PING, count + 1)


@pytest.fixture
def start_reader(qemu, firmware):
    """A function that starts a protected guest with 32 MiB of data."""
    def start(shmem_thp, *more):
        SHMEM_THP.write_text(shmem_thp)
        guest = Guest(qemu, firmware, *more, size=END)
        guest.primary.bus("memset", DATA, END - DATA, 1)
        guest.protect()
        return guest

    yield start
    SHMEM_THP.write_text("never")


def test_faults_after_a_failover(start_reader, record_property):
    guest = start_reader("advise")
    guest.fail_over()
    guest.read()
    record_property("faults", guest.faults())
    assert guest.faults() <= 100


@pytest.mark.parametrize("ring", [0, 1024])
def test_reads_after_a_failover_are_not_captured(start_reader, ring,
                                                 record_property):
    """One access maps a huge page, which the next dirty log only splits.

    That log lacks the writes since the failover, so all pages are compared.
    """
    guest = start_reader("advise", "-global",
                         f"kvm-accel.dirty-ring-size={ring}")
    with guest.swapping_roles():
        guest.read(stride=HUGE_PAGE)
        guest.primary.bus("writeb", DATA, 2)
    pages = guest.pages_captured_for_a_read()
    record_property("pages", pages)
    assert pages < DATA_PAGES / 16
    assert guest.primary.compared["scope"] == "unlogged"
    assert_same_memory(guest.primary, guest.standby, END >> 20)


def test_handover_keeps_the_dirty_log(start_reader):
    guest = start_reader("advise")
    guest.hand_over()
    with guest.swapping_roles():
        guest.call(PING)
    assert guest.primary.compared["scope"] == "logged"


def test_small_pages_cost_one_fault_and_one_copy(start_reader, record_property):
    guest = start_reader("never")
    guest.fail_over()
    guest.protect(interval_ms=500)
    pages = [guest.pages_captured_for_a_read() for _ in range(2)]
    record_property("pages", pages)
    record_property("faults", guest.faults())
    assert max(pages[0], guest.faults()) < DATA_PAGES * 17 / 16
    assert pages[1] < DATA_PAGES / 16
