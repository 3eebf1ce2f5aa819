# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests what `kemarictl replica` finds in real image files."""

import concurrent.futures
import fcntl
import json
import os
import shutil
import struct
import subprocess
import time
from pathlib import Path

import pytest

from kmrtest.component import STATE_DIRECTORY, cases, kemarictl, mount_tmpfs

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

XML, NVRAM, A, B, C = (Path("/run", name) for name in (
    "vm.xml", "nvram", "small/a", "b", "small/c"))
METADATA = STATE_DIRECTORY / "vm.replica"
INTACT, ADDED, EXTENDED, EMPTIED, CHANGED, UNUSABLE = range(1, 7)
MIB = 1 << 20
UNEXPLAINED, OTHER_DEVICE, REDEFINED, HALF_RESTORED = range(4)
UUID = "0b5c1f5e-7a53-4a3c-9d0e-1f2a3b4c5d6e"


def define(**images):
    disks = "".join(f"<disk type='file'><source file='{path}'/>"
                    f"<target dev='{target}'/></disk>"
                    for target, path in images.items())
    XML.write_text(f"<domain type='kvm'><name>vm</name><uuid>{UUID}</uuid>"
                   "<memory>65536</memory>"
                   f"<os><type>hvm</type><nvram>{NVRAM}</nvram></os>"
                   f"<devices>{disks}</devices></domain>")


def write(path, data=b"x", offset=0):
    time.sleep(0.011)  # An mtime has the resolution of the kernel's tick.
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)


def store(op="inspect", **request):
    return json.loads(kemarictl(
        "replica", "vm", stderr=None,
        input=json.dumps({"op": op, "config": str(XML), **request})))


def images():
    return store()["replica"]["images"]


def fingerprint():
    """Returns kmr_replica_fingerprint() of a replica without a history."""
    found, total = store()["replica"], 14695981039346656037
    for byte in struct.pack("5Q", int(found["stamp"], 16),
                            int(found["defined_vm"], 16), 0,
                            int(found["meta"]["instance"], 16), 0):
        total = (total ^ byte) * 1099511628211 % 2**64
    return f"{total:x}"


def accept(**request):
    return store("accept", meta={"instance": "1", "open": True},
                 **{"fingerprint": fingerprint(), **request})


def close():
    return store("close", instance="1", meta={"instance": "1"})


@pytest.fixture(autouse=True)
def empty_images(empty_state):
    mount_tmpfs(A.parent, "size=3m")
    for path in A, B, C:
        path.touch()
        os.truncate(path, 2 * MIB)
    define(vda=A, vdb=B)


def run_guest():
    assert accept()["done"]
    NVRAM.write_text("variables")
    write(A)
    write(B)


def stop_guest():
    run_guest()
    assert close()["replica"]["images"] == INTACT


def test_write_that_outlasts_qemu_is_no_change():
    run_guest()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with open(A, "r+b") as file:
            fcntl.lockf(file, fcntl.LOCK_SH)
            closed = pool.submit(close)
            assert not concurrent.futures.wait([closed], timeout=0.5).done
            file.write(b"late")
        assert closed.result()["done"]
    assert images() == INTACT


def test_data_far_inside():
    assert store()["replica"]["empty"]
    write(B, offset=5000 * MIB)
    assert not store()["replica"]["empty"]


def test_space_is_summed_for_each_file_system():
    define(vda=A, vdb=B, vdc=C)
    room = f",vda={2 * MIB},vdb={2 * MIB}"
    assert "it needs 5 MiB" in accept(room=f"{room},vdc={2 * MIB}")["why"]
    assert accept(room=room)["done"]


def test_change_between_decision_and_start():
    before = fingerprint()
    write(A)
    assert not accept(fingerprint=before)["done"]
    assert not METADATA.exists()


def test_chown_and_rename_change_nothing():
    stop_guest()
    os.chown(A, 1, 1)
    A.rename(C)
    assert images() == UNUSABLE
    define(vda=C, vdb=B)
    assert images() == INTACT


