# SPDX-License-Identifier: GPL-2.0-or-later
"""Compares kemarid/hypervisor/devices.table with the emulator."""

import contextlib
import re
import tempfile

import pytest

from kmrtest import build
from kmrtest.engine import nbd, saved_state, series, tpm, trial
from kmrtest.engine.devices import present_types, query_table
from kmrtest.engine.pair import BOOT_S, LONG_TIMEOUT_MS, READY, SYNC_S
from kmrtest.engine.qtest import FIRMWARE, INCOMING, QTEST, Launcher
from kmrtest.engine.tls import Keys
from kmrtest.engine.vmconfig import (BOARDS, MACHINE_TYPES, VmConfig,
                                     flash_arguments)
from kmrtest.engine.vnc import Screen
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.parallel

CPU_SUFFIX = "-x86_64-cpu"
# The packaged emulator has these types, but that of the tests does not.
PACKAGE_ONLY = ("usb-host", "ccid-card-emulated", "ccid-card-passthru",
                "vhost-scsi-pci", "vhost-user-blk-pci", "vhost-user-fs-pci",
                "vhost-vsock-pci", "virtio-gpu-gl-pci", "virtio-vga-gl")
TYPES_PER_CALL = 60  # kemarictl limits the number of its arguments.
CURSOR_PIXELS = 2 * 9 * 16  # The cursor blinks.
BANNER_PIXELS = 500  # The firmware's banner has more.

# The table accepts these devices, and the boards do not have them built in.
EXTRAS = {
    "pc": ["pci-bridge,id=b1,chassis_nr=9", "piix3-usb-uhci,id=u1",
           "piix4-usb-uhci", "usb-mouse,bus=u1.0", "VGA", "vmgenid",
           "pvpanic", "i6300esb", "isa-parallel,chardev=p0",
           "ide-cd,bus=ide.1,drive=cd0", "ide-hd,bus=ide.0,drive=d3",
           "virtio-blk-pci-transitional,drive=d1,bus=b1,addr=1",
           "virtio-net-pci-transitional,netdev=n1,romfile=",
           "virtio-scsi-pci,id=s0", "scsi-hd,bus=s0.0,drive=d2",
           "virtio-scsi-pci-transitional",
           "virtio-serial-pci,id=v0", "virtconsole,bus=v0.0,chardev=v0",
           "virtserialport,bus=v0.0,nr=1,chardev=v1",
           "virtio-serial-pci-transitional", "virtio-rng-pci",
           "virtio-rng-pci-transitional", "virtio-balloon-pci",
           "e1000,netdev=n2,romfile="],
    "q35": ["pcie-root-port,id=r1,chassis=1,slot=1",
            "pcie-root-port,id=r2,chassis=2,slot=2",
            "ioh3420,id=r3,chassis=3,slot=3", "i82801b11-bridge,id=i1",
            "pci-bridge,id=i2,chassis_nr=4,bus=i1,addr=1",
            "pcie-pci-bridge,id=x1,bus=r3", "qemu-xhci,id=u1,bus=r1",
            "usb-tablet,bus=u1.0", "usb-kbd,bus=u1.0", "VGA",
            "pvpanic-pci", "ide-cd,bus=ide.0,drive=cd0",
            "ide-hd,bus=ide.1,drive=d3",
            "virtio-blk-pci-non-transitional,drive=d1,bus=x1,addr=1",
            "virtio-net-pci-non-transitional,netdev=n1,bus=r2,romfile=",
            "virtio-scsi-pci-non-transitional,id=s0",
            "scsi-cd,bus=s0.0,drive=cd1",
            "virtio-serial-pci-non-transitional,id=v0",
            "virtconsole,bus=v0.0,chardev=v0",
            "virtio-rng-pci-non-transitional",
            "virtio-balloon-pci-non-transitional",
            "e1000e,netdev=n2,romfile="],
    # A machine has room for only one VGA-compatible display.
    "pc-cirrus": [
        "cirrus-vga", "intel-hda", "hda-micro,audiodev=a0", "AC97,audiodev=a0",
        "ich9-usb-ehci1", "ich9-usb-uhci1", "ich9-usb-uhci2",
        "ich9-usb-uhci3,id=u1", "usb-hub,bus=u1.0", "usb-ccid,bus=u1.0",
        "rtl8139,netdev=n1,romfile=", "floppy", "ib700",
        "virtio-balloon-pci-transitional", "pxb,bus_nr=128"],
    "pc-vmware": [
        "vmware-svga", "vmxnet3,netdev=n1,romfile=", "usb-ehci", "ramfb",
        "pci-serial,chardev=p0", "virtio-gpu-pci", "bochs-display,romfile="],
    "q35-virtio": [
        "virtio-vga", "ich9-intel-hda", "hda-duplex,audiodev=a0",
        "hda-output,audiodev=a0", "nec-usb-xhci", "usb-redir,chardev=p0",
        "virtio-keyboard-pci", "virtio-mouse-pci", "virtio-tablet-pci",
        "vmcoreinfo", "pxb-pcie,id=x1,bus_nr=128",
        "pcie-root-port,id=r1,bus=x1", "x3130-upstream,id=up,bus=r1",
        "xio3130-downstream,bus=up,chassis=1"],
}


