# SPDX-License-Identifier: GPL-2.0-or-later
"""Waits for conditions. All timeouts are in seconds."""

import time


class Timeout(Exception):
    """A condition did not become true in time."""


def now_us():
    """Returns CLOCK_MONOTONIC, which all records of the lab use."""
    return time.monotonic_ns() // 1000


def wait_for(what, condition, timeout, interval=0.1):
    """Polls `condition` and returns its first true value, or raises Timeout.

    `what` completes the sentence "timed out waiting for ...".
    """
    __tracebackhide__ = True
    deadline = time.monotonic() + timeout
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise Timeout(f"timed out after {timeout:g} s waiting for {what}")
        time.sleep(interval)
    return value


def assert_stays(what, condition, duration, interval=0.2):
    """Asserts that `condition` is true throughout the next `duration`."""
    __tracebackhide__ = True
    began = time.monotonic()
    while True:
        elapsed = time.monotonic() - began
        assert condition(), f"no longer true after {elapsed:.1f} s: {what}"
        if elapsed >= duration:
            return
        time.sleep(interval)