def test_copy_with_the_same_times():
    stop_guest()
    shutil.copy2(A, C)
    C.rename(A)
    assert images() == CHANGED


def test_one_disk_emptied():
    stop_guest()
    write(B, b"\0")
    assert images() == EMPTIED


def test_guest_zeroes_a_disk():
    run_guest()
    write(B, b"\0")
    assert close()["replica"]["images"] == INTACT


def test_uefi_variables_change():
    stop_guest()
    write(NVRAM)
    assert images() == CHANGED
    NVRAM.unlink()
    assert images() == EMPTIED


def test_disks_of_the_xml():
    stop_guest()
    define(vda=B, vdb=A)
    assert images() == CHANGED
    define(vda=A, vdb=B, vdc=C)
    assert images() == ADDED
    write(C)
    assert images() == EXTENDED
    define(vda=A, sda=C)
    assert images() == CHANGED


def test_moved_away_while_open():
    run_guest()
    A.rename(C)
    assert close()["replica"]["images"] == UNUSABLE
    C.rename(A)
    assert images() == INTACT


def test_written_after_crash_was_noticed():
    run_guest()
    found = store()["replica"]
    assert found["meta"]["crashed"]
    assert found["images"] == INTACT
    write(A)
    assert images() == CHANGED


def test_written_long_after_a_crash():
    run_guest()
    stored = json.loads(METADATA.read_text())
    stored["alive"] = f"{time.time_ns() - 130 * 10**9:x}"
    METADATA.write_text(json.dumps(stored))
    os.utime(METADATA, (0, 0))
    assert images() == CHANGED


def test_older_image_after_a_crash():
    run_guest()
    shutil.copy2(B, C)
    write(B)
    store("update", instance="1", meta={"instance": "1", "open": True})
    shutil.copy2(C, B)
    assert images() == CHANGED


def test_dropped_disk_comes_back_empty():
    stop_guest()
    define(vda=A)
    stop_guest()
    define(vda=A, vdb=C)
    assert images() == EMPTIED


def follow(**live):
    """Reports the disks of the running QEMU, and returns the store's reply."""
    defined = XML.read_text()
    define(**live)
    reply = store("update", instance="1", live=XML.read_text(),
                  meta={"instance": "1", "open": True})
    XML.write_text(defined)
    return reply


def test_attached_disk_is_recorded():
    run_guest()
    define(vda=A, vdb=B, vdc=C)
    assert f",vdc:size={2 * MIB}" in follow(vda=A, vdb=B, vdc=C)["sizes"]
    write(C)
    assert close()["replica"]["images"] == INTACT


def test_detached_disk_that_is_still_defined_counts_as_new():
    run_guest()
    assert not follow(vda=A)["watch"]["vdb"]["path"]
    assert close()["replica"]["images"] == EXTENDED
    write(B)
    assert images() == CHANGED


def test_forgotten_target_can_have_another_image():
    run_guest()
    follow(vda=A)
    assert store("forget", disk="vdb")["replica"]["meta"]["open"]
    write(C)
    define(vda=A, vdb=C)
    assert close()["replica"]["images"] == EXTENDED


def test_standby_image_grows_but_never_shrinks():
    stop_guest()
    room = f",vda=0,vdb=0,vda:size={MIB},vdb:size={3 * MIB}"
    assert not accept(room=room, fingerprint="1")["done"]
    assert B.stat().st_size == 2 * MIB
    assert accept(room=room)["done"]
    assert (A.stat().st_size, B.stat().st_size) == (2 * MIB, 3 * MIB)
    assert close()["replica"]["images"] == INTACT


def test_disk_that_the_primary_lacks():
    write(B)
    assert "no such disk" in accept(room=",vda=0")["why"]
    write(B, b"\0")
    assert accept(room=",vda=0")["done"]


def test_data_moves_into_a_base():
    define(vda=A)
    stop_guest()
    define(vda=C)
    XML.write_text(XML.read_text().replace("<target", (
        f"<backingStore><source file='{A}'/></backingStore><target")))
    assert not store()["replica"]["empty"]


