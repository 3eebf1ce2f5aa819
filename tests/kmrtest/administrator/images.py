# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes and reads images. All paths are those of the test's machine.

An image's data is its ledger: a label that no other image has, followed by one
letter for each write. So a longer ledger includes each of its prefixes.
"""

import functools
import re
import time

from kmrtest.lab import base
from kmrtest.lab.ledger import BOOT_SECTOR, LEDGER_OFFSET

SIZE = 17 << 20
# A write changes the mtime before the data. After this time, it has ended.
SETTLED_S = 3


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
def _read(path, _version):
    dump = base.run(["qemu-io", "-f", _form(path), "-rU", "-c",
                     f"read -v {LEDGER_OFFSET} 512", path], check=False).stdout
    lines = re.findall(r"^\w+:  ((?:\w\w ){16})", dump, re.MULTILINE)
    return bytes.fromhex("".join(lines)).rstrip(b"\0").decode(errors="replace")


def ledger_of(path):
    """Returns "" if the image is empty, unreadable or missing."""
    try:
        stat = path.stat()
    except FileNotFoundError:
        return ""
    settled = time.time() - stat.st_ctime > SETTLED_S
    return _read(path, stat.st_ctime_ns if settled else time.monotonic())
