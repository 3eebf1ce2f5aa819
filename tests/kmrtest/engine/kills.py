# SPDX-License-Identifier: GPL-2.0-or-later
"""Faults that hit a protected guest at a random moment, under client load.

A scenario begins and ends with an unprotected guest. So they can be chained:
the standby of one is the primary of the next.
"""

import random
import time

from kmrtest.engine import network, overload, statistics
from kmrtest.engine.extras import Extras
from kmrtest.engine.machine import assert_same_memory
from kmrtest.engine.pair import LONG_TIMEOUT_MS, SHORT_TIMEOUT_MS
from kmrtest.wait import now_us, wait_for

SCENARIOS = {}  # Each function has its weight in a random choice.
SEEDS_PER_GUEST = 8


class Run:
    """The state of one scenario, and the steps that scenarios share."""

    def __init__(self, pair, rng):
        self.pair = pair
        self.rng = rng
        self.extras = None
        self.fault_us = None  # None if the blackout is not to be measured
        self.measured = {}

    def sleep(self, shortest=0.1, longest=0.9):
        time.sleep(self.rng.uniform(shortest, longest))

    def protect(self, **settings):
        self.pair.protect(**settings)
        if self.pair.config.replicated:
            self.pair.assert_replicas_equal()
        self.extras.resize_balloon()

    def move_bulk_data(self):
        """Waits until the dictionary is in use, and may compare both sides."""
        pair = self.pair

        def is_used():
            counts = pair.assert_protected()["dictionary"]
            self.measured["dictionary"] = counts
            return counts["copied"] and (counts["mirrored"]
                                         or not pair.config.replicated)

        wait_for("references to the dictionary", is_used, 120, 0.1)
        # A CD drive may write to the memory of a paused guest.
        if pair.config.replicated and self.rng.random() < 0.5:
            self.sleep()
            pair.assert_replicas_equal(memory="cd" not in pair.config.extras)

    def work(self, *duration):
        """Lets the protected guest work, and checks the engine's statistics."""
        pair = self.pair
        if pair.config.load == "bulk":
            self.move_bulk_data()
        self.sleep(*duration)
        info = pair.assert_protected()
        # The copy of replicated disks uses up checkpoint numbers, too.
        if not pair.config.replicated:
            statistics.check_primary(info, pair.confirmed,
                                     pair.settings.get("max_in_flight", 2))
        if "overload" in pair.settings:
            self.measured["overload"] = overload.check(pair)
        self.measured["checkpoints"] = info["checkpoints"]
        for name in "freeze", "hold", "ack":
            self.measured[f"{name}_us"] = {
                key: info[f"{name}-us"][key] for key in ("p50", "p95", "p99")}
        # The fault must not be in phase with the monitor's reply.
        self.sleep(0, 0.05)

    def mark_fault(self):
        self.fault_us = self.fault_us or now_us()

    def take_over(self):
        self.extras.check_before_takeover()
        if self.pair.testbed.qcow2_sockets and self.rng.random() < 0.3:
            self.fault_us = None
            self.pair.testbed.check_images()
        self.measured["takeover_ms"] = round(self.pair.take_over(), 2)

    def fail_over(self):
        self.mark_fault()
        self.pair.primary.kill()
        self.take_over()

    def verify(self):
        pair = self.pair
        pair.wait_replies()
        self.extras.verify()
        if pair.testbed.qcow2_sockets:
            pair.primary.command("stop")
            self.measured["leaked_clusters"] = pair.testbed.check_images()
            pair.primary.command("cont")
        self.sleep(0.1, 0.2)
        self.measured["acknowledged"] = sum(
            report["acknowledged"] for report in pair.verify())
        if self.fault_us and pair.config.load not in ("idle", "overload"):
            blackout_ms = pair.clients[0].blackout_ms(self.fault_us)
            self.measured["blackout_ms"] = blackout_ms


def run(pair, scenario, rng):
    """Runs the function `scenario`, and asserts that nothing was lost.

    Returns the measurements.
    """
    print(f"{scenario.__name__} on {pair.config} with {pair.settings}")
    state = Run(pair, rng)
    if scenario is kill_after_reset:
        # No connection survives a reset, so this precedes the clients.
        pair.protect()
        state.sleep()
        pair.primary.command("system_reset")
        pair.wait_reboot()
    else:
        pair.start_clients()
    state.extras = Extras(pair, rng)
    scenario(state, pair)
    state.verify()
    return {"scenario": scenario.__name__, "load": pair.config.load,
            **state.measured}


def random_scenario(rng):
    return rng.choices(list(SCENARIOS), SCENARIOS.values())[0]


def kill_repeatedly(times):
    """Returns a scenario in which the same connections survive many kills."""
    def kills_in_a_row(run, pair):
        for _ in range(times):
            run.protect()
            pair.wait_replies()
            run.work()
            run.fail_over()
    return kills_in_a_row


def guest_rng(campaign, seed):
    """Returns a generator that is the same for SEEDS_PER_GUEST seeds in a row.

    Tests that choose their VmConfig with it share a boot.
    """
    return random.Random(f"{campaign} guest {(seed - 1) // SEEDS_PER_GUEST}")