def test_damaged_metadata_vouches_for_nothing():
    run_guest()
    METADATA.write_text("{")
    reply = close()
    assert not reply["done"]
    assert reply["replica"]["meta"]["instance"] == "0"


def test_read_error_is_not_lost_metadata():
    METADATA.symlink_to("/proc/self/mem")  # Its first page gives EIO.
    assert "Input/output error" in kemarictl(
        "replica", "vm", status=1,
        input=json.dumps({"op": "inspect", "config": str(XML)}))


# ---- Another image ----

def test_written_image_is_still_the_replica():
    stop_guest()
    write(B)
    reply = store()
    assert reply["replica"]["change"] == UNEXPLAINED
    assert [(each["disk"], each["finding"])
            for each in reply["findings"]] == [("vdb", "written")]


@cases("end", stopped=close, lost_its_path=None)
def test_other_file_is_named_with_the_way_back(end):
    run_guest()
    inode = A.stat().st_ino
    if end:
        end()
    A.rename(C)
    shutil.copy(C, A)
    finding, = (store() if end else close())["findings"]
    assert finding["finding"] == "other"
    assert f"inode {inode}" in finding["replica_identity"]
    assert f"inode {A.stat().st_ino}" in finding["identity"]
    assert finding["replica_path"] == str(C)
    write(C)
    assert not store()["findings"][0]["replica_path"]


@cases("prepare, state", old_data=(write, CHANGED),
       empty=(os.stat, EMPTIED), deleted=(os.unlink, UNUSABLE))
def test_older_definition_names_the_intact_image(prepare, state):
    stop_guest()
    prepare(C)
    define(vda=C, vdb=B)
    reply = store()
    assert reply["replica"]["images"] == state
    assert reply["replica"]["change"] == REDEFINED
    finding, = reply["findings"]
    assert (finding["finding"], finding["path"], finding["replica_path"]) == (
        "redefined", str(C), str(A))
    define(vda=A, vdb=B)
    assert images() == INTACT


# ---- Another name ----

def leave_history(name, **meta):
    """Leaves what a guest of that name has left, and returns its file."""
    vm = store()["replica"]["defined_vm"]
    stop_guest()
    stored = json.loads(METADATA.read_text())
    stored["meta"] |= {"vm": vm, **meta}
    METADATA.write_text(json.dumps(stored))
    return METADATA.rename(METADATA.with_stem(name))


def test_history_follows_uuid_and_images():
    former = leave_history("old", serial="7")
    former.with_suffix(".mismatches").write_text("{}")
    A.rename(C)
    define(vda=C)
    reply = store()
    assert reply["former"] == "old"
    assert reply["replica"]["meta"]["serial"] == "7"
    assert reply["replica"]["images"] == INTACT
    assert not former.exists()
    assert METADATA.with_suffix(".mismatches").exists()


def test_swapped_names_swap_their_histories():
    former = leave_history("old", serial="7")
    other = json.dumps({"format": 1, "meta": {"vm": "1"}, "images": {}})
    METADATA.write_text(other)
    assert store()["replica"]["meta"]["serial"] == "7"
    assert former.read_text() == other


def test_history_of_other_images_stays():
    former = leave_history("old")
    define(vda=C)
    assert store()["replica"]["meta"]["vm"] == "0"
    assert former.exists()


def test_history_outlasts_another_vm_of_its_name():
    leave_history("vm", serial="7")
    kept = XML.read_text()
    define(vda=C)
    XML.write_text(XML.read_text().replace(UUID, UUID[:-1] + "0"))
    assert accept()["done"]
    close()
    XML.write_text(kept)
    replica = store()["replica"]
    assert (replica["meta"]["serial"], replica["images"]) == ("7", INTACT)


def test_history_in_use_stays():
    former = leave_history("old", open=True)
    assert "in use by the VM old" in store()["why"]
    assert former.exists()


