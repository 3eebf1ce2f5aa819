# SPDX-License-Identifier: GPL-2.0-or-later
"""Protects the test guest with two QEMUs, in the way that kemarid does."""

import itertools
import time
import uuid

from kmrtest.engine import link, network, statistics
from kmrtest.engine.machine import assert_same_memory
from kmrtest.engine.qtest import INCOMING
from kmrtest.engine.tls import Keys
from kmrtest.engine.vmconfig import LOADS
from kmrtest.wait import wait_for

READY = "ready on port"  # The workload prints this when it has started.
BOOT_S = 900  # This is enough for nested KVM on a busy machine.
SYNC_S = 120

# These are values for timeout-ms. The long one outlasts each wait for a state.
# A busy host does not reach the short one, but a test can wait for it.
LONG_TIMEOUT_MS = 60000
SHORT_TIMEOUT_MS = 5000
KEMARID_TIMEOUT_MS = 1000


class Pair:
    """Boots the guest of a Testbed, and follows it from QEMU to QEMU."""

    def __init__(self, testbed):
        self.testbed = testbed
        self.config = testbed.config
        self.clients = []
        self.confirmed = 0  # the last checkpoint before x-kemari-confirm
        self._generations = itertools.count(1)
        self._ports = itertools.count(20000)
        self._replica_ids = str(uuid.uuid4()), str(uuid.uuid4())
        self._keys = {}
        self.configure()
        self.standby = None
        self.primary = testbed.start_machine(0)
        self.primary.wait_console(READY, BOOT_S)

    def configure(self, tls="psk", round_trip_ms=0, link_mbit=0,
                  compressed=False, **settings):
        """Sets up the next streams. `settings` are for x-kemari-prepare."""
        self.tls = tls
        self.compressed = compressed
        self.round_trip_ms = round_trip_ms
        self.link_mbit = link_mbit
        self.settings = {"timeout_ms": LONG_TIMEOUT_MS, **settings}

    def command(self, machine, name, **arguments):
        """Runs x-kemari-`name` with the next generation."""
        __tracebackhide__ = True
        return machine.command(f"x-kemari-{name}", **{
            "instance": machine.instance,
            "generation": next(self._generations), **arguments})

    def path(self, machine):
        """Returns the StoragePath of `machine`."""
        return self.testbed.paths[machine.side]

    # Protection

    def start_peer(self):
        """Starts a QEMU on the other side, which waits for a migration."""
        return self.testbed.start_machine(1 - self.primary.side, *INCOMING)

    def _set_up_tls(self):
        if not self.tls:
            self.primary.command("migrate-set-parameters", tls_creds="")
            return
        if self.tls not in self._keys:
            self._keys[self.tls] = Keys(self.tls,
                                        self.testbed.directory / self.tls)
        self._keys[self.tls].use(self.standby, "server")
        self._keys[self.tls].use(self.primary, "client")

    def _prepare(self, settings):
        """Starts a standby, prepares both sides, and returns a free port."""
        primary = self.primary
        standby = self.standby = self.start_peer()
        settings = {**self.settings, **settings, "confirm": True,
                    "generation": next(self._generations)}
        # query-kemari can show a state before its event has arrived.
        primary.run_state()
        primary.clear_events()
        for machine, peer in (standby, primary), (primary, standby):
            if self.config.replicated:
                settings["data_id"] = self._replica_ids[machine.side]
            self.command(machine, "prepare", peer=peer.instance, **settings)
            machine.enable_kemari()
        self._set_up_tls()
        if self.compressed:
            primary.command("x-kemari-compress")
        return next(self._ports)

    def start_sync(self, **settings):
        """Starts a standby and the initial synchronization."""
        port = self._prepare(settings)
        self.standby.command("migrate-incoming", uri=f"tcp:127.0.0.1:{port}")
        if self.round_trip_ms:
            port = link.delay(port, self.round_trip_ms)
        if self.link_mbit:
            port = link.shape(port, self.link_mbit)
        self.primary.command("migrate", uri=f"tcp:127.0.0.1:{port}")

    def start_postcopy(self, hybrid):
        """Like start_sync(), for a post-copy migration."""
        uri = f"tcp:127.0.0.1:{self._prepare({})}"
        for machine in self.standby, self.primary:
            machine.command("x-kemari-postcopy", uri=uri, hybrid=hybrid)

    def wait_in_sync(self):
        event = self.primary.wait_state("in-sync", "none", timeout=SYNC_S)
        assert event["state"] == "in-sync", event.get("reason")

    def confirm(self):
        self.command(self.primary, "confirm")
        self.confirmed = self.primary.wait_state("protected")["checkpoint"]

    def protect(self, **settings):
        self.start_sync(**settings)
        self.wait_in_sync()
        self.confirm()

    def assert_protected(self):
        """Returns the primary's reply to query-kemari."""
        info = self.primary.kemari()
        assert info["state"] == "protected", info.get("reason")
        return info

    def assert_replicas_equal(self, memory=False):
        self.primary.command("stop")
        self.primary.wait_committed()
        # A write that waited for the write-intent bitmap continues after the
        # stop, and is in a later checkpoint. A real difference stays.
        wait_for("the replicas of the paused guest to be equal",
                 self.testbed.replicas_are_equal, 20, 0.3)
        if memory:
            wait_for("the held writes to complete",
                     lambda: not self.primary.kemari()["held-requests"], 20)
            self.primary.wait_committed()
            assert_same_memory(self.primary, self.standby,
                               self.config.memory_mib)
        self.resume()

    def resume(self):
        """Resumes the guest, and waits until a takeover would do so, too."""
        self.primary.command("cont")
        self.primary.wait_committed()

    # The end of protection

    def start_takeover(self):
        # The standby may acknowledge a checkpoint before it reports its state.
        self.standby.wait_state("synchronized", "primary-lost")
        self.command(self.standby, "takeover")

    def finish_takeover(self):
        self.standby.wait_state("running")
        self.standby.wait_state("none")
        self.primary, self.standby = self.standby, None
        # The copy of replicated disks uses up checkpoint numbers, too.
        if not self.config.replicated:
            statistics.check_standby(self.primary.kemari())

    def take_over(self):
        """Returns the milliseconds from the command to running vCPUs."""
        began = time.monotonic()
        self.start_takeover()
        self.standby.wait_state("running")
        elapsed = time.monotonic() - began
        self.finish_takeover()
        return elapsed * 1000

    def fail_over(self):
        """Kills the primary, and makes the standby take over."""
        self.primary.kill()
        self.take_over()

    def hand_over(self):
        """Makes the primary give up the guest, and returns that QEMU."""
        self.command(self.primary, "handover")
        event = self.primary.wait_state("handed-over", "holding")
        assert event["state"] == "handed-over", event.get("reason")
        return self.primary

    def release(self):
        """Lets a primary that has lost its standby continue unprotected."""
        self.primary.wait_state("holding")
        self.command(self.primary, "release")
        self.primary.wait_state("none")
        self.drop_standby()

    def drop_standby(self):
        self.standby.kill()
        self.standby = None

    # The clients

    def start_clients(self):
        """Starts a client for each NIC. The first one makes the load."""
        options = LOADS[self.config.load].client
        if self.config.default_tcp:
            options = {**options, "connections": 1, "default_tcp": True}
        self.clients = [self.testbed.start_client(**options)]
        if len(self.config.nics) > 1:
            self.clients.append(self.testbed.start_client(
                host=network.GUEST_IPS[1], connections=4, interval_ms=10))
        self.wait_replies()

    def kill_clients(self):
        while self.clients:
            self.clients.pop().close()

    def wait_replies(self):
        for client in self.clients:
            client.wait_replies(LOADS[self.config.load].replies)

    def wait_reboot(self):
        """Waits for a guest that was just reset, and starts new clients."""
        self.kill_clients()
        self.primary.wait_console_again(READY, BOOT_S)
        self.start_clients()

    def verify(self):
        """Asserts that the guest serves its clients and has lost nothing.

        Ends the clients, and returns their reports.
        """
        assert self.clients
        self.wait_replies()
        reports = [client.verify() for client in self.clients]
        errors = self.testbed.console_errors()
        assert not errors, f"the guest has printed an error: {errors[0]}"
        return reports
