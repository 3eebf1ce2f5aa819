# SPDX-License-Identifier: GPL-2.0-or-later
"""Bugs that only KVM shows."""

import contextlib
import ctypes
import os
import time

import pytest

from kmrtest import build
from kmrtest.engine import bare_metal, nested, saved_state, two_vcpus
from kmrtest.engine.bare_metal import counters, wait_progress
from kmrtest.engine.machine import PAGE
from kmrtest.engine.migration import (BANDWIDTH, migrate, save, switchover,
                                      wait_migrated, wait_status)
from kmrtest.engine.qtest import INCOMING, TIMEOUT_S
from kmrtest.engine.two_vcpus import CMD_COALESCED, CMD_INIT, CMD_SIPI, CMD_SMI
from kmrtest.qmp import QemuError
from kmrtest.wait import Timeout, wait_for

pytestmark = pytest.mark.nested_kvm

PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
WAIT_ALL = 0x40000000  # With __WALL, waitpid() also waits for threads.
PAUSE_ONCE, PAUSE_REPEATEDLY = "o/b 0x81 1", "o/b 0x81 2"  # See pause.S.
# With a kvmclock, the command cont waits for the thread of each vCPU.
NO_KVMCLOCK = "-M", "pc-i440fx-5.1", "-cpu", "host,kvm=off"
PM_PORT = 0xb000
KVMCLOCK = "kvmclock 0:clock"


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


@pytest.fixture(scope="module")
def firmware(tmp_path_factory):
    return two_vcpus.assemble(tmp_path_factory.mktemp("kvm"),
                              two_vcpus.WRITER_MIB)


class Guest(two_vcpus.Guest):
    """Its second vCPU has started once."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.send(CMD_INIT, CMD_SIPI)
        self.expect("STARTS", 1)

    def start_target(self):
        return self.qemu.start(*self.arguments, *INCOMING)

    def move(self):
        self.primary.command("stop")
        source, self.primary = self.primary, self.start_target()
        migrate(self.qemu, source, self.primary)
        wait_migrated(source, self.primary)
        self.primary.command("cont")

    def wait_run_state(self, wanted):
        wait_for(f"the run state {wanted}",
                 lambda: self.primary.run_state() == wanted, TIMEOUT_S)

    def enter_s3(self):
        for register, value in (0x40, PM_PORT), (0x80, 1):  # of the PIIX4
            self.out(0xcf8, 0x80000b00 | register, "w")
            self.out(0xcfc, value, "w")
        self.out(PM_PORT + 4, 0x2400, "h")  # PM1a_CNT: SLP_EN, and type 1
        self.wait_run_state("suspended")

    @contextlib.contextmanager
    def second_vcpu_late(self, read_registers=True):
        """Stops the guest. Only the first vCPU runs again in the body."""
        self.primary.command("stop")
        if read_registers:
            self.primary.hmp("info registers -a")
        thread = self.primary.command("query-cpus-fast")[1]["thread-id"]
        time.sleep(1)  # The thread must be asleep, and not hold a lock.
        suspend(thread)
        try:
            self.primary.command("cont")
            yield
        finally:
            ptrace(PTRACE_DETACH, thread)


def test_overwritten_init(qemu, firmware, bug):
    """Writing the registers back discards an INIT that came after the read."""
    guest = Guest(qemu, firmware, *NO_KVMCLOCK)
    with guest.second_vcpu_late():
        guest.send(CMD_INIT, CMD_SIPI)
    with bug(Timeout):
        guest.expect("STARTS", 2)


def test_stale_vcpu(qemu, firmware, bug):
    """A vCPU that has not run since the last read is saved without its INIT."""
    guest = Guest(qemu, firmware, *NO_KVMCLOCK)
    with guest.second_vcpu_late():
        guest.send(CMD_INIT, CMD_SIPI)
        guest.primary.send("stop")
        time.sleep(2)  # The main thread now waits for the late vCPU.
    guest.primary.receive("stop")
    assert guest.count("STARTS") == 1
    guest.move()
    with bug(Timeout):
        guest.expect("STARTS", 2)


def test_repeated_init(qemu, firmware, bug):
    """KVM and QEMU both apply an INIT that is pending during a read."""
    guest = Guest(qemu, firmware, *NO_KVMCLOCK)
    with guest.second_vcpu_late(read_registers=False):
        guest.send(CMD_INIT, CMD_SIPI)
        guest.primary.send("stop")
        time.sleep(2)  # The main thread now waits for the late vCPU.
    guest.primary.receive("stop")
    assert guest.count("STARTS") == 1
    commands = guest.count("COMMANDS")
    guest.primary.hmp("info registers -a")
    guest.primary.command("cont")
    # A vCPU that begins at the reset vector counts a command.
    wait_for("the second vCPU to run", lambda: guest.count("STARTS") == 2
             or guest.count("COMMANDS") > commands, TIMEOUT_S)
    with bug():
        assert guest.count("COMMANDS") == commands, "an INIT undid the SIPI"


def test_init_in_smm(qemu, firmware, bug):
    """A migration loses an INIT that is latched in SMM."""
    guest = Guest(qemu, firmware)
    guest.latch_init()
    guest.move()
    with bug(Timeout, "to start again"):
        guest.expect_latched_init()


def test_paused_smi(qemu, firmware, bug):
    """A paused vCPU loses a device's SMI when its registers are read."""
    guest = Guest(qemu, firmware)
    guest.out(0xcf8, 0x80000b58, "w")  # DEVACTB of the PIIX4
    guest.out(0xcff, 2)  # A write to the APM port raises an SMI.
    guest.out(0xb2, 0)
    guest.expect("SMIS", 1)
    guest.primary.command("stop")
    guest.out(0xb2, 0)
    guest.primary.hmp("info registers")
    guest.primary.command("cont")
    guest.send(CMD_INIT)  # The vCPU has left SMM when this is done.
    with bug(Timeout):
        guest.expect("SMIS", 2)


