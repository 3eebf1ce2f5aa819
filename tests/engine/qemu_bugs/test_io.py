# SPDX-License-Identifier: GPL-2.0-or-later
"""Bugs of the block layer, of storage devices, and of TLS."""

import os
import struct
import subprocess

import pytest

from kmrtest.engine.qtest import (NEXT, QTEST, TIMEOUT_S, WRITE, AhciCdrom,
                                  poll, submit)
from kmrtest.engine.replicated import MIB, OUT, SECTOR, read
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.parallel


def test_retried_request(qemu, bug):
    """virtio-blk parses a request wrongly when it retries it."""
    image, sector = qemu.image("disk", MIB), 8
    bus = qemu.bus()
    machine = qemu.start(
        *bus.arguments, "-M", "pc", "-m", "64", "-blockdev",
        f"blkdebug,node-name=faulty,image.driver=file,image.filename={image},"
        "inject-error.0.event=none,inject-error.0.iotype=write,"
        "inject-error.0.once=on",
        "-blockdev", "raw,node-name=disk,file=faulty", "-device",
        "virtio-blk-pci,drive=disk,werror=stop,addr=5,disable-modern=on")
    request, status = 0x110000, 0x111000
    # One descriptor has the header and the data, which looks like a header.
    data = struct.pack("<IIQ", OUT, 0, 64).ljust(SECTOR, b"x")
    bus.write(request, struct.pack("<IIQ", OUT, 0, sector) + data)
    bus.write(status, b"\xff")
    submit(bus, 0, (request, 16 + SECTOR, NEXT, 1), (status, 1, WRITE, 0))
    machine.wait_event("STOP")
    machine.command("cont")
    poll("the request to complete", lambda: bus("readb", status) != 0xff)
    written = read(image)[sector * SECTOR:][:SECTOR]
    with bug():
        assert written == data, "the retry did not write the sector"


def test_failed_image(qemu, bug):
    """Activating an image that has failed reports success."""
    image = qemu.image("bad.qcow2", 64 * MIB, "qcow2")
    with open(image, "r+b") as file:
        file.seek(40)
        l1_table = int.from_bytes(file.read(8), "big")
        file.seek(l1_table)  # The first L2 table now overlaps the L1 table.
        file.write((1 << 63 | l1_table).to_bytes(8, "big"))
    machine = qemu.start(
        *QTEST, "-M", "none", "-blockdev",
        f"qcow2,node-name=disk,file.driver=file,file.filename={image}")
    machine.hmp('qemu-io disk "write 0 64k"')
    with bug(pytest.fail.Exception, "DID NOT RAISE"), pytest.raises(QemuError):
        machine.command("blockdev-set-active", node_name="disk", active=True)


def test_missing_snapshot(qemu, bug):
    """loadvm of an unknown snapshot leaves the guest stopped."""
    image = qemu.image("disk.qcow2", MIB, "qcow2")
    machine = qemu.start("-accel", "tcg", "-M", "pc", "-m", "64",
                         "-drive", f"if=ide,format=qcow2,file={image}")
    machine.hmp("loadvm none")
    with bug():
        assert machine.run_state() == "running"


def test_drained_cd(qemu, bug):
    """The command stop hangs while a CD is read by PIO."""
    drive = AhciCdrom(qemu, latency_ms=500)
    drive.prepare_read(0)
    drive.issue()
    with bug(QemuError, "timed out", fixed_in="10.0"):
        drive.machine.command("stop")
        assert drive.bytes_read() == drive.BYTES


def test_reset_cd(qemu, bug):
    """A PIO read outlives a reset. QEMU 10.0 even crashes."""
    drive = AhciCdrom(qemu, latency_ms=2000)
    drive.prepare_read(0)
    drive.issue()
    drive.machine.command("system_reset")
    before = drive.status()
    with bug((QemuError, AssertionError), "monitor closed|after the reset"):
        drive.machine.command("stop")  # This waits for the read.
        assert drive.status() == before, "the read completed after the reset"


def test_computed_primes(qemu, bug):
    """TLS credentials generate DH parameters in the main loop."""
    machine = qemu.start(*QTEST, "-M", "none")
    before, count = machine.cpu_s(), 10  # The time of one search is random.
    for number in range(count):
        machine.command("object-add", timeout=TIMEOUT_S, endpoint="server",
                        qom_type="tls-creds-anon", id=f"tls{number}")
    cpu_s_each = (machine.cpu_s() - before) / count
    with bug(fixed_in="10.2"):
        assert cpu_s_each <= 0.05


def test_unflushed_write(qemu, emulator, bug):
    """A write with FUA completes without a flush."""
    image, library = qemu.image("disk", MIB), qemu.path("no-flush.so")
    subprocess.run([os.environ.get("CC", "gcc"), "-shared", "-fPIC", "-x", "c",
                    "-o", library, "-"], check=True, text=True,
                   input="#include <errno.h>\n"
                   "int fdatasync(int fd) { errno = EIO; return -1; }")
    succeeded = []
    for write in "write -f 0 4k", "write -z -f 0 4k":
        output = subprocess.run(
            [emulator.with_name("qemu-io"), "-f", "file", "-t", "writeback",
             "-c", write, image],
            env={"LD_PRELOAD": library}, stdout=subprocess.PIPE,
            text=True).stdout
        if output.startswith("wrote"):
            succeeded.append(write)
        else:
            assert output.startswith("write failed: Input/output error")
    with bug():
        assert not succeeded, "writes with FUA succeed while each flush fails"
