# SPDX-License-Identifier: GPL-2.0-or-later
"""KVM's dirty log and pending vCPU events, with firmware.S as the guest."""

import contextlib
import os
import re
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.engine import nested, qtest, two_vcpus
from kmrtest.engine.kept import KeepingNode, KeepingVm, keep_for, open_ram
from kmrtest.engine.machine import PAGE, assert_same_memory, dirty_ring_sizes
from kmrtest.engine.qtest import INCOMING, QTEST, TIMEOUT_S, synchronize
from kmrtest.engine.two_vcpus import (CMD_COALESCED, CMD_COPY, CMD_INIT,
                                      CMD_SIPI, CMD_SMI, CMD_WRITE,
                                      COMMAND_PORT, COUNTERS, EVENT_S,
                                      WRITER_MIB, assemble)
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

pytestmark = pytest.mark.nested_kvm

KVM_GET_REGS, IOC_WRITE = 0x8090ae81, 1  # from <linux/kvm.h> and <asm/ioctl.h>
# With chunks of 256 KiB, a small guest has as many as a large one.
SMALL_CHUNKS = ("-global", "migration.x-clear-bitmap-shift=6")
RING = ("-global", "kvm-accel.dirty-ring-size=1024")  # as kemarid writes it
STAGING, BURST_MIB = 64 << 20, 80


@pytest.fixture(scope="module")
def firmware(tmp_path_factory):
    return assemble(tmp_path_factory.mktemp("kvm"), WRITER_MIB)


class Guest(two_vcpus.Guest):
    def protect(self, *more, **settings):
        self.standby = self.qemu.start(*self.arguments, *more, *INCOMING)
        synchronize(self.qemu, self.primary, self.standby, **settings)
        self.primary.command("x-kemari-confirm", generation=2,
                             instance=self.primary.instance)

    def start_postcopy(self):
        self.standby = self.qemu.start(*self.arguments, *INCOMING)
        uri = "tcp:127.0.0.1:49300"  # The nested host has its own network.
        for one, other in ((self.standby, self.primary),
                           (self.primary, self.standby)):
            one.command("x-kemari-prepare", instance=one.instance,
                        peer=other.instance, generation=1, confirm=True,
                        timeout_ms=TIMEOUT_S * 1000)
            one.command("x-kemari-postcopy", uri=uri, hybrid=False)
        self.primary.wait_state("in-sync", timeout=TIMEOUT_S)
        self.primary.command("x-kemari-confirm", generation=2,
                             instance=self.primary.instance)

    def hand_over(self, ready):
        """`ready` is the state in which the standby may take over."""
        self.primary.command("x-kemari-handover", generation=3,
                             instance=self.primary.instance)
        self.primary.wait_state("handed-over", timeout=TIMEOUT_S)
        self.primary = self.standby
        self.primary.wait_state(ready, timeout=TIMEOUT_S)
        self.primary.command("x-kemari-takeover", generation=3,
                             instance=self.primary.instance)
        self.primary.wait_state("running", timeout=TIMEOUT_S)

    def assert_writes(self):
        before = self.count("WRITES")
        wait_for("the guest to write", lambda: self.count("WRITES") != before,
                 EVENT_S, 0.02)

    def assert_standby_is_equal(self):
        """Also asserts that the writer continues after a takeover."""
        self.primary.wait_checkpoints(3)
        self.assert_writes()
        self.primary.command("stop")
        self.primary.wait_checkpoints(3)
        assert_same_memory(self.primary, self.standby, self.mib)
        self.take_over()
        self.primary.command("cont")
        self.assert_writes()

    def take_over(self):
        self.primary.kill()
        self.primary = self.standby
        self.primary.command("x-kemari-takeover", generation=3,
                             instance=self.primary.instance)
        self.primary.wait_state("none")

    @contextlib.contextmanager
    def second_vcpu_starved(self):
        """Lets the second vCPU run only while the first one does not.

        They share a host CPU, and the first has a higher real-time priority.
        """
        first, second = (cpu["thread-id"] for cpu in
                         self.primary.command("query-cpus-fast"))
        threads = [0] + [int(thread) for one in (self.primary, self.standby)
                         for thread in
                         os.listdir(f"/proc/{one.process.pid}/task")]
        for thread in first, second:
            os.sched_setaffinity(thread, {min(os.sched_getaffinity(0))})
        try:
            schedule(threads, os.SCHED_FIFO, 3)
            schedule([second], os.SCHED_FIFO, 1)
            schedule([first], os.SCHED_FIFO, 2)
            self.primary.wait_committed()
            yield
        finally:
            schedule([first, second, *threads], os.SCHED_OTHER, 0)