def test_parked_smi(qemu, firmware, bug):
    """The target exits if a vCPU has a pending SMI and waits for a SIPI."""
    guest = Guest(qemu, firmware)
    guest.send(CMD_INIT)
    time.sleep(1)  # The vCPU takes the INIT.
    guest.send(CMD_SMI)
    with bug(match="Failed to set MP state"):
        with contextlib.suppress(QemuError):
            guest.move()
        errors = guest.primary.stderr_text()
        assert "Failed" not in errors, errors
        guest.send(CMD_SIPI)
        guest.expect("SMIS", 1)


def test_unflushed_ring(qemu, firmware, workdir, bug):
    """A migration loses the writes in KVM's coalesced MMIO ring."""
    # At a low bandwidth, this data keeps the migration from completing.
    (workdir / "data").write_bytes(b"x" * (1 << 20))
    guest = Guest(qemu, firmware, *two_vcpus.E1000, "-device",
                  f"loader,file={workdir}/data,addr={1 << 20},force-raw=on")
    guest.prepare_coalesced_writes()
    source, target = guest.primary, guest.start_target()
    migrate(qemu, source, target, bandwidth=PAGE)
    wait_status(source, "active")
    # The start of a migration flushes the ring. So does the RCU callback that
    # frees the old memory map, and a failed device_add waits for that.
    with pytest.raises(QemuError):
        source.command("device_add", driver="none")
    guest.send(CMD_COALESCED)
    source.command("migrate-set-parameters", max_bandwidth=BANDWIDTH)
    wait_migrated(source, target)
    guest.primary = target
    with bug():
        guest.assert_coalesced_writes()


def saved(machine, path, field):
    """Migrates to a file, and returns the value of one field."""
    return int(saved_state.parse(save(machine, path))[field], 16)


def test_resaved_kvmclock(qemu, firmware, bug):
    """A paused guest loses its kvmclock in its second migration."""
    guest = Guest(qemu, firmware)
    guest.primary.command("stop")
    first = saved(guest.primary, qemu.path("first"), KVMCLOCK)
    target = guest.start_target()
    target.command("migrate-incoming", uri="file:" + qemu.path("first"))
    wait_status(target, "completed")
    second = saved(target, qemu.path("second"), KVMCLOCK)
    with bug():
        assert second == first


