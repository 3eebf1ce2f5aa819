# SPDX-License-Identifier: GPL-2.0-or-later
"""Bugs that an ordinary live migration or a snapshot shows."""

import contextlib
import re
import struct
import subprocess
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.engine import bare_metal, tpm
from kmrtest.engine.machine import PAGE
from kmrtest.engine.migration import (migrate, save, status, switchover,
                                      wait_migrated)
from kmrtest.engine.qtest import (INCOMING, PORT, PORT_QUEUE, QTEST, TIMEOUT_S,
                                  AhciCdrom, SerialPort, enable_vbe, submit)
from kmrtest.engine.replicated import GIB, MIB, differing
from kmrtest.engine.vnc import Screen
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

pytestmark = pytest.mark.parallel

BAR = 0xe0000000
# the modes of a blit on cirrus
BACKWARDS, FROM_CPU, TRANSPARENT, EXPAND = 0x01, 0x04, 0x08, 0x80
DEPTH_16, DEPTH_24 = 0x10, 0x20
LOADS = 20
PAUSED_PC = "-accel", "tcg", "-M", "pc", "-m", "2", "-S"


def passes(source):
    ram = source.command("query-migrate").get("ram", {})
    return ram.get("dirty-sync-count", 0)


def migrate_around(qemu, source, bus, target, action):
    """Migrates, and calls `action` after the first 16 MiB have been copied."""
    # These pages take so long that all below them are sent before the pause.
    bus("memset", 16 * MIB, 16 * MIB, 0x5a)
    with switchover(qemu, source, target, 8 * MIB):
        action()


def test_lost_pages(qemu, kernel, bug):
    """TCG does not log a second write to a page."""
    start = 160 * MIB  # This is in the second RAM block.
    arguments = ["-accel", "tcg,thread=multi", "-M", "pc", "-m", "256",
                 "-kernel", kernel("dirty", counters=start)]
    for node in "ab":
        arguments += ["-object", f"memory-backend-ram,id={node},size=128M",
                      "-numa", f"node,memdev={node}"]
    source = qemu.start(*arguments)
    target = qemu.start(*arguments, "-S", *INCOMING)
    wait_for("the guest to start", lambda: any(source.memory(4, start)),
             TIMEOUT_S)
    # On a busy host the guest may not run during the first pass.
    source.command("migrate-set-parameters", downtime_limit=1)
    migrate(qemu, source, target, 4 * MIB)
    wait_for("six passes", lambda: passes(source) >= 6
             or status(source) not in ("setup", "active"), TIMEOUT_S)
    source.command("migrate-set-parameters", downtime_limit=10000)
    wait_migrated(source, target)
    stale = differing(source.memory(MIB, start), target.memory(MIB, start))
    with bug():
        assert not stale, f"{len(stale)} of 256 pages differ"


def test_flash_commands(qemu, bug):
    """The dirty log misses what flash commands change."""
    def start(name, *arguments):
        flash = qemu.image(name, MIB)
        return qemu.start(*arguments, "-M", "pc", "-m", "128",
                          "-drive", f"if=pflash,format=raw,file={flash}")

    address = 4 * GIB - MIB
    bus = qemu.bus()
    source, target = start("a", *bus.arguments), start("b", *QTEST, *INCOMING)
    bus("memset", MIB, 32 * MIB, 0x5a)
    migrate(qemu, source, target, 16 * MIB)
    number = 0
    while number < 2:  # The first pass copies the flash.
        bus("memset", MIB, 32 * MIB, 0x5b + number)
        number = passes(source)
    for command in 0x20, 0xd0, 0xff:  # CFI: erase, confirm, read array
        bus("writeb", address, command)
    wait_migrated(source, target)
    assert set(source.memory(PAGE, address)) == {0xff}
    with bug():
        assert set(target.memory(PAGE, address)) == {0xff}


