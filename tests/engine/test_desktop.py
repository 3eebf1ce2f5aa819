# SPDX-License-Identifier: GPL-2.0-or-later
"""Linux's drivers keep using the desktop devices through takeovers."""

import hashlib
import random
import re
import subprocess
from pathlib import Path

import pytest

from kmrtest.engine.desktop import LinuxChain
from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.engine.trial import assert_trials_keep_memory
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(3600)]

TAKEOVERS = {"tcg": 5, "kvm": 10}
FLOPPY = random.Random(1).randbytes(1440 << 10)
SPICE = """
    -spice unix=on,addr={path}.spice,disable-ticketing=on,seamless-migration=on
    -audiodev spice,id=a -chardev spicevmc,id=agent,name=vdagent
    -chardev spicevmc,id=redir,name=usbredir -device virtio-serial-pci
    -device virtserialport,chardev=agent,name=com.redhat.spice.0""".split()
MODULES = "virtio_pci virtio_console evdev usbhid hid-generic snd-pcm-oss"
HDA = "snd-hda-codec-generic snd-hda-intel"

# Each machine has a board, the guest's drivers, and devices.
MACHINES = {
    "virt_install": (
        "q35", f"virtio-gpu {HDA} xhci-pci lpc_ich iTCO_wdt", """
        virtio-vga ich9-intel-hda hda-duplex,audiodev=a qemu-xhci
        usb-tablet usb-kbd"""),
    "old_virt_install": (
        "pc", f"cirrus {HDA} ehci-pci uhci-hcd ib700wdt floppy", """
        cirrus-vga intel-hda hda-micro,audiodev=a ib700 floppy,drive=floppy
        ich9-usb-ehci1,id=u,addr=9.7
        ich9-usb-uhci1,masterbus=u.0,firstport=0,addr=9.0,multifunction=on
        ich9-usb-uhci2,masterbus=u.0,firstport=2,addr=9.1
        ich9-usb-uhci3,masterbus=u.0,firstport=4,addr=9.2
        usb-tablet,port=1 usb-ccid,port=2 usb-hub,port=3 usb-kbd,port=3.1
        usb-mouse,port=5,usb_version=1"""),
    "virtio_input": (
        "q35", "bochs snd-intel8x0 xhci-pci virtio_input i6300esb", """
        bochs-display AC97,audiodev=a nec-usb-xhci i6300esb
        usb-hub,port=1 usb-mouse,port=1.1 virtio-keyboard-pci virtio-mouse-pci
        pxb-pcie,id=x,bus_nr=128 pcie-root-port,id=r,bus=x
        x3130-upstream,id=up,bus=r xio3130-downstream,id=down,bus=up,chassis=1
        virtio-tablet-pci,bus=down"""),
    "two_heads": (
        "pc", f"virtio-gpu {HDA} ehci-pci i6300esb", """
        virtio-gpu-pci,max_outputs=2 intel-hda hda-output,audiodev=a i6300esb
        pxb,id=x,bus_nr=128 usb-ehci,bus=x,addr=1 usb-tablet usb-kbd"""),
}


def spice_shades(guest):
    """Returns the color values in the top lines of a SPICE client's screen."""
    path = Path(guest.path("ppm"))
    subprocess.run(["spicy-screenshot", "-o", path,
                    "--uri=spice+unix://" + guest.path("spice")],
                   check=True, timeout=TIMEOUT_S, capture_output=True)
    return set(path.read_bytes().split(b"\n", 3)[3][:1 << 16])


def draw(guest, shade):
    guest.run(f"head -c 262144 /dev/zero | tr '\\0' '\\{shade:o}' >/pixels")
    # Linux 6.1 does not show a short write that ends with a line.
    guest.run("dd if=/pixels of=/dev/fb0 bs=262144")


def wait_screen(guest, shade):
    wait_for(f"the shade {shade} on the screen",
             lambda: spice_shades(guest) == {shade}, TIMEOUT_S, 0.5)


