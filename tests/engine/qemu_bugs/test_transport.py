# SPDX-License-Identifier: GPL-2.0-or-later
"""Bugs of a migration's connection, of post-copy, and of COLO."""

import select
import socket

import pytest

from kmrtest.engine import recording, tls
from kmrtest.engine.migration import (enable, migrate, status, wait_migrated,
                                      wait_status)
from kmrtest.engine.qtest import FLOOD, INCOMING, TIMEOUT_S
from kmrtest.engine.replicated import KIB, MIB
from kmrtest.qmp import QemuError
from kmrtest.wait import Timeout, wait_for

pytestmark = pytest.mark.parallel

EMPTY = "-accel", "tcg", "-M", "none"
RAM = 16 * MIB


def start_pair(qemu, *more):
    """Returns a source with filled memory and no devices, and its target."""
    data = qemu.directory / "data"
    data.write_bytes(b"x" * RAM)
    arguments = (*EMPTY, "-m", f"{RAM}B", *more,
                 "-device", f"loader,file={data},force-raw=on")
    return qemu.start(*arguments), qemu.start(*arguments, *INCOMING)


def has_sent_all(source):
    return source.command("query-migrate")["ram"]["remaining"] == 0


def test_starved_connect(qemu, bug):
    """A migration does not start while the main loop is never idle."""
    source = qemu.start(*EMPTY, *FLOOD)
    migrate(qemu, source, qemu.start(*EMPTY, *INCOMING))
    with bug(Timeout):
        wait_for("the connection", lambda: status(source) != "setup", 10)


def test_short_tls_records(qemu, bug, record_property):
    """Each page takes two TLS records."""
    source, target = start_pair(qemu)
    recorder, keys = recording.Recorder(), tls.Keys("psk", qemu.path("keys"))
    keys.use(source, "client")
    keys.use(target, "server")
    recorder.connect(source, target)
    wait_migrated(source, target)
    records = tls.count_records(recorder.finish())
    record_property("records", records)
    with bug():
        assert records < 1.5 * RAM / (16 * KIB)


def connect(machine, command):
    ours, theirs = socket.socketpair()
    with theirs:
        machine.pass_fd("stream", theirs)
    machine.command(command, uri="fd:stream")
    return ours


def test_cut_at_completion(qemu, bug):
    """Both sides run the guest if post-copy loses its last pages."""
    source, target = start_pair(qemu)
    enable("postcopy-ram", source, target)
    with connect(target, "migrate-incoming") as far, \
            connect(source, "migrate") as near:
        source.command("migrate-start-postcopy")
        # QEMU 10.2 gets there only after a reply from the target.
        while (status(source) != "postcopy-active"
               or target.run_state() != "running"):
            for end in select.select([near, far], [], [], 0.1)[0]:
                (far if end is near else near).sendall(end.recv(16 * KIB))
        # The link drops the rest, and breaks when the source has sent it all.
        while (ready := select.select([near], [], [], 2)[0]) \
                or not has_sent_all(source):
            assert not ready or near.recv(MIB)
    wait_status(target, "postcopy-paused")
    wait_for("the source to react", lambda: source.run_state() == "running"
             or status(source) == "postcopy-paused", TIMEOUT_S)
    with bug():
        assert source.run_state() != "running", "the guest runs twice"


def test_nothing_to_discard(qemu, bug):
    """The target fails if no page is dirty when post-copy starts."""
    source, target = start_pair(qemu, "-blockdev", "null-co,node-name=disk")
    # Only this bitmap keeps pre-copy from completing.
    source.command("block-dirty-bitmap-add", node="disk", name="bitmap")
    source.command("migrate-set-parameters", downtime_limit=0)
    for capability in "postcopy-ram", "dirty-bitmaps":
        enable(capability, source, target)
    migrate(qemu, source, target)
    wait_status(source, "active")
    wait_for("the last page", lambda: has_sent_all(source), TIMEOUT_S)
    source.command("migrate-start-postcopy")
    wait_for("the target to react", lambda: target.stderr_text()
             or source.stderr_text() or status(source) == "completed",
             TIMEOUT_S)
    with bug(match="wrong postcopy state|Sibling indicated error"):
        errors = target.stderr_text() + source.stderr_text()
        assert not errors, errors
        wait_migrated(source, target)


def test_colo_deadlock(qemu, bug):
    """Under TCG, COLO's primary hangs in a checkpoint. QEMU 10.2 aborts."""
    arguments = "-accel", "tcg", "-M", "pc", "-m", "16"
    source, target = qemu.start(*arguments), qemu.start(*arguments, *INCOMING)
    enable("x-colo", source, target)
    source.command("migrate-set-parameters", x_checkpoint_delay=10)
    migrate(qemu, source, target)
    source.wait_event("RESUME", TIMEOUT_S)
    with bug(QemuError, "timed out|monitor closed"):
        for _ in range(20):
            source.wait_event("RESUME")
