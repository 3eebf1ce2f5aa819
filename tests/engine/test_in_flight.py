# SPDX-License-Identifier: GPL-2.0-or-later
"""Several checkpoints in flight, mostly with a long round trip."""

import random
import signal
import socket
import struct
import threading
import time

import pytest

from kmrtest.engine import latency, link
from kmrtest.engine.faulty_disk import HANG, ScriptedDisk
from kmrtest.engine.machine import assert_same_memory
from kmrtest.engine.qtest import TIMEOUT_S, poll
from kmrtest.engine.replicated import BLOCK, MIB, OUT, Node, Vm, two_nodes

pytestmark = pytest.mark.parallel

ROUND_TRIP_MS = 400
STREAM_MS = 2000
HEARTBEAT = struct.pack(">4sIQ", b"KMRB", 0, 0)


class DistantVm(Vm):
    """A VM that has begun to synchronize with a distant standby."""

    def __init__(self, qemu, **settings):
        a, b = two_nodes(qemu, MIB)
        a.data_id = b.data_id = None
        a.protocol = b.protocol = a.protocol + ",cache.direct=on"
        b.path = a.path
        super().__init__(a)
        self.start_sync(b, **settings)

    def migrate(self):
        standby = self.standby.machine
        standby.command("migrate-incoming", uri="tcp:127.0.0.1:0")
        port = standby.command("query-migrate")["socket-address"][0]["port"]
        self.primary.machine.command(
            "migrate", uri=f"tcp:127.0.0.1:{link.delay(port, ROUND_TRIP_MS)}")

    def in_flight(self):
        return self.primary.machine.in_flight()

    def write_until_two_in_flight(self, tries=20):
        """Writes until a write's checkpoint overlaps the previous checkpoint.

        Returns the time at which that write was submitted, or None.
        """
        for number in range(tries):
            self.wait_committed()
            poll("a checkpoint in flight", self.in_flight)
            submitted = time.monotonic()
            self.submit((OUT, number * BLOCK, BLOCK))
            while not self.is_done():
                if self.in_flight() > 1:
                    return submitted
                time.sleep(0.005)
        return None

    def last_write_is_on_disk(self):
        offset, data = self.requests[-1]
        return self.primary.read(offset, BLOCK) == data


@pytest.fixture
def distant(qemu):
    """A protected VM that allows four checkpoints in flight."""
    vm = DistantVm(qemu, max_in_flight=4)
    vm.confirm()
    return vm


@pytest.mark.parametrize("settings, overlaps", [({}, True),
                                                ({"max_in_flight": 1}, False)],
                         ids=["default", "one"])
def test_limit_of_checkpoints_in_flight(qemu, settings, overlaps):
    vm = DistantVm(qemu, **settings)
    vm.confirm()
    tries = 20 if overlaps else 2
    assert bool(vm.write_until_two_in_flight(tries)) == overlaps


@pytest.mark.ci
def test_capture_and_sending_overlap_the_standbys_flush(qemu):
    """The second checkpoint is larger than the buffers of the socket."""
    a, b = two_nodes(qemu)
    a.memory_mib = b.memory_mib = 64
    with ScriptedDisk.attach(b) as disk:
        vm = Vm(a)
        vm.protect(b, interval_ms=10000)
        disk.set_rule(f"[ $1 = flush ] && {HANG}")
        vm.complete((OUT, 0, BLOCK))
        vm.flush()
        a.machine.command("stop")  # This causes a checkpoint.
        disk.wait_hung()
        before = a.machine.kemari()
        a.bus("memset", 16 * MIB, 26 * MIB, 1)
        poll("the next checkpoint to be sent",
             lambda: a.machine.kemari()["bytes"] > before["bytes"] + 26 * MIB)
        assert a.machine.kemari()["checkpoint"] == before["checkpoint"]
        disk.set_rule("")
        poll("both commits", lambda: a.machine.kemari()["checkpoint"] >=
             before["checkpoint"] + 2)
        assert_same_memory(a.machine, b.machine, a.memory_mib)


