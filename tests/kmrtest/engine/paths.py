# SPDX-License-Identifier: GPL-2.0-or-later
"""A disk that each side of a pair has a path of its own to, what can happen to
a path, and what is waited for then."""

import os
import signal
import subprocess
import time

from kmrtest.engine.image import ROOM_MIB, SIZE_MIB
from kmrtest.qmp import QemuError
from kmrtest.engine.pair import Pair
from kmrtest.engine.stage import Stage, await_server

STATE_S = 20
REPLIES = 30


class Failure(Exception):
    """Something was not as it should be."""


class Unable(Exception):
    """A point can't be tried here."""


class Path:
    """A side's way to a disk that both sides have."""

    def __init__(self, folder, image, name):
        self.socket = os.path.join(folder, name + ".sock")
        self._switch = os.path.join(folder, name + ".bad")
        log = open(os.path.join(folder, name + ".nbdkit"), "w")
        self.process = subprocess.Popen(
            ["nbdkit", "-f", "-U", self.socket, "--filter=error", "file",
             image, "error=EIO", "error-rate=100%",
             "error-file=" + self._switch],
            stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        await_server(self)

    def set_bad(self, bad):
        if bad:
            with open(self._switch, "w"):
                pass
        elif os.path.exists(self._switch):
            os.unlink(self._switch)

    def set_silent(self, silent):
        """It answers nothing, or goes on, with what was asked meanwhile."""
        self.process.send_signal(signal.SIGSTOP if silent else signal.SIGCONT)


class PathStage(Stage):
    """With two ways to the first disk."""

    def __init__(self, folder):
        super().__init__(folder)
        image = os.path.join(folder, "image")
        with open(image, "wb") as file:
            file.truncate((SIZE_MIB + ROOM_MIB) << 20)
        self.paths = [Path(folder, image, f"path{side}") for side in (0, 1)]

    def sockets(self, _shape, side):
        return [self.paths[side].socket]


def run_state(machine):
    return machine.command("query-status")["status"]


def await_run_state(machine, wanted, timeout=STATE_S):
    end = time.monotonic() + timeout
    while run_state(machine) != wanted:
        if time.monotonic() > end:
            raise Failure(f"{machine.name}: {run_state(machine)}, "
                          f"not {wanted}")
        time.sleep(0.01)


def await_checkpoints(machine, count=3):
    """So many more are committed."""
    wanted = machine.kemari()["checkpoint"] + count
    end = time.monotonic() + STATE_S
    while machine.kemari()["checkpoint"] < wanted:
        if time.monotonic() > end:
            raise Failure(f"{machine.name}: no more checkpoints, "
                          f"{machine.kemari()['reason']}")
        time.sleep(0.01)


def refused(machine, why, order, **arguments):
    try:
        machine.command(order, **arguments)
    except QemuError as error:
        if why not in str(error):
            raise Failure(f"refused without \"{why}\": {error}") from error
        return
    raise Failure(f"{machine.name} accepts {order}")


class Points:
    """Points of TAP, one after another; a guest lives as long as it is good.
    A subclass has shape(KIND): what the machine for points of a KIND is."""

    def __init__(self, stage):
        self.stage = stage
        self.pair = None
        self.client = None
        self.kind = None
        self.count = self.bad = 0
        self.starts = 0

    def words(self, _kind):
        """What the guest does, for its kernel."""
        return "witness.writers=1"

    def begin(self, kind):
        """A guest with a client."""
        self.starts += 1
        if self.pair and kind != self.kind:
            self.pair.end()
            self.pair = None
        self.kind = kind
        if not self.pair:
            self.pair = Pair(self.stage, self.starts, self.words(kind),
                             self.shape(kind))
        folder = os.path.join(self.pair.folder, f"client{self.starts}")
        os.mkdir(folder)
        self.client, = self.stage.start_clients(folder, self.pair.shape, {})
        self.client.await_replies(REPLIES)

    def _end(self):
        """The guest goes on, and has seen nothing of it."""
        self.client.await_replies(REPLIES)
        report = self.client.finish()
        if report["exit"] != 0 or not report["good"]:
            raise Failure(f"the client found: {report}")
        complaints = self.pair.complaints()
        if complaints:
            raise Failure(f"on the console: {complaints[0]}")

    def _abandon(self):
        """The next point begins with new QEMUs."""
        if self.client:
            self.client.kill()
        if self.pair:
            self.pair.end()
            self.pair = None

    def point(self, name, test, kind="blk"):
        self.count += 1
        try:
            self.begin(kind)
            test()
            self._end()
            print(f"ok {self.count} - {name}", flush=True)
        except Unable as reason:
            print(f"ok {self.count} - {name} # SKIP {reason}", flush=True)
            self._abandon()
        except (Failure, QemuError, OSError) as error:
            self.bad += 1
            print(f"not ok {self.count} - {name}\n# {error}", flush=True)
            self._abandon()
        for path in self.stage.paths:
            path.set_silent(False)
            path.set_bad(False)

    def path(self, machine):
        return self.stage.paths[machine.side]

    def done(self):
        """The exit code."""
        if self.pair:
            self.pair.end()
        print(f"1..{self.count}", flush=True)
        return 1 if self.bad else 0
