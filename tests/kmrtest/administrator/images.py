# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes and reads images. All paths are those of the test's machine.

An image's data is its ledger: a label that no other image has, followed by one
letter for each write. So a longer ledger includes each of its prefixes.
"""

import functools
import os
import re
import struct
import time

from kmrtest.lab import base
from kmrtest.lab.ledger import BOOT_SECTOR, LEDGER_OFFSET

SIZE = 17 << 20
# A write changes the mtime before the data. After this time, it has ended.
SETTLED_S = 3
SECTOR = 512
# These are from QEMU's docs/interop/qcow2.rst. The header's fields are the
# magic with the version, the offset of the backing file's name, the bits of a
# cluster, the size, the offset of the L1 table, and the incompatible features.
HEADER = struct.Struct(">8sQ4xIQ8xQ24xQ")
MAGIC = b"QFI\xfb\0\0\0\3"
OFFSET_MASK, COMPRESSED, ZEROES = (1 << 56) - 512, 1 << 62, 1


def _form(path):
    return "raw" if path.suffix == ".iso" else "qcow2"


def qemu_io(path, command):
    base.run(["qemu-io", "-f", _form(path), "-t", "unsafe", "-c", command,
              path])


def create(path, ledger="", size=SIZE):
    """Makes a bootable image, or without a ledger an empty one."""
    base.run(["qemu-img", "create", "-q", "-f", _form(path), path, str(size)])
    if ledger:
        text = f"{base.DATA}/ledger.txt"
        base.write_atomically(text, ledger)
        qemu_io(path, f"write -s {BOOT_SECTOR} 0 512")
        qemu_io(path, f"write -s {text} {LEDGER_OFFSET} {len(ledger)}")


def size_of(path):
    """Returns the virtual size of a qcow2 image, in bytes."""
    with path.open("rb") as file:
        return int.from_bytes(file.read(32)[24:], "big")


@functools.lru_cache(maxsize=1024)
def _ask_qemu(path, _version):
    dump = base.run(["qemu-io", "-f", _form(path), "-rU", "-c",
                     f"read -v {LEDGER_OFFSET} {SECTOR}", path],
                    check=False).stdout
    lines = re.findall(r"^\w+:  ((?:\w\w ){16})", dump, re.MULTILINE)
    return bytes.fromhex("".join(lines))


def _read_plain_qcow2(fd):
    """Returns the ledger's sector, or None if that takes more than two tables.

    Starting qemu-io for each image would be much of a step's CPU time.
    """
    def entry(table, index):
        return int.from_bytes(os.pread(fd, 8, table + 8 * index), "big")

    header = os.pread(fd, HEADER.size, 0)
    if len(header) < HEADER.size:
        return None
    magic, backing, bits, size, l1_table, features = HEADER.unpack(header)
    if magic != MAGIC or backing or features or size <= LEDGER_OFFSET:
        return None
    cluster, within = divmod(LEDGER_OFFSET, 1 << bits)
    l1_index, l2_index = divmod(cluster, 1 << (bits - 3))
    l2_table = entry(l1_table, l1_index) & OFFSET_MASK
    mapping = entry(l2_table, l2_index) if l2_table else 0
    if mapping & COMPRESSED:
        return None
    if mapping & ZEROES or not mapping & OFFSET_MASK:
        return b""
    return os.pread(fd, SECTOR, (mapping & OFFSET_MASK) + within)


def _read(path):
    with path.open("rb") as file:
        if _form(path) == "raw":
            return os.pread(file.fileno(), SECTOR, LEDGER_OFFSET)
        sector = _read_plain_qcow2(file.fileno())
        stat = os.stat(file.fileno())
    if sector is not None:
        return sector
    settled = time.time() - stat.st_ctime > SETTLED_S
    return _ask_qemu(path, stat.st_ctime_ns if settled else time.monotonic())


def ledger_of(path):
    """Returns "" if the image is empty, unreadable or missing."""
    try:
        return _read(path).rstrip(b"\0").decode(errors="replace")
    except FileNotFoundError:
        return ""
