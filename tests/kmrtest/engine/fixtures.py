# SPDX-License-Identifier: GPL-2.0-or-later
"""Fixtures for tests of QEMU without a cluster."""

import contextlib

import pytest

from kmrtest import build
from kmrtest.engine.qtest import Launcher


@pytest.fixture
def qemu(workdir, on_failure):
    """A Launcher for the patched emulator. Its processes end with the test."""
    with contextlib.closing(Launcher(build.emulator(), workdir)) as launcher:
        on_failure(lambda logs: launcher.summary())
        yield launcher