def schedule(threads, policy, priority):
    for thread in threads:
        with contextlib.suppress(ProcessLookupError):
            os.sched_setscheduler(thread, policy, os.sched_param(priority))


@pytest.mark.parametrize("options, channels", [
    pytest.param((), 1, id="one_chunk"),
    pytest.param(SMALL_CHUNKS, 1, id="many_chunks"),
    pytest.param(SMALL_CHUNKS, 4, id="multifd")])
def test_initial_sync_sends_each_page_once(qemu, firmware, options, channels,
                                           record_property):
    guest = Guest(qemu, firmware, *options, mib=128)
    guest.protect(sync_channels=channels)
    ram = guest.primary.command("query-migrate")["ram"]
    ratio = (ram["duplicate"] + ram["normal"]) * PAGE / ram["total"]
    record_property("sent_per_page", round(ratio, 2))
    assert 1 <= ratio <= 1.1


@pytest.mark.parametrize("primary, standby, channels", [
    pytest.param((), (), 1, id="bitmap"),
    pytest.param((), RING, 4, id="multifd_to_ring"),
    pytest.param(RING, (), 4, id="multifd_from_ring")])
def test_dirty_log_misses_no_write(qemu, firmware, primary, standby, channels):
    guest = Guest(qemu, firmware, *SMALL_CHUNKS, mib=WRITER_MIB, first=primary)
    guest.out(COMMAND_PORT, CMD_WRITE)
    guest.protect(*standby, sync_channels=channels)
    for machine, ring in (guest.primary, primary), (guest.standby, standby):
        maps = Path(f"/proc/{machine.process.pid}/maps").read_text()
        assert dirty_ring_sizes(maps) == ([1024, 1024] if ring else [])
    ram = guest.primary.command("query-migrate")["ram"]
    assert bool(ram["multifd-bytes"]) == (channels > 1)
    guest.assert_standby_is_equal()


def test_interrupted_reset_of_the_dirty_ring(qemu, firmware, workdir,
                                             monkeypatch):
    """KVM may have left pages writable, so all of them are sent again."""
    trigger = workdir / "interrupt"
    monkeypatch.setenv("INTERRUPT_RESET", str(trigger))
    monkeypatch.setenv("LD_PRELOAD", build.shared_library(
        build.TESTS / "engine/ring_reset.c", workdir))
    guest = Guest(qemu, firmware, *RING, mib=WRITER_MIB)
    guest.out(COMMAND_PORT, CMD_WRITE)
    guest.protect()
    trigger.touch()
    wait_for("the interruption", lambda: not trigger.exists(), EVENT_S)
    guest.primary.wait_committed()
    assert "all memory counts as dirty" in guest.primary.stderr_text()
    guest.assert_standby_is_equal()


@pytest.mark.nested_kvm("amd")  # With Intel's PML, a ring has more reserve.
def test_overflow_of_the_dirty_ring(qemu, firmware):
    """A ring cannot hold the entries of two copies."""
    def has_overflowed():
        guest.send(CMD_COPY, CMD_COPY)
        return "ring has overflowed" in guest.primary.stderr_text()

    guest = Guest(qemu, firmware, *RING, mib=WRITER_MIB)
    guest.protect(interval_ms=2000)
    wait_for("an overflow", has_overflowed, TIMEOUT_S)
    guest.send(*[CMD_COPY] * 6)
    guest.out(COMMAND_PORT, CMD_WRITE)
    guest.assert_standby_is_equal()


@pytest.mark.parametrize("log", [(), RING], ids=["bitmap", "dirty_ring"])
def test_memory_map_changes(qemu, firmware, log):
    """QEMU reads the log of each memory slot before it replaces the slot."""
    def map_ram_over_a_rom(pam_register):
        guest.assert_writes()
        guest.out(0xcf8, 0x80000058, "w")
        guest.out(0xcfc + pam_register % 4, 0x33)
        guest.assert_writes()

    guest = Guest(qemu, firmware, *log, *keep_for(), mib=WRITER_MIB)
    guest.out(COMMAND_PORT, CMD_WRITE)
    guest.protect()
    map_ram_over_a_rom(0x5a)
    guest.assert_standby_is_equal()
    map_ram_over_a_rom(0x5b)


