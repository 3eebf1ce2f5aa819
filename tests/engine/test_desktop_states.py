# SPDX-License-Identifier: GPL-2.0-or-later
"""Exact states of displays, USB devices and watchdogs, without a guest."""

import random
import re
import struct
from pathlib import Path

import pytest

from kmrtest.engine.desktop import DeviceChain
from kmrtest.engine.qtest import NEXT, PORT, RING, WRITE, poll
from kmrtest.engine.replicated import BLOCK, OUT, Vm, two_nodes
from kmrtest.engine.trial import peak_bytes, wait_trials
from kmrtest.qmp import QemuError
from kmrtest.wait import assert_stays

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

PC = "-M", "pc", "-m", "64"
BAR = 0xe0000000
FRAME = 16 << 20
SECOND_NS = 10**9


def screen(chain):
    """Returns the red, green and blue bytes of the primary's screen."""
    chain.primary.command("screendump", filename=chain.path("ppm"))
    return Path(chain.path("ppm")).read_bytes().split(b"\n", 3)[3]


def device_state_bytes(chain):
    """Returns the size of a checkpoint's device state before its encoding."""
    chain.primary.command("trace-event-set-state", name="kemari_checkpoint",
                          enable=True)
    chain.primary.wait_checkpoints(2)
    return int(re.findall(r"(\d+) bytes of devices",
                          chain.primary.stderr_text())[-1])


class VirtioGpu:
    """A driver for the control queue of virtio-gpu-pci in slot 5."""

    CREATE, SET_SCANOUT, TRANSFER, ATTACH = 0x101, 0x103, 0x105, 0x106
    _AVAIL, _USED, _REPLY, _REQUEST = (RING + 4096 * n for n in range(1, 5))

    def __init__(self, chain):
        self._chain, self._count = chain, 0
        chain.bus.write_config(5, 0, {0x20: BAR, 0x04: 6})
        # Negotiate VERSION_1, set up queue 0, and set DRIVER_OK.
        for size, register, value in (
                ("l", 8, 1), ("l", 12, 1), ("b", 20, 11), ("w", 24, 64),
                ("l", 32, RING), ("l", 40, self._AVAIL), ("l", 48, self._USED),
                ("w", 28, 1), ("b", 20, 15)):
            chain.bus("write" + size, BAR + register, value)

    def __call__(self, command, *words):
        bus = self._chain.bus
        request = struct.pack(f"<I20x{len(words)}I", command, *words)
        bus.write(self._REQUEST, request)
        bus.write(RING, struct.pack("<QIHHQIHH", self._REQUEST, len(request),
                                    NEXT, 1, self._REPLY, 24, WRITE, 0))
        self._count += 1
        bus("writew", self._AVAIL + 2, self._count)
        bus("writew", BAR + 0x3000, 0)
        poll("the reply", lambda: bus("readw", self._USED + 2) == self._count)
        assert bus("readl", self._REPLY) == 0x1100