@pytest.fixture(scope="module")
def verdicts():
    """The table's verdict on each device type that the emulator knows."""
    names = set()
    with tempfile.TemporaryDirectory() as directory, \
            contextlib.closing(Launcher(build.emulator(), directory)) as qemu:
        for board in "none", *BOARDS:
            machine = qemu.start("-S", "-machine", board, "-accel", "tcg",
                                 *FIRMWARE)
            names.update(each["name"] for each in machine.command(
                "qom-list-types", implements="device", abstract=False))
    names = sorted(names)
    found = {verdict["type"]: verdict
             for first in range(0, len(names), TYPES_PER_CALL)
             for verdict in query_table(*names[first:first + TYPES_PER_CALL])}
    assert sorted(found) == names
    return found


def types_of_class(verdicts, *classes):
    return {name for name in verdicts if verdicts[name]["class"] in classes}


def without_cpus(types):
    return {name for name in types if not name.endswith(CPU_SUFFIX)}


@pytest.mark.ci
def test_each_type_has_a_verdict(verdicts):
    missing = types_of_class(verdicts, "unknown")
    assert not missing, "kemarid/hypervisor/devices.table lacks these types"


@pytest.mark.ci
def test_types_of_the_package_are_refused():
    assert {each["class"] for each in query_table(*PACKAGE_ONLY)} == {"refused"}


@pytest.mark.ci
def test_each_line_matches_a_type(verdicts):
    used = {verdict.get("line")
            for verdict in (*verdicts.values(), *query_table(*PACKAGE_ONLY))}
    assert not {line["line"] for line in query_table()} - used


@pytest.mark.ci
def test_each_line_has_a_reason():
    assert not [line for line in query_table() if not line["reason"].strip()]


def engine_types():
    """Returns the device types that the engine accepts, from its source."""
    [source] = build.TOP.glob("qemu-patches/src/migration/**/*devices.c")
    types = set(re.findall(r'^ +\{ "([^"]+)", (?:REPLICATED|(?:UN)?BUFFERED),',
                           source.read_text(), re.MULTILINE))
    assert len(types) >= 20, f"the engine's list is not in {source}"
    return types


@pytest.mark.ci
def test_engine_accepts_the_same_types(verdicts):
    engine = engine_types() & verdicts.keys()
    table = without_cpus(name for name in verdicts
                         if verdicts[name]["accepted"])
    assert not table - engine, "only the table accepts these types"
    assert not engine - table - types_of_class(verdicts, "internal"), (
        "only the engine accepts these types")


@pytest.fixture
def start_full_machine(qemu, workdir, request):
    """A function that starts the guest with one list of EXTRAS."""
    common = [
        "-accel", "tcg", "-m", "128", *FIRMWARE,
        "-audiodev", "none,id=a0",
        "-kernel", build.guest() / "vmlinuz",
        "-initrd", build.guest() / "initrd",
        "-append", VmConfig(
            kernel_args="workload.extra_drivers=1").kernel_command_line(),
        "-device", "virtio-net-pci,netdev=n0,romfile=",
        "-device", "virtio-blk-pci,drive=d0"]
    for n in range(4):
        server = nbd.Server(workdir, f"disk{n}", "memory", "16M")
        request.addfinalizer(server.close)
        common += [
            "-netdev", f"hubport,id=n{n},hubid={n}",
            "-blockdev", f"nbd,node-name=nbd{n},cache.direct=on,"
                         f"server.type=unix,server.path={server.socket}",
            "-blockdev", f"raw,node-name=d{n},cache.direct=on,file=nbd{n}"]
    for name in "p0", "v0", "v1":
        common += ["-chardev", f"null,id={name}"]
    # The BIOS would wait half a minute for an empty CD drive.
    for name in "cd0", "cd1":
        common += ["-blockdev", f"null-co,node-name={name},read-only=on,"
                                "read-zeroes=on,size=1048576"]
    state = nbd.Server(workdir, "tpm", "memory", "1M")
    request.addfinalizer(state.close)
    common += tpm.store_arguments(state.socket)

    def start(name, *more):
        board = name.partition("-")[0]
        swtpm = tpm.Swtpm(workdir)
        request.addfinalizer(swtpm.close)
        arguments = ["-machine", MACHINE_TYPES[board], *common, *more,
                     *swtpm.arguments(board)]
        if board == "q35":
            arguments += flash_arguments(workdir / "flash")
        for device in EXTRAS[name]:
            arguments += ["-device", device]
        return qemu.start(*arguments)
    return start