@cases("outdated", stale=True, current=False)
def test_new_uuid_inherits_only_that_a_replica_is_stale(outdated):
    former = leave_history("old", vm="1", outdated=outdated)
    assert store()["replica"]["meta"]["outdated"] == outdated
    assert former.exists()


# ---- A restore ----

def interrupt_restore(whole):
    """Returns the process of a restore that has written to the first disk."""
    stop_guest()
    process = subprocess.Popen(["cat"], stdin=subprocess.PIPE)
    start = Path(f"/proc/{process.pid}/stat").read_text().split()[21]
    METADATA.write_text(json.dumps(json.loads(METADATA.read_text()) | {
        "restore": {"pid": process.pid, "start": f"{int(start):x}",
                    "whole": whole}}))
    write(A)
    return process


@cases("whole", all_disks=True, one_disk=False)
def test_half_restored_replica_only_takes_a_resync(whole):
    with interrupt_restore(whole):
        found = store()["replica"]
        assert found["change"] == HALF_RESTORED
        assert found["meta"]["discarded"] == "0"
        write(B)
    found = store()["replica"]
    assert found["change"] == HALF_RESTORED
    assert (found["meta"]["discarded"] == fingerprint()) == whole
    assert "restore" in accept()["why"]
    assert store("accept", fingerprint=fingerprint(), meta={
        "instance": "1", "open": True, "outdated": True})["done"]
    assert close()["replica"]["change"] == UNEXPLAINED


def test_repair_after_a_restore_is_not_given_up():
    interrupt_restore(True).communicate()
    assert store()["replica"]["meta"]["discarded"] != "0"
    write(A)
    found = store()["replica"]
    assert (found["images"], found["change"]) == (CHANGED, UNEXPLAINED)
    assert found["meta"]["discarded"] == "0"


# ---- A deleted image ----

def rescue(file, **options):
    return kemarictl("replica", "vm", **options, input=json.dumps({
        "op": "rescue", "disk": "vda",
        "from": f"/proc/{os.getpid()}/fd/{file.fileno()}"}))


def test_deleted_image_is_saved_with_its_holes():
    run_guest()
    write(A, b"last", MIB)
    os.chown(A, 1, 2)
    with open(A, "rb") as file:
        A.unlink()
        assert rescue(file) == str(A)
        assert A.read_bytes() == file.read()
    assert (A.stat().st_uid, A.stat().st_gid) == (1, 2)
    assert A.stat().st_blocks * 512 < MIB
    assert close()["replica"]["images"] == INTACT


def test_rescue_replaces_no_file():
    run_guest()
    with open(A, "rb") as file:
        write(C, b"other")
        C.rename(A)
        saved = Path(rescue(file))
    assert A.read_bytes().startswith(b"other")
    assert close()["findings"][0]["replica_path"] == str(saved)
    saved.rename(A)
    assert images() == INTACT


def test_rescue_keeps_an_earlier_copy():
    run_guest()
    earlier = Path(f"{A}.rescued")
    earlier.write_text("earlier")
    with open(A, "rb") as file:
        C.rename(A)
        assert Path(rescue(file)).read_bytes() == file.read()
    assert earlier.read_text() == "earlier"


def test_rescue_creates_directories_but_follows_no_planted_link():
    top, elsewhere = A.parent / "top", A.parent / "elsewhere"
    image = top / "below/image"
    image.parent.mkdir(parents=True)
    elsewhere.mkdir()
    image.write_bytes(b"x" * 4096)
    define(vda=image, vdb=B)
    run_guest()
    with open(image, "rb") as file:
        shutil.rmtree(top)
        top.symlink_to(elsewhere)
        os.lchown(top, 1, 1)
        assert "symbolic link" in rescue(file, status=1)
        assert not list(elsewhere.iterdir())
        top.unlink()
        assert rescue(file) == str(image)
        assert image.read_bytes() == file.read()


def test_rescue_without_space_leaves_nothing():
    run_guest()
    write(A, b"x" * 2 * MIB)
    with open(A, "rb") as file:
        A.unlink()
        assert "No space" in rescue(file, status=1)
    assert list(A.parent.iterdir()) == [C]