def assert_has_sent_parts(guest, pages_before):
    """The burst came all at once, and was larger than the staging buffer."""
    guest.primary.wait_committed()
    info = guest.primary.kemari()
    assert (info["pages"] - pages_before) * PAGE > STAGING
    assert info["overload"]["pauses"] > 0


def test_burst_of_a_vcpu(qemu, workdir):
    """With the bitmap, nothing stops a vCPU while the main loop is blocked."""
    guest = Guest(qemu, assemble(workdir, BURST_MIB), *keep_for(),
                  mib=BURST_MIB)
    guest.protect(staging=STAGING, interval_ms=2000)
    os.mkfifo(workdir / "fifo")
    with open_ram(guest.primary) as ram:
        def writes():
            return int.from_bytes(os.pread(ram.fileno(), 4, COUNTERS["WRITES"]),
                                  "little")

        guest.primary.wait_checkpoints(1)
        pages = guest.primary.kemari()["pages"]
        guest.out(COMMAND_PORT, CMD_WRITE)
        wait_for("the first write", writes, EVENT_S, 0.01)
        guest.primary.send("pmemsave", val=0, size=1, filename=workdir / "fifo")
        end = writes() + (BURST_MIB << 20) // PAGE
        wait_for("the burst", lambda: writes() > end, TIMEOUT_S, 0.2)
    (workdir / "fifo").read_bytes()
    guest.primary.receive("pmemsave")
    assert_has_sent_parts(guest, pages)
    guest.assert_standby_is_equal()


def test_burst_of_a_device(qemu, firmware):
    """The ring would stop a vCPU in time, but it does not limit DMA."""
    bus = qemu.bus()
    guest = Guest(qemu, firmware, *RING, mib=BURST_MIB,
                  first=bus.arguments[len(QTEST):])
    guest.protect(staging=STAGING)
    guest.out(COMMAND_PORT, CMD_WRITE)
    pages = guest.primary.kemari()["pages"]
    bus("memset", 2 << 20, BURST_MIB - 2 << 20, 1)
    assert_has_sent_parts(guest, pages)
    guest.assert_standby_is_equal()


@pytest.mark.parametrize("options", [SMALL_CHUNKS, RING],
                         ids=["bitmap", "dirty_ring"])
def test_dirty_logs_outlast_the_pair(qemu, firmware, options, monkeypatch):
    """The guest writes to a quarter of its memory during each event."""
    monkeypatch.setattr(qtest, "QTEST", ())
    a, b = (KeepingNode(qemu, name, 4 * WRITER_MIB, "-accel", "kvm", "-bios",
                        firmware, "-smp", "2", "-global",
                        "apic-common.vapic=off", *options) for name in "ab")
    vm = KeepingVm(a)
    a.machine.hmp(f"o /b {COMMAND_PORT:#x} {CMD_WRITE:#x}")
    vm.protect(b, interval_ms=200)
    for event in vm.hand_over, vm.lose_standby, vm.supersede:
        event()
        vm.protect(a if vm.primary is b else b, interval_ms=200)
        compared = vm.primary.machine.compared
        assert compared["scope"] == "logged"
        assert 0 < compared["differing"] < compared["compared"]
        assert compared["compared"] < compared["total"] / 2
        vm.assert_equal()


