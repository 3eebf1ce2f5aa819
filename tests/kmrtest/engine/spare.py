# SPDX-License-Identifier: GPL-2.0-or-later
"""A simulated guest on three nodes, one of which has its spare."""

import random
import uuid

from kmrtest.engine.kept import FREE, keep_for
from kmrtest.engine.machine import PAGE
from kmrtest.engine.qtest import INCOMING, TIMEOUT_S, poll
from kmrtest.engine.replicated import (BLOCK, MIB, OUT, ZEROES, BitmapNode, Vm,
                                       differing, fill)
from kmrtest.engine.tls import Keys
from kmrtest.wait import wait_for


def physical(offset):
    """The machine "pc" with 4 GiB or more maps only 3 GiB below the hole."""
    return offset if offset < 3 << 30 else offset + (1 << 30)


class SpareVm(Vm):
    """Begins as a protected guest with a full disk. The feed uses TLS."""

    def __init__(self, qemu, size=64 * MIB, memory_mib=32, arguments=keep_for(),
                 seed=0, timeout_s=TIMEOUT_S, blkdebug=None):
        self.nodes = [BitmapNode(qemu, name, size) for name in "abc"]
        for node in self.nodes:
            node.memory_mib, node.arguments = memory_mib, arguments
            node.device = ",werror=report"
        if blkdebug:
            self.nodes[0].use_blkdebug(blkdebug)
        fill(self.nodes[0], 0, size)
        super().__init__(self.nodes[0])
        self.size, self.timeout_s = size, timeout_s
        self.rng = random.Random(seed)
        self.keys = Keys("psk", qemu.path("keys"))
        self.spare = None
        for at in range(FREE, memory_mib * MIB, MIB):
            self.primary.bus("memset", physical(at), MIB, 1)
        self.primary.machine.command("migrate-set-parameters",
                                     max_bandwidth=1 << 40)
        self.protect(self.nodes[1])

    def free_node(self):
        return next(node for node in self.nodes
                    if node not in (self.primary, self.standby, self.spare))

    def start_standby(self, node):
        if node is self.spare:
            self.spare = None
        else:
            super().start_standby(node)

    def feed_path(self):
        return self.spare.qemu.path(f"{self.spare.machine.name}.feed")

    def start_spare(self):
        self.spare = self.free_node()
        self.spare.data_id = str(uuid.uuid4())
        self.spare.start(*INCOMING)
        self.listen()

    def listen(self):
        """Makes the spare expect the feed of the present primary."""
        self.command(self.spare, "prepare", data_id=self.spare.data_id,
                     peer=self.primary.machine.instance)
        self.spare.machine.command(
            "x-kemari-spare", uri=f"unix:{self.feed_path()}",
            **self._tls(self.spare, "server"))

    def feed(self, **settings):
        self.primary.machine.command(
            "x-kemari-feed", spare=self.spare.machine.instance,
            uri=f"unix:{self.feed_path()}", **self._tls(self.primary, "client"),
            **{"interval_ms": 10, **settings})

    def _tls(self, node, endpoint):
        return ({"tls_creds": self.keys.add(node.machine, endpoint)}
                if self.keys else {})

    def feed_status(self):
        return self.primary.machine.kemari()["spare"]

    def wait_feed(self, state):
        """Returns the reason for `state`."""
        poll(f"a feed that is {state}",
             lambda: self.feed_status()["state"] == state)
        return self.feed_status()["reason"]

    def wait_rounds(self, count=3):
        """After three rounds, no log has an earlier change."""
        def is_done():
            status = self.feed_status()
            assert not status["reason"], status
            return status["rounds"] >= end

        end = self.feed_status()["rounds"] + count
        wait_for(f"{count} rounds of the feed", is_done, self.timeout_s, 0.01)

    def add_spare(self):
        self.start_spare()
        self.feed()
        self.wait_rounds()

    def scatter(self, count):
        """Changes `count` random pages and blocks."""
        for _ in range(count):
            at = self.rng.randrange(FREE, self.primary.memory_mib * MIB, PAGE)
            self.primary.bus("memset", physical(at), PAGE,
                             self.rng.randrange(4))
            self.complete((self.rng.choice((OUT, OUT, OUT, ZEROES)),
                           self.rng.randrange(0, self.size, BLOCK), BLOCK))

    def switch(self):
        """Returns the bytes read and sent until the spare is the standby."""
        nodes = self.primary, self.spare
        before = sum(node.bytes_read() for node in nodes)
        self.protect(self.spare, interval_ms=20)
        return (sum(node.bytes_read() for node in nodes) - before +
                self.sent_bytes())

    def assert_equal(self):
        self.assert_in_sync()
        self.primary.machine.command("stop")
        self.primary.machine.wait_checkpoints(3)
        assert not differing(*(node.machine.memory(node.memory_mib * MIB, 0)
                               for node in (self.primary, self.standby)))
        self.primary.machine.command("cont")
        self.wait_committed()