def test_stale_kvmclock(qemu, firmware, bug):
    """A VM that is saved without a stop has the kvmclock of its last pause."""
    guest = Guest(qemu, firmware)
    guest.primary.command("stop")
    paused = saved(guest.primary, qemu.path("first"), KVMCLOCK)
    guest.primary.command("cont")
    # A migration stops a running VM. A reset in S3 halts it without a stop.
    guest.enter_s3()
    guest.primary.command("system_reset")
    guest.wait_run_state("prelaunch")
    later = saved(guest.primary, qemu.path("second"), KVMCLOCK)
    with bug():
        assert later > paused


def test_stale_tsc(qemu, firmware, bug):
    """If the registers were read in S3, a later migration has an old TSC."""
    guest = Guest(qemu, firmware)
    guest.enter_s3()
    guest.primary.hmp("info registers")
    commands = guest.count("COMMANDS")
    guest.primary.command("system_wakeup")  # This resets the TSC.
    guest.expect("COMMANDS", commands + 1)
    time.sleep(1)
    tsc = saved(guest.primary, qemu.path("state"), "cpu 0:env.tsc")
    with bug():
        assert tsc > 10**8  # Each TSC is faster than 100 MHz.


def test_remapped_ram(qemu, firmware, bug, record_property):
    """A migration sends all memory again when the BIOS area is remapped."""
    def pages_sent():
        ram = source.command("query-migrate")["ram"]
        return ram["duplicate"] + ram["normal"]

    guest = two_vcpus.Guest(qemu, firmware, mib=32)
    source = guest.primary
    source.command("stop")
    source.command("migrate-set-parameters", downtime_limit=0)
    with switchover(qemu, source, qemu.start(*guest.arguments, *INCOMING)):
        before = pages_sent()
        guest.out(0xcf8, 0x80000058, "w")
        guest.out(0xcfd, 0x30)  # PAM0 of the i440FX maps RAM at 0xf0000.
    again = pages_sent() - before
    record_property("pages", again)
    with bug():
        assert again * PAGE < (guest.mib << 20) / 4


def reset(machine):
    machine.command("system_reset")
    wait_for("the reset", lambda: machine.run_state()
             and "RESET" in machine.event_names, TIMEOUT_S)


def test_reset_synic(qemu, bug):
    """The dirty log misses that a reset clears the SynIC's pages."""
    address = 0x1000
    firmware = bare_metal.assemble(
        build.TESTS / "engine/hyperv.S", qemu.path("firmware"), bare_metal.ROM,
        COUNTERS=address)
    arguments = ("-accel", "kvm", "-m", "4", "-bios", firmware, "-cpu",
                 "host,hv-time,hv-vapic,hv-vpindex,hv-synic,hv-stimer",
                 "-global", "apic-common.vapic=off")
    target, source = qemu.start(*arguments, *INCOMING), qemu.start(*arguments)
    bare_metal.assert_iterates(source, 2, address)
    source.command("stop")
    source.command("migrate-set-parameters", downtime_limit=0)
    with switchover(qemu, source, target):
        reset(source)
    target.command("cont")
    with bug(match="the error 3"):  # This is WRONG_EVENT_PAGE.
        bare_metal.assert_iterates(target, 2, address)


def test_replaced_page(qemu, firmware, bug):
    """The dirty log misses that a reset replaces a poisoned page."""
    address = two_vcpus.COUNTERS["COMMANDS"]
    guest = Guest(qemu, firmware)
    source, target = guest.primary, guest.start_target()
    source.command("stop")
    source.command("migrate-set-parameters", downtime_limit=0)
    # QEMU refuses to start a migration while a page is poisoned.
    with switchover(qemu, source, target):
        nested.poison(int(source.hmp(f"gpa2hpa {address}").split()[-1], 16)
                      // PAGE)
        wait_for("QEMU to notice the memory error",
                 lambda: "Guest MCE" in source.stderr_text(), TIMEOUT_S)
        reset(source)
    assert not any(source.memory(PAGE, address))
    with bug():
        assert not any(target.memory(PAGE, address)), "the page is the old one"
