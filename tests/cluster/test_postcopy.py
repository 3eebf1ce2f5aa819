# SPDX-License-Identifier: GPL-2.0-or-later
"""Pacemaker moves a non-promotable VM by post-copy."""

import contextlib
import random
import signal
import time

import pytest

from kmrtest.lab import (base, cluster, configure, detector, disks, faults,
                         health, kemarid, net, nonpromotable, pacemaker, pair)
from kmrtest.lab.client import mac
from kmrtest.lab.nonpromotable import assert_served, start_client, wait_running
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS),
              pytest.mark.lab(why="a test sets the health", mced=False)]


def create():
    """The guest dirties its memory about twice as fast as it is copied."""
    configure.memory_load(96)
    for node in base.nodes():
        configure.kemarid(node, "[replication]", "sync_rate_mib_s = 20")
    nonpromotable.create()


def set_mode(mode):
    pair.shell("node1", f"pcs resource meta vm0 kemari-migration={mode}")


class Move:
    """Follows `pcs resource move`, which waits for Pacemaker."""

    def __init__(self):
        self.source = wait_running()
        self.target, self.third = pair.others(self.source)
        self.since_us = now_us()
        self._pcs = cluster.spawn(self.third, "pcs", "resource", "move", "vm0",
                                  self.target)

    def wait_reason(self, code):
        def status():
            now = pair.status(nodes=[self.third])
            return now and now["reason_code"] == code and now

        return wait_for(f"the reason {code}", status, 90, 0.1)

    def used_postcopy(self):
        return pair.qmp(self.target, "query-kemari")["postcopy"] == "completed"

    def wait(self):
        self._pcs.communicate(timeout=240)
        pacemaker.settle()

    def assert_lossless(self):
        self.wait()
        assert wait_running() == self.target
        assert not pair.transitions(self.since_us, "BOOTING")
        assert not pair.output(self.source, "pgrep -f [g]uest=vm0")
        detector.assert_no_double_run(detector.all_frames(mac("vm0")),
                                      [self.source, self.target], self.since_us)
        assert disks.refused_writes() == 0


@pytest.fixture
def client(lab):
    lab.once(create)
    wait_running()
    set_mode("postcopy")
    pacemaker.settle()
    return start_client()


@contextlib.contextmanager
def lossless_move(client):
    move = Move()
    yield move
    move.wait()
    client.wait_for_answers()
    move.assert_lossless()


@pytest.fixture
def verified(client, final_check):
    """A client that must have lost nothing at the end of the test."""
    final_check(lambda: assert_served(client))
    return client


@pytest.mark.parametrize("mode", ["postcopy", "hybrid"])
def test_move_shows_progress(verified, mode):
    set_mode(mode)
    with lossless_move(verified) as move:
        wait_for("progress", lambda: move.wait_reason("postcopy")["progress"],
                 60)
        pair.wait_for_output(move.third, "kemarictl status vm0",
                             "vm0: migrating", 10)
    assert move.used_postcopy()
    assert "protected" not in pair.assert_kemarictl(
        move.third, "events vm0", 0, f"still needs memory from {move.source}")


def test_daemons_restart_while_link_is_cut(verified):
    with lossless_move(verified) as move:
        move.wait_reason("postcopy")
        net.cut(move.source, "repl")
        assert move.wait_reason("postcopy-paused")["state"] == "holding"
        for node in move.source, move.target:
            faults.signal_service(node, "kemarid")
            faults.systemctl(node, "restart", "kemarid")
        kemarid.wait_event(move.since_us, "HANDED_OVER", "adopted")
        net.heal(move.source, "repl")
    assert move.used_postcopy()


def test_cut_before_the_switch_falls_back_to_precopy(verified):
    set_mode("hybrid")
    with lossless_move(verified) as move:
        kemarid.wait_event(move.since_us, "SYNCING")
        net.cut(move.source, "repl")
        kemarid.wait_event(move.since_us, "INVITING", "post-copy failed")
        net.heal(move.source, "repl")
    assert not move.used_postcopy()