def check_input(guest, devices):
    """Each device delivers events to the reader that has it open."""
    def sizes():
        return guest.run("stat -c %s /event*").split()

    def have_all_grown():
        # QEMU sends an event only to the selected mouse.
        for mouse in guest.primary.command("query-mice"):
            for command in (f"mouse_set {mouse['index']}", "mouse_button 1",
                            "mouse_button 0"):
                guest.primary.hmp(command)
        guest.primary.hmp("sendkey shift 1")
        return sum(old != new for old, new in zip(before, sizes())) == devices

    before = sizes()
    wait_for("events of all input devices", have_all_grown, TIMEOUT_S, 0.5)


def check_sound(guest, streams):
    def positions():
        return guest.run("grep hw_ptr /proc/asound/*0/pcm0?/sub0/status "
                         "|| :").splitlines()

    # The first change may only be a jump at the takeover.
    for _ in range(2):
        before = set(positions())
        wait_for("the sound streams to advance",
                 lambda: len(set(positions()) - before) == streams, TIMEOUT_S)


def check_agent(guest):
    """A SPICE client announces its capabilities to the guest's agent."""
    before = guest.run("wc -c /agent")
    wait_for("a message to the agent", lambda: spice_shades(guest)
             and guest.run("wc -c /agent") != before, TIMEOUT_S, 0.5)


@pytest.mark.parametrize("name", MACHINES)
@pytest.mark.parametrize("accel", [
    "tcg", pytest.param("kvm", marks=pytest.mark.nested_kvm)])
def test_drivers_survive_takeovers(qemu, workdir, record_property, name, accel):
    board, modules, devices = MACHINES[name]
    inputs = len(re.findall("tablet|mouse|kbd|keyboard", devices))
    streams = 1 if "hda-output" in devices else 2
    (workdir / "floppy").write_bytes(FLOPPY)
    guest = LinuxChain(
        qemu, f"{MODULES} {modules}".split(), "-M", f"{board},i8042=off",
        "-watchdog-action", "pause", *SPICE, "-blockdev",
        f"file,node-name=floppy,read-only=on,filename={workdir}/floppy",
        *(word for each in devices.split() for word in ("-device", each)),
        "-device", "usb-redir,chardev=redir", accel=accel)
    guest.run(f"until [ $(ls /dev/input/event* | wc -l) = {inputs} -a "
              "-e /dev/dsp -a -e /dev/fb0 ]; do sleep 1; done")
    guest.run("for e in /dev/input/event*; do (cat $e >/${e##*/} &); done")
    # The reader gets an end of file at each takeover.
    guest.run("(while :; do cat; sleep 1; done <$(ls /dev/vport*) >/agent &)")
    guest.run("(dd if=/dev/zero of=/dev/dsp &)")
    if streams == 2:
        guest.run("(dd if=/dev/dsp of=/dev/null &)")
    check_input(guest, inputs)
    guest.run("dmesg -c >/dev/null")

    for count in range(TAKEOVERS[accel]):
        shade = 0 if count % 2 else 255  # These exist in each pixel format.
        guest.protect()
        if count == 0:
            record_property("bytes", guest.bytes_per_checkpoint())
        draw(guest, shade)
        wait_screen(guest, shade)
        if count == 1:
            assert_trials_keep_memory(guest.primary, guest.standby)
        if "floppy" in devices:
            guest.run("head -c 200000 /dev/fd0 | md5sum >/sum &")
        guest.fail_over()
        wait_screen(guest, shade)
        check_input(guest, inputs)
        check_sound(guest, streams)
        check_agent(guest)
        if "floppy" in devices:
            assert hashlib.md5(FLOPPY[:200000]).hexdigest() in guest.run(
                "wait $!; cat /sum")
    assert not re.findall(r".*(?:usb|hcd|ERROR|WARNING|BUG).*",
                          guest.run("dmesg"))

    guest.protect()
    guest.run("watchdog -F -T 10 -t 1 /dev/watchdog &")
    guest.run("until ls -l /proc/$!/fd | grep watchdog; do :; done")
    guest.fail_over()
    guest.run("kill -9 $!")
    wait_for("the watchdog to expire",
             lambda: guest.primary.run_state() == "watchdog", TIMEOUT_S)
