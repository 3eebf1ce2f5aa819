# SPDX-License-Identifier: GPL-2.0-or-later
"""Creates and checks disk images with qemu-img and qemu-io."""

import json
import os
import subprocess

from kmrtest import build
from kmrtest.qmp import QemuError

FORMATS = ("raw", "qcow2", "backed")
SIZE_MIB = 256  # the virtual size
ROOM_MIB = 32  # additional space for qcow2 metadata
BASE_BYTE = 0xb5  # the content of a backing image
LEAKS = 3  # the exit status of qemu-img check if it finds only leaks


def tool(name):
    """Returns the QEMU tool beside the emulator, or else the one in PATH."""
    beside = str(build.emulator().with_name(name))
    return beside if os.access(beside, os.X_OK) else name


def run(name, *arguments, good=(0,)):
    """Returns a tool's output. Its exit status must be one of `good`."""
    done = subprocess.run([tool(name), *arguments], stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                          text=True)
    if done.returncode not in good:
        raise QemuError(f"{name} {' '.join(map(str, arguments))}: "
                        f"{(done.stderr or done.stdout).strip()}")
    return done.stdout


def uri(socket):
    return f"nbd+unix:///?socket={socket}"


def fill_base(socket):
    """Fills a backing image with a pattern that the guest never writes."""
    run("qemu-io", "-f", "raw", "-c", f"write -P {BASE_BYTE} 0 {SIZE_MIB}M",
        uri(socket))


def format_qcow2(directory, socket, base=None):
    """Writes an empty qcow2 image, backed by `base`, to an NBD export."""
    path = os.path.join(directory, "empty.qcow2")
    backing = ["-b", uri(base), "-F", "raw"] if base else []
    run("qemu-img", "create", "-q", "-f", "qcow2", *backing, path,
        f"{SIZE_MIB}M")
    size = -(-os.path.getsize(path) // 512) * 512
    os.truncate(path, size)
    run("qemu-io", "-f", "raw", "-c", f"write -s {path} 0 {size}",
        uri(socket))
    os.unlink(path)


def check(socket):
    """Checks an idle qcow2 image, and returns its number of leaked clusters.

    A kill between allocating a cluster and using it leaks it. That is harmless.
    """
    report = json.loads(run("qemu-img", "check", "-f", "qcow2", "--output=json",
                            uri(socket), good=(0, 2, LEAKS)))
    assert not report.get("check-errors") and not report.get("corruptions"), \
        f"the qcow2 image is corrupt: {report}"
    return report.get("leaks", 0)
