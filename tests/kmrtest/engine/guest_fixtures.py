# SPDX-License-Identifier: GPL-2.0-or-later
"""Fixtures for tests of the engine with the Linux test guest."""

import contextlib
import random
import tempfile

import pytest

from kmrtest.engine import kills
from kmrtest.engine.pair import Pair
from kmrtest.engine.testbed import Testbed
from kmrtest.plugin.failures import copy_logs
from kmrtest.qmp import QemuError


class GuestCache:
    """Keeps one guest running between tests, because a boot takes seconds."""

    def __init__(self):
        self._stack = contextlib.ExitStack()
        self._key = self._testbed = self._pair = None

    def get(self, config, **options):
        if self._key != (config, options):
            self.close()
            directory = self._stack.enter_context(tempfile.TemporaryDirectory())
            self._testbed = self._stack.enter_context(
                Testbed(directory, config, **options))
            self._pair = Pair(self._testbed)
            self._key = config, options
        return self._pair

    def close(self):
        self._stack.close()
        self._key = self._testbed = self._pair = None

    def recycle(self):
        """Prepares the guest for the next test, or ends it if it is unfit."""
        pair = self._pair
        if (not self._key or pair.standby
                or pair.primary.process.poll() is not None):
            self.close()
            return
        pair.kill_clients()
        pair.configure()
        for machine in self._testbed.machines:
            if machine is not pair.primary:
                machine.close()
        for path in self._testbed.paths:
            path.restore()

    def handle_failure(self, logs):
        self._key = None
        if not self._testbed:
            return None
        machines = self._testbed.machines[-2:]
        for machine in machines:
            # This adds the latest events and statistics to the QMP log.
            with contextlib.suppress(QemuError):
                if machine.process.poll() is None:
                    machine.command("query-kemari", timeout=2)
        copy_logs(self._testbed.directory, logs)
        clients = self._pair.clients if self._pair else []
        return "\n".join([*(each.summary() for each in machines + clients),
                          *self._testbed.console_errors()[:8]])


@pytest.fixture(scope="module")
def _guest_cache():
    with contextlib.closing(GuestCache()) as cache:
        yield cache


@pytest.fixture
def boot_guest(_guest_cache, on_failure):
    """A function that returns a Pair with a running, unprotected guest.

    It takes a VmConfig and options of Testbed. The guest is that of the file's
    previous test, if that one has passed and had the same arguments.
    """
    on_failure(_guest_cache.handle_failure)
    yield _guest_cache.get
    _guest_cache.recycle()


@pytest.fixture
def serving_guest(boot_guest, final_check):
    """Like boot_guest, with clients that must have lost nothing at the end."""
    def start(config, **options):
        pair = boot_guest(config, **options)
        pair.start_clients()
        final_check(pair.verify)
        return pair
    return start


@pytest.fixture
def run_scenario(request, seed):
    """A function that runs a scenario of kills.py, or else a random one."""
    rng = random.Random(f"{request.node.name} {seed}")

    def run(pair, scenario=None):
        measured = kills.run(pair, scenario or kills.random_scenario(rng), rng)
        request.node.user_properties.extend(measured.items())
        return measured
    return run