def test_missing_userfaultfd_is_named(verified):
    for node in base.nodes():
        pair.shell(node, "mount --bind /dev/null /dev/userfaultfd")
    with lossless_move(verified) as move:
        pair.wait_for_output(move.third, "kemarictl events vm0",
                             "post-copy needs userfaultfd", 60)
    assert not move.used_postcopy()
    for node in base.nodes():
        pair.shell(node, "umount --lazy /dev/userfaultfd")


def test_doctor_names_restricted_userfaultfd(verified):
    set_mode("postcopy")
    for allowed in 0, 1:
        text = pair.output("node1", f"""
            echo {allowed} >/run/allowed
            unshare --mount sh -ec '
                mount --bind /run/allowed /proc/sys/vm/unprivileged_userfaultfd
                mount --bind /dev/null /etc/libvirt/qemu.conf
                kemarictl doctor --here'""")
        assert ("restricts userfaultfd" in text) != allowed, text


def test_doctor_names_an_invalid_mode(verified):
    set_mode("post-copy")
    pair.assert_kemarictl("node1", "doctor", None, "kemari-migration=post-copy")


def starve_target(move, restart):
    """SIGSTOP stands for a main loop that waits for a page of the source."""
    faults.signal_qemu(move.target, signal.SIGSTOP)
    if restart:
        faults.signal_service(move.target, "kemarid")
        faults.systemctl(move.target, "restart", "kemarid")
    faults.signal_qemu(move.source)
    move.wait_reason("guest-fault")
    pair.assert_kemarictl(move.third, "status", 2, "does not answer")


@pytest.mark.parametrize("side", ["source", "target", "silent_target",
                                  "adopted_silent_target"])
def test_killed_qemu_causes_one_boot(client, side):
    move = Move()
    move.wait_reason("postcopy")
    kemarid.wait_event(move.since_us, "DEGRADED", "took over")
    if side.endswith("silent_target"):
        starve_target(move, restart=side.startswith("adopted"))
    else:
        faults.signal_qemu(getattr(move, side))
    client.child.kill()
    client.child.wait()
    boot = kemarid.wait_event(move.since_us, "BOOTING", timeout=180)
    move.wait()
    assert_served(start_client())
    assert pair.transitions(move.since_us, "BOOTING") == [boot]
    exited = {event["node"] for event
              in pair.transitions(move.since_us, "IDLE", "STOPPED")
              if event["from"] not in ("IDLE", "STOPPED")
              and event["mono_us"] < boot["mono_us"]}
    assert exited == {move.source, move.target}
    detector.assert_no_double_run(detector.all_frames(mac("vm0")),
                                  [boot["node"]], boot["mono_us"])
    pair.shell("node1", "pcs resource clear vm0; pcs resource cleanup vm0")


@pytest.mark.timeout(2400)
def test_moves_with_a_cut_link(verified, runs, seed, record_property):
    """Each cut lasts until the connection has timed out."""
    rng = random.Random(seed)
    for _ in range(runs or 30):
        with lossless_move(verified) as move:
            node = rng.choice([move.source, move.target])
            move.wait_reason("postcopy")
            time.sleep(rng.uniform(0, 0.5))
            net.cut(node, "repl")
            move.wait_reason("postcopy-paused")
            net.heal(node, "repl")
        assert move.used_postcopy()
    record_property("moves", runs or 30)


def test_red_node_is_left_by_postcopy(verified, lab):
    lab.discard()
    set_mode("")
    pair.shell("node1", "pcs property set node-health-strategy=migrate-on-red")
    source = wait_running()
    with contextlib.closing(health.McedStub(source)) as mced:
        mced.hello()
        mced.report("move-node", "red", "a DIMM is failing")
        target = wait_running(not_on=source)
    pacemaker.settle()
    assert pair.qmp(target, "query-kemari")["postcopy"] == "completed"