@pytest.mark.ci
def test_each_accepted_type_is_tested(start_full_machine, verdicts):
    # The class "kvm" is left to test_vcpu_state.py.
    untested = without_cpus(
        types_of_class(verdicts, "protected", "unbuffered", "machine"))
    for board in EXTRAS:
        untested -= present_types(start_full_machine(board, "-S"))
    assert not untested, "add these types to EXTRAS"


def protect(primary, standby, workdir):
    """Unlike Pair.protect(), this does without x-kemari-confirm."""
    keys = Keys("psk", workdir / "psk")
    for machine, peer, endpoint in ((standby, primary, "server"),
                                    (primary, standby, "client")):
        machine.command("x-kemari-prepare", instance=machine.instance,
                        peer=peer.instance, generation=1,
                        timeout_ms=LONG_TIMEOUT_MS, trial_ms=trial.TRIAL_MS)
        machine.enable_kemari()
        keys.use(machine, endpoint)
    standby.command("migrate-incoming", uri=f"unix:{workdir}/stream")
    primary.command("migrate", uri=f"unix:{workdir}/stream")
    primary.wait_state("protected", timeout=SYNC_S)
    primary.wait_checkpoints(5)


@pytest.mark.parametrize("release, board", [
    *(pytest.param("same", name, marks=pytest.mark.ci if name in BOARDS else ())
      for name in EXTRAS),
    *(pytest.param("newer", name, marks=pytest.mark.timeout(3600))
      for name in EXTRAS)])
def test_takeover_with_all_devices(start_full_machine, verdicts, qemu, workdir,
                                   board, release):
    emulator = series.newer_emulator() if release == "newer" else qemu.emulator
    primary = start_full_machine(board, "-vnc", f"unix:{workdir}/old.vnc")
    primary.wait_console(READY, BOOT_S)
    qemu.emulator = emulator
    standby = start_full_machine(board, "-vnc", f"unix:{workdir}/new.vnc",
                                 *INCOMING)
    protect(primary, standby, workdir)
    devices = present_types(primary) & verdicts.keys()
    assert not {name for name in devices if not verdicts[name]["accepted"]}
    with pytest.raises(QemuError, match="not allowed while migrating"):
        primary.command("device_add", driver="usb-tablet", id="late")
    trial.assert_trials_keep_memory(primary, standby)

    with contextlib.closing(Screen(f"{workdir}/old.vnc")) as before:
        primary.kill()
        standby.command("x-kemari-takeover", instance=standby.instance,
                        generation=2)
        standby.wait_state("none")
        assert before.is_closed()
    with contextlib.closing(Screen(f"{workdir}/new.vnc")) as after:
        assert before.lit() >= BANNER_PIXELS
        assert before.differing(after) <= CURSOR_PIXELS
    assert present_types(standby) & verdicts.keys() == devices

    standby.command("system_powerdown")
    assert standby.process.wait(60) == 0
    assert not primary.console_errors() + standby.console_errors()


def set_rare_registers(machine, bus):
    """Causes optional sections that Linux does not."""
    for port, *values in (
            (0xcf9, 2),  # the reset control register
            (0x60, 0xed, 7),  # the keyboard's LEDs
            (0x20, 0x19),  # a level-triggered PIC
            (0x3f2, 0x0c), (0x3f5, 0x12, 0x87),  # perpendicular floppies
            (0x2fa, 1), (0x2fc, 0x10), (0x2f8, 1),  # a UART's receive FIFO
            (0x704, 0xa0), (0x705, 1), (0x702, 0x48)):  # an SMBus EEPROM
        for value in values:
            bus("outb", port, value)
    for address in re.findall(r"(\w+)-\w+ .*: qemu extended regs",
                              machine.hmp("info mtree -f")):
        bus("writel", int(address, 16) + 4, 0xbebebebe)  # big-endian VGA


@pytest.mark.parametrize("board", EXTRAS)
def test_trial_loads_leave_nothing(start_full_machine, qemu, board,
                                   record_property):
    """test_each_accepted_type_is_tested() ensures that no device is missing."""
    def start(*more):
        return start_full_machine(board, "-cpu", "max", *saved_state.ARGUMENTS,
                                  *more)

    bus = qemu.bus()
    used = start(*bus.arguments[len(QTEST):])
    used.wait_console(READY, BOOT_S)
    used.command("stop")
    set_rare_registers(used, bus)
    record_property("fields", saved_state.assert_trials_leave_nothing(
        qemu, used, start))
