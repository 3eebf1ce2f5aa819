# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests `kemarictl check` on a disk's location and on its image header."""

import os
import re
import stat
import struct
from pathlib import Path

import pytest

from kmrtest.component import cases, kemarictl, mount_tmpfs, run

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

XML = Path("/run/vm0.xml")
IMAGE, OTHER = Path("/run/vm/disk.img"), Path("/run/vm/other")
QCOW2 = b"QFI\xfb\0\0\0\3"
QCOW2_WITH_BACKING = QCOW2 + struct.pack(">Q", 256)
QCOW2_LAZY_WITH_DATA_FILE = QCOW2 + struct.pack(">64xQQ100x", 4, 1)


@pytest.fixture(autouse=True)
def raw_image(isolated):
    mount_tmpfs(IMAGE.parent)
    IMAGE.write_bytes(bytes(1 << 20))


def define(path=IMAGE, kind="file", fmt="raw", driver="", backing="", boot=""):
    source = {"file": f"<source file='{path}'/>",
              "block": f"<source dev='{path}'/>",
              "network": "<source protocol='nbd'><host transport='unix' "
                         f"socket='{path}'/></source>"}[kind]
    XML.write_text(f"""<domain type='qemu'>
      <name>vm0</name>
      <memory>65536</memory>
      {boot}<features><acpi/></features>
      <devices>
        <disk type='{kind}'>
          <driver name='qemu' type='{fmt}' {driver}/>
          {source}
          {backing}<target dev='vda'/>
        </disk>
      </devices>
    </domain>""")


def findings():
    return kemarictl("check", XML, status=None)


def check_before_start(status=0):
    with open(XML) as file:
        return kemarictl("check-files", "/dev/stdin", input=None, stdin=file,
                         status=status)


def assert_refused(reason):
    """Asserts that a start is refused, and that `check` predicts it."""
    assert reason in findings()
    assert reason in check_before_start(status=1)


def test_local_file_is_not_shared():
    define()
    assert (f"error: {XML}:8: disk vda: {IMAGE} is on local storage (tmpfs)"
            in findings())


def test_missing_file_is_a_warning():
    define(OTHER)
    assert (f"warning: {XML}:8: disk vda: cannot access {OTHER}: No such file"
            in findings())


def test_file_declared_as_block_device():
    define(kind="block")
    assert (f"error: {XML}:6: disk vda: {IMAGE} is a regular file, "
            "but the XML declares type='block'; set type='file'" in findings())


def test_unknown_block_device():
    # No driver has this number, so nothing is opened.
    os.mknod(OTHER, stat.S_IFBLK | 0o644, os.makedev(240, 1000))
    define(OTHER)
    assert ("is a block device, but the XML declares type='file'; "
            "set type='block' in <disk> and specify "
            "<source dev=" in findings())
    define(OTHER, kind="block")
    assert (f"error: {XML}:8: disk vda: {OTHER} has no WWID or serial number"
            in findings())


@cases("name, advice", nbd=("nbd0", "protocol='nbd'"),
       drbd=("drbd0", "mount debugfs"))
def test_shared_transport_is_no_proof(name, advice):
    os.mknod(OTHER, stat.S_IFBLK | 0o644, os.makedev(240, 1000))
    mount_tmpfs("/sys")
    Path("/sys/block", name).mkdir(parents=True)
    Path("/sys/dev/block").mkdir(parents=True)
    Path("/sys/dev/block/240:1000").symlink_to(f"/sys/block/{name}")
    define(OTHER, kind="block")
    assert re.search(f"error: .*nothing proves.*{advice}", findings())


def test_unsupported_qcow2_features():
    IMAGE.write_bytes(QCOW2_LAZY_WITH_DATA_FILE)
    define(fmt="qcow2")
    text = findings()
    assert "lazy refcounts" in text
    assert "with an external data file" in text
    assert "bitmaps" not in text
    assert "encrypted" not in text
    assert_refused("names an external data file")


def test_qcow2_declared_as_raw():
    IMAGE.write_bytes(QCOW2_LAZY_WITH_DATA_FILE)
    define()
    assert "is a qcow2 image, but is not declared as one" in findings()


def test_raw_declared_as_qcow2():
    define(fmt="qcow2")
    assert "is not a qcow2 image; set type='raw'" in findings()


def test_start_terminates_backing_chain():
    """Only the XML may tell libvirt which files QEMU's user gets."""
    IMAGE.write_bytes(QCOW2)
    define(fmt="qcow2")
    assert "<backingStore/>" in check_before_start()


@cases("backing", omitted="", terminated="<backingStore/>")
def test_undeclared_backing_image_is_refused(backing):
    IMAGE.write_bytes(QCOW2_WITH_BACKING)
    define(fmt="qcow2", backing=backing)
    assert_refused(f"{IMAGE} names a backing image, but the XML does not")


def test_declared_backing_image_is_checked():
    IMAGE.write_bytes(QCOW2_WITH_BACKING)
    OTHER.write_bytes(QCOW2)
    define(fmt="qcow2", backing="<backingStore type='file'><format "
           f"type='qcow2'/><source file='{OTHER}'/></backingStore>")
    assert "names a backing image" not in findings()
    assert "<backingStore/>" in check_before_start()
    OTHER.write_bytes(QCOW2_WITH_BACKING)
    assert_refused(f"{OTHER} names a backing image")
    OTHER.unlink()
    assert f"{OTHER}: No such file" in check_before_start(status=1)


def test_nbd_on_unix_socket_is_refused():
    define("/s", kind="network")
    assert "behind a unix socket" in check_before_start(status=1)


@cases("use", disk={"path": OTHER},
       nvram={"boot": f"<os><nvram>{OTHER}</nvram></os>"})
def test_symlink_must_belong_to_root(use):
    OTHER.symlink_to(IMAGE.name)
    define(**use)
    assert "<name>vm0" in check_before_start()
    os.lchown(OTHER, 65534, -1)
    assert_refused("a symbolic link that root does not own")


def test_nfs_is_shared():
    # A forged mount table presents the tmpfs as NFS.
    forged = Path("/run/proc/self/mountinfo")
    forged.parent.mkdir(parents=True)
    forged.write_text(re.sub(f"( {IMAGE.parent} .* - )tmpfs", r"\1nfs4",
                             Path("/proc/thread-self/mountinfo").read_text()))
    run("mount", "--bind", "/run/proc", "/proc")
    define(driver="cache='none' io='threads'")
    run("mount", "-t", "tmpfs", "none", "/etc/libvirt")
    settings = Path("/etc/libvirt/qemu.conf")
    settings.write_text("#dynamic_ownership = 0\n")
    assert "set dynamic_ownership = 0" in findings()
    settings.write_text("\ndynamic_ownership=0  # for NFS\n")
    assert "disk vda" not in findings()


@cases("options, text", qcow2=({"fmt": "qcow2"}, "qemu-img convert -O raw"),
       shareable=({"backing": "<shareable/>"}, "only one writer"))
def test_rbd_image_that_cannot_be_fenced(options, text):
    define(kind="network", **options)
    XML.write_text(re.sub("<source.*", "<source protocol='rbd' name='a/b'/>",
                          XML.read_text()))
    assert text in findings()
