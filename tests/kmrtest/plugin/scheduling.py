# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives timing-sensitive tests the machine for themselves.

pytest-xdist distributes whole files. A worker holds a lock while it runs a
file: shared if the file has the `parallel` marker, and exclusive otherwise.

A cluster test mostly waits. So the files that only compute are one batch, which
a worker of its own runs all along, with the scheduling policy SCHED_IDLE.
"""

import collections
import contextlib
import fcntl
import os
from pathlib import Path

import pytest
from xdist.scheduler import LoadFileScheduling

LOCK = pytest.StashKey()
BATCH = ("engine/test_series.py", "fuzz/", "model/", "sim/",
         "system/test_distcheck.py", "unit/test_make_check.py::test_lint")
BATCH_TIMEOUT_S = 7200  # On a busy machine, the batch stalls until the end.
AUTOGROUP = Path("/proc/self/autogroup")


def is_parallel(item):
    return bool(item.getparent(pytest.Module).get_closest_marker("parallel"))


def is_batch(config, nodeid):
    """The full tier has no batch, because its exclusive tests measure speed."""
    return (config.option.tier in ("quick", "ci", "gate")
            and nodeid.startswith(BATCH))


class Scheduling(LoadFileScheduling):
    def _split_scope(self, nodeid):
        return ("batch" if is_batch(self.config, nodeid)
                else super()._split_scope(nodeid))

    def _reschedule(self, node):
        """No file may wait behind the batch, or be one more beside the rest."""
        if "batch" not in self.assigned_work[node] or self.numnodes == 1:
            super()._reschedule(node)
        elif not node.shutting_down:
            node.shutdown()


def pytest_xdist_make_scheduler(config, log):
    return Scheduling(config, log) if config.option.dist == "loadfile" else None


def pytest_configure(config):
    if config.option.help:
        return
    lock = config.stash[LOCK] = open(config.option.results / "cpu.lock", "w")
    config.add_cleanup(lock.close)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    """The order is: the batch; parallel files, the longest first; the rest.

    A worker takes files in advance. If long ones came last, the other workers
    would wait for it.
    """
    length = collections.defaultdict(lambda: (False, 0))
    for item in filter(is_parallel, items):
        marker = item.get_closest_marker("timeout")
        length[item.path] = max(length[item.path], (
            "lab" in item.fixturenames, marker.args[0] if marker else 0))
    for item in items:
        if is_batch(config, item.nodeid) and not config.option.runs:
            item.add_marker(pytest.mark.timeout(BATCH_TIMEOUT_S), append=False)
    items.sort(reverse=True, key=lambda item: (
        is_batch(config, item.nodeid), is_parallel(item), length[item.path]))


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
