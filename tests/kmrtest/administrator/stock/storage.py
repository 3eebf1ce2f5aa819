# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives the nodes disks that can hang, and file systems that can fill up."""

import os
import signal
import subprocess
from pathlib import Path

from kmrtest.administrator.images import SIZE
from kmrtest.lab import base, disks, faults, pair
from kmrtest.lab.ledger import BOOT_SECTOR, LEDGER_OFFSET
from kmrtest.lab.site_scenario import at_each_boot
from kmrtest.wait import wait_for

STATE = "/var/lib/kemari"


class Disk:
    """Is a loop device on a FUSE file. It hangs while its server is stopped."""

    def __init__(self, name, stack, bootable):
        self.medium = Path(base.DATA, f"{name}.medium")
        served, ready = (self.medium.with_suffix(s) for s in (".fuse", ".pid"))
        self.medium.write_bytes(Path(BOOT_SECTOR).read_bytes() * bootable)
        os.truncate(self.medium, SIZE)
        served.touch()
        self.server = stack.enter_context(subprocess.Popen(
            ["nbdfuse", "-P", ready, served, "--command", "nbdkit", "-s",
             "file", self.medium], start_new_session=True))
        stack.callback(os.killpg, self.server.pid, signal.SIGKILL)
        wait_for("the disk", ready.exists, 30)
        stack.callback(base.run, ["umount", "--lazy", served])
        self.device = stack.enter_context(disks.loop_device(served))
        stack.callback(self.resume)

    def hang(self):
        os.killpg(self.server.pid, signal.SIGSTOP)

    def resume(self):
        os.killpg(self.server.pid, signal.SIGCONT)

    def ledger(self):
        """Reads the medium, which works while the device hangs."""
        with self.medium.open("rb") as file:
            file.seek(LEDGER_OFFSET)
            return file.read(512).rstrip(b"\0").decode()


def separate_state(node, stack):
    """Moves kemarid's files to a small file system of their own."""
    image = f"{base.DATA}/{node}.state"
    base.run(["mke2fs", "-t", "ext4", "-m0", image, "24M"])
    device = stack.enter_context(disks.loop_device(image))
    faults.systemctl(node, "stop", "kemarid")
    at_each_boot(node, f"mount {device} {STATE}")
    faults.systemctl(node, "start", "kemarid")


def fill(node):
    printed = pair.output(node, f"cat /dev/zero >>{STATE}/filler; sync -f "
                          f"{STATE}; cat /dev/zero >>{STATE}/filler")
    assert "No space left" in printed, printed


def free(node):
    pair.on(node, "rm", f"{STATE}/filler")
