# SPDX-License-Identifier: GPL-2.0-or-later
"""x-kemari-prepare refuses device and image options that it cannot protect."""

import json
import subprocess
import uuid

import pytest

from kmrtest.engine import image
from kmrtest.engine.qtest import FIRMWARE
from kmrtest.qmp import QemuError

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

BLK = "virtio-blk-pci,drive=d0"
SCSI = "scsi-hd,drive=d0"
VQ_MAPPING = json.dumps({"driver": "virtio-blk-pci", "drive": "d0",
                         "iothread-vq-mapping": [{"iothread": "i0"}]})


def prepare(qemu, *arguments, nodes=(), device=None):
    for node in nodes:
        arguments += "-blockdev", node
    if device:
        if device.startswith(SCSI):
            arguments += "-device", "virtio-scsi-pci"
        arguments += "-device", device
    machine = qemu.start("-S", "-machine", "q35", "-accel", "tcg", *FIRMWARE,
                         *arguments)
    machine.command("x-kemari-prepare", instance=machine.instance,
                    peer=str(uuid.uuid4()), generation=1)


def refused(reason):
    return pytest.raises(QemuError, match=f"x-kemari-prepare: .*{reason}")


def create_qcow2(path, *options):
    image.run("qemu-img", "create", "-q", "-f", "qcow2", *options, str(path),
              "1M")
    return str(path)


@pytest.fixture
def qcow2(workdir):
    return create_qcow2(workdir / "disk.qcow2")


def prepare_qcow2(qemu, path, device=BLK, file="", fmt="",
                  backing=None):
    """`file` and `fmt` are further options of the two block nodes."""
    nodes = [f"file,node-name=f0,cache.direct=on,filename={path}{file}",
             f"qcow2,node-name=d0,file=f0{fmt}"]
    if backing:
        nodes = [f"{backing},node-name=b0", nodes[0], f"{nodes[1]},backing=b0"]
    prepare(qemu, nodes=nodes, device=device)


@pytest.mark.parametrize("device, reason", [
    pytest.param(VQ_MAPPING, "iothread-vq-mapping", id="vq_mapping"),
    pytest.param("virtio-scsi-pci,iothread=i0", "iothread", id="scsi_iothread"),
    pytest.param(BLK, "has format 'null-co'", id="blk_format"),
    pytest.param(SCSI, "has format 'null-co'", id="scsi_format"),
    pytest.param("ide-hd,drive=d0", "has format 'null-co'", id="ide_format"),
    pytest.param("virtio-balloon-pci,free-page-hint=on,iothread=i0", "iothread",
                 id="free_page_hint")])
def test_device_is_refused(qemu, device, reason):
    with refused(reason):
        prepare(qemu, "-object", "iothread,id=i0", device=device,
                nodes=["null-co,node-name=d0,size=1048576"])


def test_65_vcpus_are_refused(qemu):
    with refused("65 vCPUs"):
        prepare(qemu, "-smp", "65")


@pytest.mark.parametrize("device", [BLK, SCSI], ids=["blk", "scsi"])
def test_qcow2_with_write_cache_is_accepted(qemu, qcow2, device):
    prepare_qcow2(qemu, qcow2, device + ",write-cache=on")


@pytest.mark.parametrize("options, reason", [
    pytest.param({"file": ",cache.direct=off"}, "page cache", id="page_cache"),
    pytest.param({"fmt": ",cache.no-flush=on"}, "no-flush", id="no_flush"),
    pytest.param({"fmt": ",lazy-refcounts=on"}, "lazy refcounts",
                 id="lazy_refcounts"),
    pytest.param({"backing": "null-co,read-only=on,size=1048576"},
                 "format 'null-co'", id="backing_format")])
def test_qcow2_option_is_refused(qemu, qcow2, options, reason):
    with refused(reason):
        prepare_qcow2(qemu, qcow2, **options)


def test_image_with_lazy_refcounts_is_refused(qemu, workdir):
    path = create_qcow2(workdir / "disk", "-o", "lazy_refcounts=on")
    with refused("lazy refcounts"):
        prepare_qcow2(qemu, path)


def test_image_with_data_file_is_refused(qemu, workdir):
    path = create_qcow2(workdir / "disk", "-o", f"data_file={workdir}/data")
    with refused("data file"):
        prepare_qcow2(qemu, path)


def test_image_with_persistent_bitmap_is_refused(qemu, qcow2):
    image.run("qemu-img", "bitmap", "--add", qcow2, "b0")
    with refused("persistent bitmap 'b0'"):
        prepare_qcow2(qemu, qcow2)


def test_writable_floppy_is_refused(qemu):
    with refused("'floppy' is writable"):
        prepare(qemu, "-device", "isa-fdc", device="floppy,drive=d0",
                nodes=["null-co,node-name=d0,size=1474560"])


@pytest.fixture
def base_file(workdir):
    return ("file.driver=file,file.cache.direct=on,"
            f"file.filename={create_qcow2(workdir / 'base.qcow2')}")


def test_read_only_backing_image_is_accepted(qemu, qcow2, base_file):
    prepare_qcow2(qemu, qcow2, backing=f"qcow2,read-only=on,{base_file}")


@pytest.mark.parametrize("fmt", ["qcow2", "raw"])
def test_writable_backing_image_is_refused(qemu, qcow2, base_file, fmt):
    with refused("writable"):
        prepare_qcow2(qemu, qcow2, backing=f"{fmt},{base_file}")


@pytest.mark.parametrize("cache", ["none", "directsync"])
def test_only_write_through_qcow2_survives_a_kill(qcow2, cache):
    """This is why qcow2 with a write cache is refused."""
    with subprocess.Popen(
            [image.tool("qemu-io"), "-f", "qcow2", "-t", cache, qcow2],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:
        print("write -P 7 0 64k", file=writer.stdin, flush=True)
        assert any("wrote 65536/65536" in line for line in writer.stdout)
        writer.kill()
    output = image.run("qemu-io", "-f", "qcow2", "-c", "read -P 7 0 64k", qcow2,
                       good=(0, 1))
    assert ("verification failed" in output) == (cache == "none")
