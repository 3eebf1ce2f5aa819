# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs ordinary migrations, which also work on unpatched QEMU."""

import contextlib
from pathlib import Path

from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.wait import wait_for

BANDWIDTH = 1 << 30  # in bytes per second


def enable(capability, *machines):
    for machine in machines:
        machine.command("migrate-set-capabilities", capabilities=[
            {"capability": capability, "state": True}])


def migrate(qemu, source, target, bandwidth=BANDWIDTH):
    """Starts a migration."""
    uri = "unix:" + qemu.path("stream")
    target.command("migrate-incoming", uri=uri)
    source.command("migrate-set-parameters", max_bandwidth=bandwidth)
    source.command("migrate", uri=uri)


def status(machine):
    return machine.command("query-migrate").get("status")


def wait_status(machine, wanted):
    wait_for(f"the migration status {wanted} of {machine.name}",
             lambda: status(machine) == wanted, TIMEOUT_S)


def wait_migrated(source, target):
    for machine in target, source:
        wait_status(machine, "completed")


@contextlib.contextmanager
def switchover(qemu, source, target, bandwidth=BANDWIDTH):
    """Migrates. The body runs before the last read of the dirty log.

    With a downtime limit of 0, each page has been sent by then.
    """
    enable("pause-before-switchover", source)
    migrate(qemu, source, target, bandwidth)
    wait_status(source, "pre-switchover")
    yield
    source.command("migrate-continue", state="pre-switchover")
    wait_migrated(source, target)


def save(machine, path):
    """Migrates to a file, and returns its content."""
    machine.command("migrate", uri=f"file:{path}")
    wait_status(machine, "completed")
    return Path(path).read_bytes()
