# SPDX-License-Identifier: GPL-2.0-or-later
"""Today's engine reads each release's bitmap file and list of mismatches."""

import hashlib
import json
import time
import uuid

import pytest

from kmrtest.component import run
from kmrtest.engine import tpm
from kmrtest.engine.qtest import poll
from kmrtest.formats import each_release

pytestmark = [pytest.mark.ci, pytest.mark.parallel,
              pytest.mark.usefixtures("empty_state")]

IMAGES = "/var/lib/libvirt/images/vm0"
# These are fields of KemariFile.
CHECKSUM, WRITTEN_US = slice(0, 32), slice(40, 48)
DATA_ID, WRITER, CONTENT = slice(48, 64), slice(64, 80), slice(80, None)


@pytest.fixture
def machine(qemu, stored, workdir, request):
    """The file names the disks by their devices, paths and sizes."""
    swtpm = tpm.Swtpm(workdir)
    request.addfinalizer(swtpm.close)
    stored.install("vm0.tpm", IMAGES)
    run("qemu-img", "create", "-f", "qcow2", f"{IMAGES}/disk0.qcow2", "64M")
    return qemu.start(
        "-S", "-M", "pc", "-m", "16", *swtpm.arguments("pc"),
        "-drive", f"if=none,id=a,format=raw,file={IMAGES}/vm0.tpm",
        "-drive", f"if=none,id=b,format=qcow2,file={IMAGES}/disk0.qcow2",
        "-device", "tpm-store,id=ua-kemari-tpm,drive=a,werror=stop",
        "-device", "virtio-blk-pci,id=virtio-disk0,drive=b,werror=stop")


@each_release
def test_bitmap_file(stored, machine):
    """The engine writes the marks again only if it has accepted them."""
    path = stored.install("vm0.bitmap", "/run")
    old = bytearray(path.read_bytes())
    assert old[CHECKSUM] == hashlib.sha256(old[CHECKSUM.stop:]).digest()
    # The engine distrusts a file whose ctime is later, as that of a copy is.
    old[WRITTEN_US] = int((time.time() + 60) * 1e6).to_bytes(8, "big")
    old[CHECKSUM] = hashlib.sha256(old[CHECKSUM.stop:]).digest()
    path.write_bytes(old)
    with path.open("r+b") as file:
        machine.pass_fd("bitmap", file)
    machine.command(
        "x-kemari-open-bitmap", fdname="bitmap", writer=machine.instance,
        data_id=str(uuid.UUID(bytes=bytes(old[DATA_ID]))),
        previous=str(uuid.UUID(bytes=bytes(old[WRITER]))))
    poll("the new writer", lambda: path.read_bytes()[WRITER]
         == uuid.UUID(machine.instance).bytes)
    assert path.read_bytes()[CONTENT] == old[CONTENT]


@each_release
def test_mismatches(stored, machine):
    old = json.loads(stored.read("vm0.mismatches"))
    machine.command("x-kemari-load-mismatches", replica=old["replica"],
                    mismatches=old["mismatches"])
    assert machine.command("query-kemari-verify")["mismatches"] == old[
        "mismatches"]
