# SPDX-License-Identifier: GPL-2.0-or-later
"""Fixtures for tests of QEMU without a cluster."""

import contextlib

import pytest

from kmrtest import build
from kmrtest.engine.qtest import Launcher


@pytest.fixture
def emulator():
    """The program that the `qemu` fixture runs."""
    return build.emulator()


@pytest.fixture
def qemu(emulator, workdir, on_failure):
    """A Launcher whose processes end with the test."""
    with contextlib.closing(Launcher(emulator, workdir)) as launcher:
        on_failure(lambda logs: launcher.summary())
        yield launcher