def test_virtio_gpu_sends_no_frames(qemu, record_property):
    """The full HD frame is scattered over single pages, the worst case."""
    size, length = (1920, 1080), 1920 * 1080 * 4
    pages = list(range(FRAME, FRAME + length, 4096))
    random.Random(1).shuffle(pages)
    chain = DeviceChain(qemu, *PC, "-device",
                        "virtio-gpu-pci,addr=5,max_outputs=4")
    gpu = VirtioGpu(chain)
    gpu(gpu.CREATE, 1, 2, *size)
    gpu(gpu.ATTACH, 1, len(pages),
        *(word for page in pages for word in (page, 0, 4096, 0)))
    gpu(gpu.SET_SCANOUT, 0, 0, *size, 0, 1)
    for shade in 0x55, 0xaa:
        chain.protect()
        chain.bus("memset", FRAME, length // 2, shade)
        gpu(gpu.TRANSFER, 0, 0, *size, 0, 0, 1, 0)
        before = screen(chain)
        assert shade in before
        record_property("bytes", chain.bytes_per_checkpoint())
        record_property("device bytes", state := device_state_bytes(chain))
        assert state < 64 << 10
        chain.fail_over()
        assert screen(chain) == before


def test_trial_load_does_not_copy_backing_pages(qemu):
    """A guest could otherwise double the memory that its standby uses."""
    length = 48 << 20
    chain = DeviceChain(qemu, *PC, "-device", "virtio-gpu-pci,addr=5")
    gpu = VirtioGpu(chain)
    gpu(gpu.CREATE, 1, 2, 1, 1)
    chain.bus("memset", FRAME, length, 1)
    chain.protect()
    before = peak_bytes(chain.standby)
    gpu(gpu.ATTACH, 1, 1, FRAME, 0, length, 0)
    assert peak_bytes(chain.standby) - before < length // 2


def test_unused_buffers_are_not_saved(qemu):
    chain = DeviceChain(
        qemu, *PC, "-audiodev", "none,id=a", "-device", "intel-hda",
        "-device", "hda-duplex,audiodev=a", "-device", "vmware-svga")
    chain.protect()
    assert device_state_bytes(chain) < 32 << 10


@pytest.mark.parametrize("value", [0, 7])
def test_vmware_scratch_register(qemu, value):
    chain = DeviceChain(qemu, *PC, "-device", "vmware-svga,addr=5")
    chain.bus.write_config(5, 0, {0x10: PORT, 0x04: 1})
    chain.bus("outl", PORT, 2000)
    chain.bus("outl", PORT + 1, 1)
    chain.protect()
    chain.bus("outl", PORT + 1, value)
    chain.fail_over()
    assert chain.bus("inl", PORT + 1) == value


def test_ramfb_keeps_the_firmware_screen(qemu):
    chain = DeviceChain(qemu, *PC, "-device", "ramfb", qtest=False)
    chain.protect()
    poll("the BIOS to print three lines",
         lambda: chain.primary.memory(1, 0x451)[0] >= 3)  # the cursor's row
    chain.primary.command("stop")
    before = screen(chain)
    chain.fail_over()
    assert any(before) and screen(chain) == before


def start_itco(bus):
    bus.write_config(31, 0, {0x40: 0x601, 0x44: 0x80, 0xf0: 0xfed1c001})
    bus("writel", 0xfed1c000 + 0x3410, 0)  # Clear NO_REBOOT.
    bus("outw", 0x672, 10)  # It fires after twice 10 ticks of 0.6 s.
    bus("outw", 0x660, 1)


def start_ib700(bus):
    bus("outb", 0x443, 9)  # 12 s


@pytest.mark.parametrize("start", [start_itco, start_ib700])
def test_watchdog_fires_only_after_takeover(qemu, start):
    chain = DeviceChain(
        qemu, "-M", "q35", "-m", "64", "-device", "ib700",
        "-watchdog-action", "pause")
    start(chain.bus)
    chain.protect()
    wait_trials(chain.standby, 2)
    chain.standby.bus("clock_step", 20 * SECOND_NS)
    wait_trials(chain.standby, 2)
    assert "WATCHDOG" not in chain.standby.event_names
    chain.fail_over()
    chain.bus("clock_step", 20 * SECOND_NS)
    poll("the watchdog", lambda: chain.primary.run_state() == "watchdog")


def hold_a_write(qemu, *arguments):
    a, b = two_nodes(qemu)
    for node in a, b:
        node.board, node.arguments = "q35", arguments
    vm = Vm(a)
    vm.start_sync(b)
    a.machine.wait_state("in-sync")
    vm.submit((OUT, 0, BLOCK))
    assert vm.is_held()
    return vm


def assert_paused_until_release(vm):
    machine = vm.primary.machine
    poll("the pause", lambda: machine.run_state() == "paused")
    vm.confirm()
    poll("the guest to resume", lambda: machine.run_state() == "running")
    vm.wait_done()


def test_long_hold_pauses_a_guest_with_a_watchdog(qemu):
    assert_paused_until_release(hold_a_write(qemu, "-device", "i6300esb"))


def test_long_hold_pauses_q35_only_if_its_watchdog_runs(qemu):
    vm = hold_a_write(qemu)
    assert_stays("the guest runs",
                 lambda: vm.primary.machine.run_state() == "running", 6, 0.5)
    start_itco(vm.primary.bus)
    assert_paused_until_release(vm)


@pytest.fixture
def redirector(qemu):
    return DeviceChain(
        qemu, *PC, "-usb", "-chardev",
        "socket,id=usb,path={path}.usb,server=on,wait=off",
        "-device", "usb-redir,id=redir,chardev=usb")


def redirect(chain, link):
    """Offers a device by the usbredir protocol. Returns if it is attached."""
    def is_attached():
        chain.bus("clock_step", SECOND_NS)
        return chain.primary.command("qom-get", path="redir",
                                     property="attached")

    # hello, interface_info, and device_connect with full speed
    for kind, body in (0, bytes(68)), (4, bytes(132)), (1, b"\1" + bytes(7)):
        link.sendall(struct.pack("<III", kind, len(body), 0) + body)
    poll("QEMU's decision", lambda: is_attached()
         or "the VM is protected" in chain.primary.stderr_text())
    return is_attached()


def test_usb_device_is_rejected_while_protected(redirector):
    redirector.protect()
    with redirector.connect("usb") as link:
        assert not redirect(redirector, link)
        redirector.fail_over()
    with redirector.connect("usb") as link:
        assert redirect(redirector, link)


def test_attached_usb_device_prevents_protection(redirector):
    with redirector.connect("usb") as link:
        assert redirect(redirector, link)
        with pytest.raises(QemuError, match="'redir' redirects a real USB"):
            redirector.protect()


def test_qxl_keeps_commands_in_the_spice_server(qemu):
    """This is why qxl is refused. The offsets are from spice/qxl_dev.h."""
    chain = DeviceChain(
        qemu, *PC, "-device", "qxl-vga,addr=5", "-spice",
        "unix=on,addr={path}.spice,disable-ticketing=on")
    bus, rom, drawable = chain.bus, 0xf0000000, BAR + FRAME
    bus.write_config(5, 0, {0x10: BAR, 0x18: rom, 0x1c: PORT, 0x04: 3})
    header = BAR + bus("readl", rom + 44)
    slot = 1 << 56
    bus.write(header + 5276, struct.pack("<QQ", BAR, header))
    bus("outb", PORT + 8, 1)  # MEMSLOT_ADD
    bus.write(header + 5292, struct.pack("<4I16xQ", 64, 64, 256, 32, slot))
    bus("outb", PORT + 12, 0)  # CREATE_PRIMARY
    # This command paints the surface white.
    bus.write(drawable, struct.pack("<QIBB17x4I16x3i", 42, 0, 1, 7,
                                    0, 0, 64, 64, -1, -1, -1))
    bus.write(header + 4128, struct.pack("<QI", slot + FRAME, 1))
    bus("writel", header + 4112, 1)
    bus("outb", PORT, 0)  # NOTIFY_CMD
    poll("the command to leave the ring", lambda: bus("readl", header + 4120))

    def pixel_and_released_command():
        return bus("readb", BAR), bus("readq", header + 5192)

    assert pixel_and_released_command() == (0, 0)
    with pytest.raises(QemuError, match="'qxl-vga'"):
        chain.protect()
    # A migration stops the server, which then writes both to guest memory.
    chain.primary.command("migrate", uri="file:" + chain.path("state"))
    poll("the server's flush",
         lambda: pixel_and_released_command() == (255, 42))
