# SPDX-License-Identifier: GPL-2.0-or-later
"""The tests of test_store.sh, which gives them a /run of their own."""

import json
import os
import shutil
import struct
import subprocess
import sys
import time
import unittest
from pathlib import Path

KEMARICTL, STATE = sys.argv[1:]
XML, NVRAM, A, B, C = (Path("/run", name) for name in (
    "vm.xml", "nvram", "small/a", "b", "small/c"))
METADATA = Path(STATE, "vm.replica")
INTACT, ADDED, EXTENDED, EMPTIED, CHANGED, UNUSABLE = range(1, 7)
MIB = 1 << 20


def define(**images):
    disks = "".join(f"<disk type='file'><source file='{path}'/>"
                    f"<target dev='{target}'/></disk>"
                    for target, path in images.items())
    XML.write_text("<domain type='kvm'><name>vm</name><memory>65536</memory>"
                   f"<os><type>hvm</type><nvram>{NVRAM}</nvram></os>"
                   f"<devices>{disks}</devices></domain>")


def write(path, data=b"x", offset=0):
    time.sleep(0.011)  # An mtime has the resolution of the kernel's tick.
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)


def store(op="inspect", **request):
    return json.loads(subprocess.run(
        [KEMARICTL, "replica", "vm"], check=True, text=True,
        input=json.dumps({"op": op, "config": str(XML), **request}),
        stdout=subprocess.PIPE).stdout)


def images():
    return store()["replica"]["images"]


def fingerprint():
    """As kmr_replica_fingerprint() of a replica without a history."""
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


class Store(unittest.TestCase):
    def setUp(self):
        for path in METADATA, NVRAM, A, B, C:
            path.unlink(missing_ok=True)
        for path in A, B, C:
            path.touch()
            os.truncate(path, 2 * MIB)
        define(vda=A, vdb=B)

    def run_guest(self):
        self.assertTrue(accept()["done"])
        NVRAM.write_text("variables")
        write(A)
        write(B)

    def stop_guest(self):
        self.run_guest()
        self.assertEqual(close()["replica"]["images"], INTACT)

    def test_data_far_inside(self):
        self.assertTrue(store()["replica"]["empty"])
        write(B, offset=5000 * MIB)
        self.assertFalse(store()["replica"]["empty"])

    def test_room_is_summed_for_each_file_system(self):
        define(vda=A, vdb=B, vdc=C)
        room = f",vda={2 * MIB},vdb={2 * MIB}"
        self.assertIn("it needs 5 MiB",
                      accept(room=f"{room},vdc={2 * MIB}")["why"])
        self.assertTrue(accept(room=room)["done"])

    def test_change_between_decision_and_start(self):
        before = fingerprint()
        write(A)
        self.assertFalse(accept(fingerprint=before)["done"])
        self.assertFalse(METADATA.exists())

    def test_chown_and_rename_change_nothing(self):
        self.stop_guest()
        os.chown(A, 1, 1)
        A.rename(C)
        self.assertEqual(images(), UNUSABLE)
        define(vda=C, vdb=B)
        self.assertEqual(images(), INTACT)

    def test_copy_with_the_same_times(self):
        self.stop_guest()
        shutil.copy2(A, C)
        C.rename(A)
        self.assertEqual(images(), CHANGED)

    def test_one_disk_emptied(self):
        self.stop_guest()
        write(B, b"\0")
        self.assertEqual(images(), EMPTIED)

    def test_guest_zeroes_a_disk(self):
        self.run_guest()
        write(B, b"\0")
        self.assertEqual(close()["replica"]["images"], INTACT)

    def test_variables(self):
        self.stop_guest()
        write(NVRAM)
        self.assertEqual(images(), CHANGED)
        NVRAM.unlink()
        self.assertEqual(images(), EMPTIED)

    def test_disks_of_the_xml(self):
        self.stop_guest()
        define(vda=B, vdb=A)
        self.assertEqual(images(), CHANGED)
        define(vda=A, vdb=B, vdc=C)
        self.assertEqual(images(), ADDED)
        write(C)
        self.assertEqual(images(), EXTENDED)
        define(vda=A, sda=C)
        self.assertEqual(images(), CHANGED)

    def test_moved_away_while_open(self):
        self.run_guest()
        A.rename(C)
        self.assertEqual(close()["replica"]["images"], UNUSABLE)
        C.rename(A)
        self.assertEqual(images(), INTACT)

    def test_crash(self):
        self.run_guest()
        found = store()["replica"]
        self.assertTrue(found["meta"]["crashed"])
        self.assertEqual(found["images"], INTACT)
        write(A)
        self.assertEqual(images(), CHANGED)

    def test_written_long_after_a_crash(self):
        self.run_guest()
        stored = json.loads(METADATA.read_text())
        stored["alive"] = f"{time.time_ns() - 130 * 10**9:x}"
        METADATA.write_text(json.dumps(stored))
        os.utime(METADATA, (0, 0))
        self.assertEqual(images(), CHANGED)

    def test_older_image_after_a_crash(self):
        self.run_guest()
        shutil.copy2(B, C)
        write(B)
        store("update", instance="1", meta={"instance": "1", "open": True})
        shutil.copy2(C, B)
        self.assertEqual(images(), CHANGED)

    def test_dropped_disk_comes_back_empty(self):
        self.stop_guest()
        define(vda=A)
        self.stop_guest()
        define(vda=A, vdb=C)
        self.assertEqual(images(), EMPTIED)

    def test_disk_that_the_primary_lacks(self):
        write(B)
        self.assertIn("no such disk", accept(room=",vda=0")["why"])
        write(B, b"\0")
        self.assertTrue(accept(room=",vda=0")["done"])

    def test_data_moves_into_a_base(self):
        define(vda=A)
        self.stop_guest()
        define(vda=C)
        XML.write_text(XML.read_text().replace("<target", (
            f"<backingStore><source file='{A}'/></backingStore><target")))
        self.assertFalse(store()["replica"]["empty"])

    def test_damaged_metadata_vouches_for_nothing(self):
        self.run_guest()
        METADATA.write_text("{")
        reply = close()
        self.assertFalse(reply["done"])
        self.assertEqual(reply["replica"]["meta"]["instance"], "0")


unittest.main(argv=sys.argv[:1])
