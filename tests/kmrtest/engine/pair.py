# SPDX-License-Identifier: GPL-2.0-or-later
"""A guest that is protected, and who gives the orders to its two QEMUs."""

import os
import time
import uuid

from kmrtest.engine import counts
from kmrtest.engine import link
from kmrtest.engine import overload
from kmrtest.qmp import QemuError

READY_S = 120


def now_us():
    return time.monotonic_ns() // 1000


class Pair:
    """A guest with its primary, from its boot on."""

    def __init__(self, stage, number, words, shape, policy=None,
                 link_mbit=overload.LINK_MBIT):
        """WORDS are for the kernel: what the guest does. With a POLICY it
        does more than its link carries, LINK_MBIT."""
        self.stage = stage
        self.words = words
        self.shape = shape
        self.folder = os.path.join(stage.folder, f"chain{number}")
        os.mkdir(self.folder)
        self.generation = 0
        self.standby = None
        self.port = 20000
        self.reason = None
        self.protected_us = None
        self.confirmed = 0
        self.policy = policy
        self.trial_ms = None  # how often the standby tries; None: seldom
        self.in_flight = 1  # checkpoints, at most
        self.round_trip_ms = 0  # more than the loopback device has
        stage.limit_stream(link_mbit if policy else 0)
        self.old = []
        self.copies = [{"copy": str(uuid.uuid4())} if shape.own else {}
                       for _ in range(2)]
        stage.prepare_images(self.folder, shape)
        self.primary = self._start(None)
        try:
            self.primary.wait_console("ready on port", READY_S)
        except QemuError:
            self.end()
            raise

    def has_tables(self):
        return any(form != "raw" for form in self.shape.formats)

    def _start(self, primary):
        return self.stage.start_machine(self.folder, self.shape,
                                        self.words, primary)

    def start_peer(self):
        """A QEMU that waits for the primary's guest."""
        return self._start(self.primary)

    def next(self):
        self.generation += 1
        return self.generation

    def start_protection(self, silence_ms=None, **prepared):
        """Up to the beginning of the initial synchronisation; PREPARED: more
        arguments of x-kemari-prepare."""
        self.protected_us = None
        self.standby = self.start_peer()
        generation = self.next()
        self.port += 1
        uri = f"tcp:127.0.0.1:{self.port}"
        a, b = self.primary, self.standby
        a.clear_events()
        more = {"timeout_ms": silence_ms or self.stage.silence_ms, **prepared}
        if self.stage.interval_ms:
            more["interval_ms"] = self.stage.interval_ms
        if self.trial_ms:
            more["trial_ms"] = self.trial_ms
        if self.in_flight > 1:
            more["max_in_flight"] = self.in_flight
        if self.policy:
            more.update(overload.arguments(self.policy))
        for one, other in ((b, a), (a, b)):
            one.command("x-kemari-prepare", instance=one.instance,
                        peer=other.instance, generation=generation,
                        confirm=True, **self.copies[one.side], **more)
            one.enable_kemari()
        if self.stage.keys:
            self.stage.keys.use(b, "server")
            self.stage.keys.use(a, "client")
        b.command("migrate-incoming", uri=uri)
        if self.round_trip_ms:
            uri = f"tcp:127.0.0.1:{link.delay(self.port, self.round_trip_ms)}"
        a.command("migrate", uri=uri)

    def protect(self, silence_ms=None, **prepared):
        self.start_protection(silence_ms, **prepared)
        state = self.primary.wait_state("in-step", "none", timeout=READY_S)
        if state["state"] != "in-step":
            raise QemuError(f"not in step: {state.get('reason')}")
        self.primary.command("x-kemari-confirm",
                             instance=self.primary.instance,
                             generation=self.next())
        self.confirmed = self.primary.wait_state("protected")["checkpoint"]
        self.protected_us = now_us()

    def await_checkpoints(self, count):
        last = self.primary.kemari()["checkpoint"] + count
        while self.primary.kemari()["checkpoint"] < last:
            time.sleep(0.01)

    def compare_disks(self):
        self.primary.command("stop")
        self.await_checkpoints(2)
        try:
            self.stage.compare_sides(self.shape)
        except QemuError:
            # A write that waited for its mark goes on after the stop. A later
            # checkpoint has its line. A real difference stays.
            print("# the disks differ: waiting for writes on their way")
            self.await_checkpoints(4)
            self.stage.compare_sides(self.shape)
        self.primary.command("cont")
        self.await_checkpoints(2)  # one before that would come up paused

    def takeover(self):
        """Returns milliseconds from the order to running vCPUs."""
        start = time.monotonic()
        self.order_takeover()
        return self.await_takeover(start)

    def order_takeover(self):
        # the acknowledgement may be out before the standby says it is ready
        self.standby.wait_state("synchronised", "primary-lost")
        self.standby.command("x-kemari-takeover",
                             instance=self.standby.instance,
                             generation=self.next())

    def await_takeover(self, start):
        self.reason = self.standby.wait_state("running")["reason"]
        took = (time.monotonic() - start) * 1000
        self.standby.wait_state("none")
        self.old.append(self.primary)
        self.primary, self.standby = self.standby, None
        # the copy of own disks takes numbers of checkpoints, too
        wrong = not self.shape.own and counts.standby_wrong(
            self.primary.kemari())
        if wrong:
            raise QemuError(f"{self.primary.name}: {wrong}")
        return took

    def release(self):
        self.primary.wait_state("holding")
        self.primary.command("x-kemari-release",
                             instance=self.primary.instance,
                             generation=self.next())
        self.primary.wait_state("none")
        self.old.append(self.standby)
        self.standby = None

    def end(self):
        for machine in [self.primary, self.standby] + self.old:
            if machine:
                machine.kill()

    def complaints(self):
        return [f"{m.name}: {line}"
                for m in [self.primary, self.standby] + self.old if m
                for line in m.console_errors()]
