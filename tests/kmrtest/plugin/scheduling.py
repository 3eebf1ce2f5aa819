# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives timing-sensitive tests the machine for themselves.

pytest-xdist distributes whole files. A worker holds a lock while it runs a
file: shared if the file has the `parallel` marker, and exclusive otherwise.
"""

import fcntl

import pytest

LOCK = pytest.StashKey()


def is_parallel(item):
    return bool(item.getparent(pytest.Module).get_closest_marker("parallel"))


def pytest_configure(config):
    lock = config.stash[LOCK] = open(config.option.results / "cpu.lock", "w")
    config.add_cleanup(lock.close)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    """Starts the longest parallel files first, so that no core idles later."""
    longest = {}
    for item in filter(is_parallel, items):
        marker = item.get_closest_marker("timeout")
        longest[item.path] = max(longest.get(item.path, 1),
                                 marker.args[0] if marker else 1)
    items.sort(key=lambda item: -longest.get(item.path, 0))


# This is the outermost wrapper, so waiting does not count for the timeout.
@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_protocol(item, nextitem):
    lock = item.config.stash[LOCK]
    fcntl.flock(lock, fcntl.LOCK_SH if is_parallel(item) else fcntl.LOCK_EX)
    yield
    if not nextitem or nextitem.path != item.path:
        fcntl.flock(lock, fcntl.LOCK_UN)