def _scenario(weight):
    def register(function):
        SCENARIOS[function] = weight
        return function
    return register


@_scenario(10)
def kill(run, pair):
    """The primary gets SIGKILL."""
    run.protect()
    run.work()
    run.fail_over()


@_scenario(3)
def kill_early(run, pair):
    """The primary dies within the first checkpoints."""
    pair.protect()
    run.extras.resize_balloon()
    run.sleep(0, run.rng.choice((0.002, 0.02, 0.25)))
    run.fail_over()


@_scenario(3)
def kill_twice(run, pair):
    """The same connections survive two takeovers."""
    kill(run, pair)
    kill(run, pair)


@_scenario(2)
def kill_after_pause(run, pair):
    """An operator has paused and resumed the protected guest."""
    run.protect()
    run.sleep()
    pair.primary.command("stop")
    run.sleep(0.2, 0.5)
    pair.resume()
    run.work(0.2, 0.5)
    run.fail_over()


@_scenario(1)
def kill_after_reset(run, pair):
    """The protected guest was reset while requests were held. See run()."""
    run.extras.resize_balloon()
    run.work()
    run.fail_over()


@_scenario(2)
def kill_after_link_loss(run, pair):
    """The last checkpoint never arrives, so its output must not leave."""
    run.protect()
    run.work()
    run.mark_fault()
    network.ip("link set lo down")
    run.sleep(0.2, 0.4)
    pair.primary.kill()
    pair.standby.yank()
    pair.standby.wait_state("primary-lost")
    network.ip("link set lo up")
    run.take_over()


@_scenario(1)
def kill_with_unsent_packet(run, pair):
    """The standby sends a committed packet that the primary never sent."""
    pair.start_sync()
    pair.wait_in_sync()
    with network.Ping() as ping:
        run.sleep(0.3, 0.6)
        pair.primary.wait_checkpoints(2)
        assert not ping.is_answered(0), "a packet left before x-kemari-confirm"
        run.fail_over()
        assert ping.is_answered(20), "the takeover has lost a committed packet"


@_scenario(2)
def hang_then_kill(run, pair):
    """The primary hangs before it dies."""
    run.protect()
    run.work()
    run.mark_fault()
    pair.primary.freeze()
    run.sleep(0, 0.3)
    run.fail_over()


@_scenario(2)
def hang_then_wake(run, pair):
    """A primary that wakes up after the stream's timeout holds its output."""
    run.protect(timeout_ms=min(pair.settings["timeout_ms"], SHORT_TIMEOUT_MS))
    run.work()
    run.mark_fault()
    old = pair.primary
    old.freeze()
    pair.standby.wait_state("primary-lost")
    run.sleep(0, 0.2)
    # Only replicated disks allow a takeover while the old primary lives.
    if pair.config.replicated:
        run.take_over()
    old.thaw()
    old.wait_state("holding")
    run.sleep(0, 0.2)
    old.kill()
    if not pair.config.replicated:
        run.take_over()


@_scenario(2)
def handover(run, pair):
    """After a handover, both sides have the same memory."""
    run.protect()
    run.work()
    run.mark_fault()
    old = pair.hand_over()
    # A minimal guest measures the blackout instead. A CD drive may still write
    # to memory, and the standby repeats that read.
    if not pair.config.is_minimal and "cd" not in pair.config.extras:
        run.fault_us = None
        pair.standby.wait_state("primary-lost")
        assert_same_memory(old, pair.standby, pair.config.memory_mib)
    run.take_over()
    old.kill()


@_scenario(2)
def kill_standby(run, pair):
    """The primary holds its output until x-kemari-release."""
    run.protect()
    run.work()
    run.mark_fault()
    pair.standby.kill()
    pair.release()


@_scenario(1)
def kill_syncing_standby(run, pair):
    """The standby dies during the initial synchronization."""
    pair.start_sync()
    run.sleep(0, 0.1)
    run.mark_fault()
    pair.standby.kill()
    if pair.primary.wait_state("none", "holding")["state"] == "holding":
        pair.release()  # The synchronization has won the race.
    else:
        pair.drop_standby()


@_scenario(1)
def kill_unconfirmed_standby(run, pair):
    """The standby dies when it is in sync, before x-kemari-confirm."""
    pair.start_sync()
    pair.wait_in_sync()
    run.sleep(0, 0.1)
    run.mark_fault()
    pair.standby.kill()
    pair.release()


@_scenario(1)
def yank_on_primary(run, pair):
    """The standby hangs, and yank ends the stream before its timeout."""
    pair.protect(timeout_ms=LONG_TIMEOUT_MS)
    run.work()
    run.mark_fault()
    pair.standby.freeze()
    run.sleep(0, 0.3)
    pair.primary.yank()
    pair.release()


@_scenario(1)
def yank_on_standby(run, pair):
    """The primary hangs, and yank ends the stream before its timeout."""
    pair.protect(timeout_ms=LONG_TIMEOUT_MS)
    run.work()
    run.mark_fault()
    pair.primary.freeze()
    run.sleep(0, 0.3)
    pair.standby.yank()
    pair.standby.wait_state("primary-lost")
    run.fail_over()