@pytest.mark.ci
def test_committed_flush_behind_two_checkpoints_is_durable(qemu):
    """The flush follows both freezes, so neither commit waits for it."""
    a, b = (Node(qemu, name, 4 * MIB, volatile_cache=True) for name in "ab")
    with latency.preloaded():
        vm = Vm(a)
        vm.protect(b, clean_ms=60000)
        # Once a flush was slow, each flush begins a checkpoint.
        latency.set_ms(a.machine, 100)
        vm.complete((OUT, 0, BLOCK))
        vm.assert_in_sync()
        latency.set_ms(b.machine, 200)

        b.machine.freeze()
        poll("a checkpoint in flight", a.machine.in_flight)
        vm.complete((OUT, BLOCK, BLOCK))
        vm.flush()
        poll("a second one", lambda: a.machine.in_flight() == 2)
        # The wait must begin while both are in flight.
        threading.Timer(0.5, b.machine.thaw).start()
        vm.wait_committed()
        b.kill(random.Random(1))
    assert b.read(BLOCK, BLOCK) == a.read(BLOCK, BLOCK) != bytes(BLOCK)


@pytest.mark.quick
def test_shared_disk_write_waits_for_its_own_acknowledgement(distant):
    submitted = distant.write_until_two_in_flight()
    assert submitted, "no write was held for a checkpoint of its own"
    poll("the write to reach the disk", distant.last_write_is_on_disk)
    held_ms = (time.monotonic() - submitted) * 1000
    assert held_ms >= ROUND_TRIP_MS, "it was written before the acknowledgement"


class RelayedVm(Vm):
    """The test can send messages in the name of its standby."""

    def migrate(self):
        standby = self.standby.machine
        standby.command("migrate-incoming", uri="tcp:127.0.0.1:0")
        port = standby.command("query-migrate")["socket-address"][0]["port"]
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.primary.machine.command(
                "migrate", uri=f"tcp:127.0.0.1:{listener.getsockname()[1]}")
            self.stream = listener.accept()[0]
        link.relay(self.stream, port)


def test_standby_that_does_not_read_is_kept_while_it_sends_heartbeats(qemu):
    a, b = two_nodes(qemu, MIB)
    a.memory_mib = b.memory_mib = 128
    vm = RelayedVm(a)
    vm.protect(b, max_in_flight=4, timeout_ms=STREAM_MS, interval_ms=10000,
               busy_timeout_ms=60000, staging=1024 * MIB)
    # Each of the relay's two connections can buffer 36 MiB.
    a.bus("memset", 16 * MIB, 96 * MIB, 1)
    b.machine.process.send_signal(signal.SIGSTOP)
    a.machine.command("stop")  # Its checkpoint exceeds the sockets' buffers.

    for _ in range(30):
        vm.stream.sendall(HEARTBEAT)
        time.sleep(STREAM_MS / 10000)
    a.assert_state("protected")
    assert "accepted no data" in a.machine.wait_state("holding")["reason"]


def test_handover_waits_for_all_checkpoints(distant):
    assert distant.write_until_two_in_flight()
    distant.command(distant.primary, "handover")
    distant.primary.machine.wait_state("handed-over")
    assert distant.in_flight() == 0
    distant.primary.kill()  # It holds the image's lock.
    distant.take_over()
    distant.swap_roles()
    assert distant.last_write_is_on_disk()


@pytest.mark.quick
def test_takeover_from_an_unacknowledged_checkpoint(distant):
    assert distant.write_until_two_in_flight()
    taken = distant.primary.machine.kemari()["freeze-us"]["count"]
    poll("the checkpoint to reach the standby",
         lambda: distant.standby.machine.kemari()["checkpoint"] >= taken)
    submitted = len(distant.requests)
    distant.primary.kill()
    distant.take_over()
    distant.swap_roles()
    assert len(distant.requests) == submitted, "the guest forgot the write"
    assert distant.last_write_is_on_disk()


def test_stop_just_before_sync_does_not_wait_for_the_interval(qemu):
    vm = DistantVm(qemu, interval_ms=10000)
    primary = vm.primary.machine
    vm.standby.machine.wait_state("synchronized", timeout=TIMEOUT_S)
    primary.command("stop")  # The acknowledgement is still on the link.
    poll("the next checkpoint", lambda: primary.kemari()["checkpoint"] > 2)
    assert primary.checkpoints_for("run-state") > 0
