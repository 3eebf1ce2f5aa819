# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives timing-sensitive tests the machine for themselves.

pytest-xdist distributes whole files. A worker holds a lock while it runs a
file: shared if the file has the `parallel` marker, and exclusive otherwise.

An exclusive test leaves about one core idle. So one worker meanwhile runs the
files that only compute, with the scheduling policy SCHED_IDLE.
"""

import contextlib
import fcntl
import os
from pathlib import Path

import pytest
from xdist.scheduler import LoadFileScheduling

LOCK = pytest.StashKey()
BATCH = ("engine/test_series.py", "fuzz/", "model/", "sim/",
         "system/test_distcheck.py")
AUTOGROUP = Path("/proc/self/autogroup")


def is_parallel(item):
    return bool(item.getparent(pytest.Module).get_closest_marker("parallel"))


def is_batch(config, nodeid):
    """The full tier has no batch, because its exclusive tests measure speed."""
    return config.option.tier in ("ci", "gate") and nodeid.startswith(BATCH)


class Scheduling(LoadFileScheduling):
    def _split_scope(self, nodeid):
        return ("batch" if is_batch(self.config, nodeid)
                else super()._split_scope(nodeid))


def pytest_xdist_make_scheduler(config, log):
    return Scheduling(config, log) if config.option.dist == "loadfile" else None


def pytest_configure(config):
    if config.option.help:
        return
    lock = config.stash[LOCK] = open(config.option.results / "cpu.lock", "w")
    config.add_cleanup(lock.close)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    """The order is: parallel files, the longest first; the batch; the rest."""
    longest = {}
    for item in filter(is_parallel, items):
        marker = item.get_closest_marker("timeout")
        longest[item.path] = max(longest.get(item.path, 1),
                                 marker.args[0] if marker else 1)
    items.sort(key=lambda item: (not is_parallel(item),
                                 is_batch(config, item.nodeid),
                                 -longest.get(item.path, 0)))


@contextlib.contextmanager
def idle_priority():
    def set_priority(policy, nice):
        os.sched_setscheduler(0, policy, os.sched_param(0))
        if AUTOGROUP.exists():
            AUTOGROUP.write_text(str(nice))

    # With autogroups, a policy counts only within one session.
    if os.getsid(0) != os.getpid():
        os.setsid()
    set_priority(os.SCHED_IDLE, 19)
    yield
    set_priority(os.SCHED_OTHER, 0)


# This is the outermost wrapper, so waiting does not count for the timeout.
@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_protocol(item, nextitem):
    config = item.config
    if hasattr(config, "workerinput") and is_batch(config, item.nodeid):
        with idle_priority():
            yield
        return
    lock = config.stash[LOCK]
    fcntl.flock(lock, fcntl.LOCK_SH if is_parallel(item) else fcntl.LOCK_EX)
    yield
    if not nextitem or nextitem.path != item.path:
        fcntl.flock(lock, fcntl.LOCK_UN)