def test_received_fis(qemu, bug):
    """The dirty log misses what AHCI reports to the guest."""
    source, target = AhciCdrom(qemu), AhciCdrom(qemu, "-S", *INCOMING)
    source.prepare_read(0)
    migrate_around(qemu, source.machine, source.bus, target.machine,
                   source.issue)
    stale = differing(source.result_pages(), target.result_pages())
    with bug():
        assert not stale, "the target lacks the command's result"


def test_ballooned_page(qemu, bug):
    """The dirty log misses a page that the balloon discards."""
    page, request = 4 * MIB, 2 * MIB
    bus = qemu.bus()
    arguments = ["-M", "pc", "-m", "64", "-device", "virtio-balloon,addr=5"]
    source = qemu.start(*bus.arguments, *arguments)
    target = qemu.start(*QTEST, *arguments, "-S", *INCOMING)
    bus("memset", page, PAGE, 0x5a)
    bus.write(request, struct.pack("<I", page // PAGE))
    migrate_around(qemu, source, bus, target,
                   lambda: submit(bus, 0, (request, 4, 0, 0)))
    assert set(source.memory(PAGE, page)) == {0}
    with bug():
        assert set(target.memory(PAGE, page)) == {0}


def migrated_port(qemu, connected):
    """Returns a paused target whose port has output pending from the source."""
    source, target = SerialPort(qemu), SerialPort(qemu, "-S", *INCOMING)
    source.connect()
    if connected:
        target.connect()
    submit(source.bus, PORT_QUEUE, (16 * MIB, 32 * MIB, 0, 0))
    assert source.has_output(TIMEOUT_S)
    migrate(qemu, source.machine, target.machine, GIB)
    wait_migrated(source.machine, target.machine)
    return target


def test_early_port(qemu, bug):
    """A virtio-serial port writes before its VM runs."""
    port = migrated_port(qemu, connected=True)
    with bug():
        assert not port.has_output(0.5), "the paused VM has sent output"
    port.run()
    assert port.has_output(10)


def test_mute_port(qemu, bug):
    """A port that is connected after a migration never writes."""
    port = migrated_port(qemu, connected=False)
    port.run()
    port.machine.run_state()  # By the reply, QEMU has tried to write.
    port.connect()
    with bug():
        assert port.has_output(10), "the pending output is never sent"


def test_miscounted_port(qemu, bug):
    """A port that is closed after a migration leaks a buffer."""
    port = migrated_port(qemu, connected=True)
    port.run()
    port.disconnect()
    queue = port.machine.command(
        "x-query-virtio-queue-status", queue=PORT_QUEUE,
        path="/machine/peripheral/serial/virtio-backend")
    with bug():
        assert (queue["inuse"], queue["used-idx"]) == (0, 1)


def start_device(qemu, device, *more):
    """Returns a machine with `device` in slot 5, and its bus."""
    bus = qemu.bus()
    return qemu.start(*bus.arguments, "-M", "pc", "-m", "64", "-device",
                      f"{device},addr=5,romfile=", *more), bus


def test_vmware_commands(qemu, bug):
    """vmware-svga does not log the writes of its commands."""
    source, bus = start_device(qemu, "vmware-svga")
    target, target_bus = start_device(qemu, "vmware-svga", *INCOMING)
    fifo = BAR + 32 * MIB

    def set_register(index, value):
        bus("outl", PORT, index)
        bus("outl", PORT + 1, value)

    bus.write_config(5, 0, {0x10: PORT, 0x14: BAR, 0x18: fifo, 0x04: 3})
    for index, value in (2, 640), (3, 480), (1, 1), (20, 1):
        set_register(index, value)  # the size, ENABLE and CONFIG_DONE
    # The FIFO has its four pointers, and a RECT_FILL with the color 7.
    bus.write(fifo, struct.pack("<10I", 16, 1 << 14, 40, 16, 2, 7, 0, 0, 8, 8))
    source.command("migrate-set-parameters", downtime_limit=0)
    migrate_around(qemu, source, bus, target, lambda: set_register(21, 1))
    assert (bus("readl", BAR), bus("readl", fifo + 12)) == (7, 40)
    with bug():
        assert target_bus("readl", BAR) == 7
        assert target_bus("readl", fifo + 12) == 40


def test_cleared_screen(qemu, bug):
    """VGA does not log that a new video mode clears the screen."""
    source, bus = start_device(qemu, "VGA")
    target, target_bus = start_device(qemu, "VGA", *INCOMING)
    bus.write_config(5, 0, {0x10: BAR, 0x04: 3})
    bus("writel", BAR, 7)
    source.command("migrate-set-parameters", downtime_limit=0)
    migrate_around(qemu, source, bus, target, lambda: enable_vbe(bus))
    assert bus("readl", BAR) == 0
    with bug():
        assert target_bus("readl", BAR) == 0


def blit(bus, mode, width, height, target):
    """Starts a blit that sets all bits. Its pitch is one page."""
    registers = {0x20: (width - 1, 2), 0x22: (height - 1, 2),
                 0x24: (PAGE, 2), 0x26: (PAGE, 2), 0x28: (target, 3),
                 0x30: (mode, 1), 0x32: (0x0e, 1), 0x31: (2, 1)}
    for first, (value, size) in registers.items():
        for index, byte in enumerate(value.to_bytes(size, "little"), first):
            bus("outw", 0x3ce, byte << 8 | index)


def test_cirrus_edges(qemu, bug):
    """cirrus logs another range than it has drawn."""
    def draw():
        blit(bus, FROM_CPU | BACKWARDS, 4, 1, 2 * PAGE + 1)
        bus("writel", 0xa0000, 0)
        blit(bus, EXPAND | DEPTH_24, 1, 1, 4 * PAGE - 1)
        # With an odd width, each line starts one byte later.
        blit(bus, TRANSPARENT | DEPTH_16, 1, 9, 8 * PAGE - 8)
        # In write mode 5, a byte sets eight pixels, which wrap around.
        for value in 0x040b, 0x0505, 0xff01:
            bus("outw", 0x3ce, value)
        bus("writeb", BAR + 4 * MIB - 1, 0xff)

    def unset(side):
        """Each of these bytes is in a page that only its blit reaches."""
        return [at for at in (2 * PAGE - 1, 4 * PAGE + 1, 16 * PAGE, 0)
                if side("readb", BAR + at) != 0xff]

    source, bus = start_device(qemu, "cirrus-vga")
    target, target_bus = start_device(qemu, "cirrus-vga", *INCOMING)
    bus.write_config(5, 0, {0x10: BAR, 0x04: 3})
    bus("outw", 0x3c4, 0x0107)  # the extended modes
    source.command("migrate-set-parameters", downtime_limit=0)
    migrate_around(qemu, source, bus, target, draw)
    assert not unset(bus)
    with bug():
        assert not unset(target_bus)


def test_busy_blitter(qemu, bug):
    """cirrus stays busy with a blit that waited for data from the CPU."""
    source, bus = start_device(qemu, "cirrus-vga")
    target, target_bus = start_device(qemu, "cirrus-vga", *INCOMING)
    # the width, the pitch, the CPU as the source, and START
    for index, value in (0x20, 3), (0x24, 4), (0x30, 4), (0x31, 2):
        bus("outw", 0x3ce, value << 8 | index)
    assert bus("inb", 0x3cf) & 1
    migrate(qemu, source, target, GIB)
    wait_migrated(source, target)
    target_bus("writel", 0xa0000, 0)
    with bug():
        assert not target_bus("inb", 0x3cf) & 1


def test_stalled_ehci(qemu, bug):
    """EHCI stands still if it was saved just after its timer had fired."""
    source, bus = start_device(qemu, "usb-ehci")
    target, target_bus = start_device(qemu, "usb-ehci", *INCOMING)
    state, async_list = Path(qemu.path("state")), 0x12345660
    bus.write_config(5, 0, {0x10: BAR, 0x04: 6})
    bus("writel", BAR + 0x38, async_list)
    bus("writel", BAR + 0x20, 0x11)  # Run the periodic schedule.
    # That moment is too short to hit, so mark the saved timer as expired.
    data = bytearray(save(source, state))
    struct.pack_into(">q", data,
                     data.rindex(struct.pack(">I", async_list)) + 32, -1)
    state.write_bytes(data)
    target.command("migrate-incoming", uri=f"file:{state}")
    wait_migrated(source, target)
    for _ in range(10):
        target_bus("clock_step", 10**8)
    with bug():
        assert target_bus("readl", BAR + 0x2c), "FRINDEX does not advance"


@pytest.mark.parametrize("variant", ["stock"])
@pytest.mark.timeout(3600)
def test_mixed_scanouts(qemu, bug):
    """Not fixed: unrelated memory selects the format of virtio-gpu's heads."""
    def state_bytes(heads, version):
        machine, _ = start_device(
            qemu, f"virtio-gpu-pci,max_outputs={heads}", "-global",
            f"virtio-gpu-device.x-scanout-vmstate-version={version}")
        return len(save(machine, qemu.path(f"{machine.name}.state")))

    def added_by_version_2(heads):
        return state_bytes(heads, 2) - state_bytes(heads, 1)

    assert (each := added_by_version_2(1)) > 0
    # The second head takes its version from a heap address, which can match by
    # chance. The third takes it from a pointer that is always NULL here.
    added = added_by_version_2(3)
    with bug():
        assert added == 3 * each, "some heads ignore the version"


def test_lost_sse_flags(qemu, bug):
    """TCG does not save the exception flags that the guest has not read."""
    arguments = "-accel", "tcg", "-m", "16", "-bios", bare_metal.assemble(
        build.TESTS / "engine/sse.S", qemu.path("firmware"), bare_metal.ROM,
        COUNTERS=bare_metal.COUNTERS)
    source, target = qemu.start(*arguments), qemu.start(*arguments, *INCOMING)
    bare_metal.wait_progress(source)
    migrate(qemu, source, target)
    wait_migrated(source, target)
    mxcsr = re.search(r"MXCSR=(\w+)", target.hmp("info registers"))[1]
    with bug():
        assert mxcsr == "00001f81"


@pytest.fixture
def start_with_tpm(qemu, workdir):
    def start(*more):
        swtpm, bus = tpm.Swtpm(workdir), qemu.bus()
        stack.callback(swtpm.close)
        return qemu.start(*bus.arguments[len(QTEST):], *PAUSED_PC,
                          *swtpm.arguments("pc"), *more), bus

    with contextlib.ExitStack() as stack:
        yield start


def test_lost_ppi_request(qemu, start_with_tpm, bug):
    """The dirty log misses a write to a TPM's PPI memory."""
    source, bus = start_with_tpm()
    target, target_bus = start_with_tpm(*INCOMING)
    bus("writeb", tpm.WIPE_FLAG, 0)
    source.command("migrate-set-parameters", downtime_limit=0)
    with switchover(qemu, source, target):
        bus("writeb", tpm.WIPE_FLAG, 1)
    with bug():
        assert target_bus("readb", tpm.WIPE_FLAG) == 1


def test_uninitialized_ppi(start_with_tpm, monkeypatch, bug):
    """The PPI memory shows QEMU's heap to the guest."""
    monkeypatch.setenv("MALLOC_PERTURB_", "1")  # glibc fills each allocation.
    _, bus = start_with_tpm()
    with bug():
        assert bus("readb", tpm.WIPE_FLAG) == 0


def start_with_snapshots(qemu, *more, interface="none", bus=None):
    """Returns a paused machine that can save snapshots."""
    image = qemu.image("snapshots", 64 << 10, "qcow2")
    return qemu.start(*(bus.arguments[len(QTEST):] if bus else ()), *PAUSED_PC,
                      *more, "-drive", f"if={interface},file={image}")


def load_repeatedly(machine, count):
    """Saves a snapshot, and loads it `count` times."""
    for command in ["savevm"] + ["loadvm"] * count:
        assert machine.hmp(f"{command} state", TIMEOUT_S) == ""


def test_reloaded_flash(qemu, bug):
    """A VM with pflash crashes if it resumes after two loads."""
    machine = start_with_snapshots(qemu, interface="pflash")
    load_repeatedly(machine, 2)
    with bug(QemuError, "monitor closed"):
        machine.command("cont")


def test_stale_picture(qemu, bug):
    """bochs-display does not redraw after a load with the same video mode."""
    path, side, registers = qemu.path("vnc"), 64, BAR + 32 * MIB
    bus = qemu.bus()
    machine = start_with_snapshots(qemu, "-vnc", f"unix:{path}", "-device",
                                   "bochs-display,addr=5,romfile=", bus=bus)
    bus.write_config(5, 0, {0x10: BAR, 0x18: registers, 0x04: 2})
    # XRES, YRES, BPP and ENABLE
    for index, value in (1, side), (2, side), (3, 32), (4, 1):
        bus("writew", registers + 0x500 + 2 * index, value)
    assert machine.hmp("savevm black", TIMEOUT_S) == ""
    bus("memset", BAR, 4 * side * side, 0xff)
    # The VNC server keeps its copy of the picture only while it has a client.
    with contextlib.closing(Screen(path)) as before:
        assert before.lit() == side * side
        assert machine.hmp("loadvm black", TIMEOUT_S) == ""
        assert bus("readl", BAR) == 0
        with contextlib.closing(Screen(path)) as after, bug():
            assert not after.lit(), "VNC shows the picture from before the load"


@pytest.fixture
def leaks(qemu, monkeypatch):
    """Counts the objects that LOADS loads leak after `prepare(bus)`."""
    def count(*devices, prepare=None):
        bus = qemu.bus() if prepare else None
        machine = start_with_snapshots(qemu, *devices, bus=bus)
        if prepare:
            prepare(bus)
        load_repeatedly(machine, LOADS)
        machine.process.terminate()
        machine.process.wait(TIMEOUT_S)
        return sum(map(int, re.findall(r"Direct leak .* in (\d+) object",
                                       machine.stderr_text())))

    monkeypatch.setenv("LD_PRELOAD", subprocess.check_output(
        ["gcc", "-print-file-name=liblsan.so"], text=True).strip())
    return count


@pytest.fixture
def assert_loads_leak_nothing(leaks, bug):
    def check(*devices):
        leaked = leaks(*devices) - leaks()  # loadvm has a leak of its own.
        with bug():
            assert leaked < LOADS / 2

    return check


def test_reloaded_port(assert_loads_leak_nothing):
    """virtio-serial leaks memory if it is loaded again before it has run."""
    assert_loads_leak_nothing("-device", "virtio-serial-pci",
                              "-device", "virtserialport")


def test_reloaded_vmxnet3(assert_loads_leak_nothing):
    """An inactive vmxnet3 leaks memory at each load."""
    assert_loads_leak_nothing("-device", "vmxnet3,romfile=")


def test_leaked_multicast_list(leaks, bug):
    """vmxnet3 leaks its multicast list at each load."""
    def set_list(bus):
        bus.write_config(5, 0, {0x14: BAR, 0x04: 6})
        bus("writew", MIB + 124, 6)  # mfTableLen is that of one address.
        # the address of the shared memory, and UPDATE_MAC_FILTERS
        for register, value in (0x10, MIB), (0x18, 0), (0x20, 0xcafe0004):
            bus("writel", BAR + register, value)

    device = "-device", "vmxnet3,addr=5,romfile="
    # The difference excludes the leak of reloaded_vmxnet3.
    leaked = leaks(*device, prepare=set_list) - leaks(*device)
    with bug():
        assert leaked < LOADS / 2