@pytest.mark.parametrize("ppm", [-1000, 100, 1000])
def test_tsc_frequency_must_fit(qemu, firmware, ppm):
    """The guest seems to come from another host. Only Bochs scales the TSC."""
    guest = Guest(qemu, firmware)
    for cpu in guest.primary.command("query-cpus-fast"):
        rate = {"path": cpu["qom-path"], "property": "tsc-frequency"}
        hz = guest.primary.command("qom-get", **rate)
        guest.primary.command("qom-set", **rate, value=hz + hz * ppm // 10**6)
    if abs(ppm) < 250 or nested.vendor() == "intel":
        guest.protect()
        guest.take_over()
    else:
        with pytest.raises(QemuError, match="TSC runs at .* can't be scaled"):
            guest.protect()
    guest.send(CMD_INIT)


def test_host_must_have_the_address_bits(qemu, firmware):
    guest = Guest(qemu, firmware,
                  "-cpu", "host,host-phys-bits=off,phys-bits=46")
    with pytest.raises(QemuError, match="46 physical address bits .* only 40"):
        guest.protect()
    guest.send(CMD_INIT)


def test_64_vcpus(qemu, firmware):
    guest = Guest(qemu, firmware, "-smp", "64", *RING)
    guest.protect(interval_ms=2000)
    guest.take_over()
    guest.send(CMD_INIT, CMD_SIPI)
    guest.expect("STARTS", 1)


@pytest.mark.parametrize("cells, log", [(1, RING), (2, ())],
                         ids=["dirty_ring", "numa"])
def test_huge_pages(qemu, firmware, cells, log):
    """The memory is locked and bound. It can't be kept, which does no harm."""
    Path("/proc/sys/vm/nr_hugepages").write_text(str(WRITER_MIB))
    options = ["-overcommit", "mem-lock=on", *keep_for(), *log]
    for cell in range(cells):
        options += ["-object", f"memory-backend-memfd,id=m{cell},hugetlb=on,"
                    f"size={WRITER_MIB // cells}M,prealloc=on,policy=bind,"
                    "host-nodes=0"]
        options += (["-numa", f"node,memdev=m{cell},cpus={cell}"] if cells > 1
                    else ["-M", "memory-backend=m0"])
    guest = Guest(qemu, firmware, *options, mib=WRITER_MIB)
    guest.out(COMMAND_PORT, CMD_WRITE)
    guest.protect(staging=STAGING, sync_channels=cells)
    guest.assert_standby_is_equal()
    assert guest.primary.memory_kib("HugetlbPages") == WRITER_MIB << 10


@pytest.mark.parametrize("way", ["takeover", "stopped", "handover", "postcopy"])
def test_coalesced_writes(qemu, firmware, way):
    """KVM has completed two writes, and no later access flushes its ring."""
    guest = Guest(qemu, firmware, *two_vcpus.E1000)
    guest.prepare_coalesced_writes()
    if way == "postcopy":
        guest.start_postcopy()
    else:
        guest.protect(interval_ms=2000)
        guest.primary.wait_checkpoints(1)

    guest.send(CMD_COALESCED)
    if way == "stopped":
        guest.primary.command("stop")
    if way in ("handover", "postcopy"):
        guest.hand_over("synchronized" if way == "postcopy" else "primary-lost")
    else:
        guest.primary.wait_committed()
        guest.take_over()

    guest.assert_coalesced_writes()


@pytest.fixture
def guest(qemu, firmware):
    """A protected guest whose second vCPU has started once."""
    guest = Guest(qemu, firmware)
    guest.send(CMD_INIT, CMD_SIPI)
    guest.expect("STARTS", 1)
    guest.protect()
    return guest


def test_checkpoints_write_no_register(guest, record_property):
    """Each freeze reads each vCPU once."""
    def ioctls():
        return [int(number, 16) for number in re.findall(
            r"type 0x(\w+),", guest.primary.stderr_text())]

    def trace(enable):
        guest.primary.command("trace-event-set-state", name="kvm_vcpu_ioctl",
                              enable=enable)

    guest.primary.wait_checkpoints(2)
    before = guest.primary.kemari()["checkpoint"]
    trace(True)
    guest.primary.wait_checkpoints(10)
    trace(False)
    at_most = guest.primary.kemari()["checkpoint"] - before + 1
    reads = ioctls().count(KVM_GET_REGS)
    writes = sum(number >> 30 == IOC_WRITE for number in ioctls())
    record_property("reads_and_writes", (reads, writes))
    assert 0 < reads <= 2 * at_most
    assert writes == 0


def test_late_vcpu(guest):
    """A vCPU that resumes late from a checkpoint gets its INIT, once."""
    for starts in range(2, 7):
        with guest.second_vcpu_starved():
            guest.send(CMD_INIT, CMD_SIPI)
        guest.expect("STARTS", starts)


def test_init_in_checkpoint(guest):
    """A checkpoint has the INIT of a vCPU that has not run since the last."""
    with guest.second_vcpu_starved():
        guest.send(CMD_INIT, CMD_SIPI)
        guest.primary.wait_committed()
        guest.primary.process.kill()
    guest.take_over()
    guest.expect("STARTS", 2)


def test_latched_init(guest):
    """An INIT that is latched in SMM survives checkpoints and a takeover."""
    guest.latch_init()
    guest.primary.wait_checkpoints(3)
    guest.take_over()
    guest.expect_latched_init()


def test_smi_before_sipi(guest):
    """KVM refuses to restore a pending SMI of a vCPU that waits for a SIPI."""
    guest.send(CMD_INIT)
    guest.primary.wait_committed()
    guest.send(CMD_SMI)
    guest.primary.wait_committed()
    guest.take_over()
    guest.send(CMD_SIPI)
    guest.expect("SMIS", 1)
    guest.expect("STARTS", 2)
