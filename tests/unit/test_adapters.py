# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the C tests that need root or a real daemon. They measure timeouts."""

import pytest

from kmrtest import build
from kmrtest.component import program, run


def run_beside_daemon(script):
    """Runs a script that starts a daemon and the C test of the same name."""
    __tracebackhide__ = True
    run(build.TESTS / "unit" / script, cwd=build.directory())


@pytest.mark.quick
def test_qemu_monitor_socket():
    run(program("tests/unit/test_qmp_client"))


@pytest.mark.quick
def test_tap_devices():
    run(program("tests/unit/test_taps"))


@pytest.mark.quick
def test_links_used_by_a_process():
    assert "OK ] links" in run(program("tests/unit/test_hw_usage"), "links")


@pytest.mark.quick
def test_edac_counters_and_reports(isolated):
    run(program("tests/mced/test_sources"))


@pytest.mark.quick
def test_corosync_group():
    run_beside_daemon("test_cpg.sh")


@pytest.mark.quick
def test_fencer_notifications():
    run_beside_daemon("test_fencewatch.sh")


@pytest.mark.ci
def test_libvirt_connection():
    run_beside_daemon("test_virt.sh")
