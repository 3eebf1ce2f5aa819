# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs QEMU's COLO, with packet comparison and disk replication.

The configuration and the commands follow QEMU's docs/COLO-FT.txt. See
docs/performance.md for the comparison.
"""

import contextlib
import os

from kmrtest.engine import image
from kmrtest.engine.pair import BOOT_S, READY, SYNC_S, Pair
from kmrtest.engine.qtest import INCOMING
from kmrtest.engine.testbed import Testbed
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.wait import wait_for


class Setup:
    """Configures two QEMUs for a guest with one raw disk and one NIC.

    `drive` and `netdev` are the IDs to which the guest's devices refer. The
    sockets and the secondary's overlays are in `directory`.
    """

    def __init__(self, directory, drive, netdev):
        self._directory = directory
        self._drive = drive
        self._netdev = netdev

    def _socket(self, name, path=None):
        """Returns a server, or else a client of the server `path`."""
        return ["-chardev",
                f"socket,id={name},path={self._directory}/{path or name}" +
                ("" if path else ",server=on,wait=off")]

    def _filter(self, kind, name, options):
        return ["-object", f"filter-{kind},id={name},netdev={self._netdev},"
                f"{options},vnet_hdr_support=on"]

    def _quorum(self, options):
        return ["-drive", f"if=none,id={self._drive},driver=quorum,"
                f"read-pattern=fifo,vote-threshold=1,{options}"]

    def primary_arguments(self, disk):
        """The primary mirrors the input, and compares both guests' output."""
        return [
            *self._quorum("cache=none,children.0.driver=raw,"
                          f"children.0.file.filename={disk}"),
            *self._socket("input"), *self._socket("theirs"),
            *self._socket("ours"), *self._socket("ours-in", "ours"),
            *self._socket("equal"), *self._socket("equal-out", "equal"),
            *self._filter("mirror", "mirror", "queue=tx,outdev=input"),
            *self._filter("redirector", "release", "queue=rx,indev=equal"),
            *self._filter("redirector", "divert", "queue=rx,outdev=ours"),
            "-object", "iothread,id=compare-thread",
            "-object", "colo-compare,id=compare,primary_in=ours-in,"
            "secondary_in=theirs,outdev=equal-out,iothread=compare-thread,"
            "vnet_hdr_support=on"]

    def secondary_arguments(self, disk):
        """Also creates the overlays. `disk` must equal the primary's."""
        for name in "active", "hidden":
            image.run("qemu-img", "create", "-f", "qcow2",
                      f"{self._directory}/{name}", str(os.path.getsize(disk)))
        return [
            "-drive", f"if=none,id=parent,driver=raw,cache=none,file={disk}",
            "-drive", "if=none,id=child,driver=replication,mode=secondary,"
            f"top-id={self._drive},file.driver=qcow2,file.backing.driver=qcow2,"
            f"file.file.filename={self._directory}/active,"
            f"file.backing.file.filename={self._directory}/hidden,"
            "file.backing.backing=parent",
            *self._quorum("children.0=child"),
            *self._socket("in", "input"), *self._socket("out", "theirs"),
            *self._filter("redirector", "inject", "queue=tx,indev=in"),
            *self._filter("redirector", "divert", "queue=rx,outdev=out"),
            *self._filter("rewriter", "rewrite", "queue=all"), *INCOMING]

    def connect(self, primary, secondary):
        """Connects the disks. The next migration then starts COLO."""
        path = f"{self._directory}/nbd"
        secondary.command("nbd-server-start",
                          addr={"type": "unix", "data": {"path": path}})
        secondary.command("nbd-server-add", device="parent", writable=True)
        primary.hmp("drive_add -n buddy driver=replication,mode=primary,"
                    f"node-name=copy,file.driver=nbd,file.path={path},"
                    "file.export=parent")
        primary.command("x-blockdev-change", parent=self._drive, node="copy")
        for machine in primary, secondary:
            machine.command("migrate-set-capabilities", capabilities=[
                {"capability": "x-colo", "state": True}])

    def continue_on_primary(self, primary):
        primary.command("x-blockdev-change", parent=self._drive,
                        child="children.1")
        primary.hmp("drive_del copy")
        for name in "compare", "compare-thread", "mirror", "release", "divert":
            primary.command("object-del", id=name)
        primary.command("x-colo-lost-heartbeat")

    @staticmethod
    def continue_on_secondary(secondary):
        secondary.command("nbd-server-stop")
        secondary.command("x-colo-lost-heartbeat")
        for name in "divert", "inject":
            secondary.command("object-del", id=name)
        for name in "out", "in":
            secondary.command("chardev-remove", id=name)


class ColoTestbed(Testbed):
    def _block_nodes(self, disk, side):
        return []  # Setup has them.


class ColoPair:
    """Is to COLO what Pair is to Kemari, but survives only one failure."""

    def __init__(self, testbed):
        self.testbed = testbed
        self._setup = Setup(testbed.directory, drive="disk0", netdev="net0")
        self.standby = None
        self.primary = testbed.start_machine(
            0, *self._setup.primary_arguments(testbed.replica(0)))
        self.primary.wait_console(READY, BOOT_S)

    def protect(self):
        # COLO copies no disk. It resumes the guest when it has begun.
        self.primary.command("stop")
        image.run("qemu-img", "convert", "-U", "-f", "raw",
                  self.testbed.replica(0), self.testbed.replica(1))
        self.standby = self.testbed.start_machine(
            1, *self._setup.secondary_arguments(self.testbed.replica(1)))
        self._setup.connect(self.primary, self.standby)
        uri = "tcp:127.0.0.1:20000"
        self.standby.command("migrate-incoming", uri=uri)
        self.primary.command("migrate", uri=uri)
        wait_for("both guests to run", lambda: self.primary.run_state() ==
                 self.standby.run_state() == "running", SYNC_S)
        self.assert_protected()

    def assert_protected(self):
        for machine in self.primary, self.standby:
            mode = machine.command("query-colo-status")["mode"]
            assert mode != "none" and "COLO_EXIT" not in machine.event_names, \
                f"COLO has ended on {machine.name}"

    def fail_over(self):
        """Kills the primary, and makes the secondary take over."""
        self.primary.kill()
        self.primary, self.standby = self.standby, None
        self._setup.continue_on_secondary(self.primary)
        # The bridge must learn the guest's new port.
        self.primary.command("announce-self", initial=50, max=550, rounds=5,
                             step=100)

    def release(self):
        """Lets a primary that has lost its secondary continue unprotected."""
        self.standby = None
        self._setup.continue_on_primary(self.primary)


DESIGNS = {"colo": (ColoTestbed, ColoPair), "kemari": (Testbed, Pair)}


@contextlib.contextmanager
def boot(design, directory, kernel_args=""):
    """Yields a pair of one of the DESIGNS, whose guest is not yet protected."""
    testbed_class, pair_class = DESIGNS[design]
    # With q35, COLO's secondary fails an assertion.
    config = VmConfig(board="pc", replicated=True, default_tcp=True,
                      kernel_args=kernel_args)
    with testbed_class(directory, config) as testbed:
        yield pair_class(testbed)
