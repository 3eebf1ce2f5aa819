# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests kemarictl's command line, and what it does while no kemarid runs."""

import sys
from pathlib import Path

import pytest

from kmrtest.component import TIMEOUT, cases, kemarictl, write_pid_file

pytestmark = [pytest.mark.quick, pytest.mark.parallel,
              pytest.mark.usefixtures("isolated")]

# These actions first wait for a kemarid, until their timeout.
MONITOR = "resource", "monitor", "vm0", "--timeout-ms=100"
STOP = "resource", "stop", "vm0", "--timeout-ms=100"


@pytest.fixture
def orphan(spawn):
    """Stands in for a QEMU that has outlived its kemarid."""
    return spawn("sleep", "infinity")


@cases(
    "command, message",
    no_command=("", "no command; see kemarictl --help"),
    unknown_command=("nonsense", "unknown command nonsense; see"),
    typo=("stats", "unknown command stats; did you mean status?"),
    no_vm=("handover", "too few words; usage: kemarictl handover VM"),
    two_vms=("status a b", "too many words; usage: kemarictl status"),
    format=("--output-as=yaml status", "unknown format: text, json or xml"),
    unknown_option=("status --color", "unknown option"),
    zero_timeout=("resource start vm0 --timeout-ms=0", "bad time-out"),
    fence_option=("fence node2 --force", "unknown option"),
    option_of_other_command=("status --list", "unknown option"),
    fence_timeout=("fence node2 --confirm-ms=soon", "bad time-out"),
    two_nodes=("fence node1 node2", "too many words"),
    force_boot_without_vm=("force-boot", "too few words"),
    force_boot_option=("force-boot vm0 --accept", "unknown option"))
def test_usage_error(command, message):
    assert message in kemarictl(*command.split(), status=2)


def test_help_and_version():
    assert "usage:" in kemarictl("--help")
    assert "kemarictl " in kemarictl("--version")


def test_help_of_one_command():
    text = kemarictl("handover", "--help")
    assert "handover VM" in text
    assert "takeover" not in text


@cases(
    "command, status, message",
    status=("status", 3, "no kemarid"),
    handover=("handover vm0", 3, "no kemarid"),
    metrics=("metrics", 0, "kemari_up 0"),
    doctor=("doctor", 1,
            "ERROR    kemarid      does not answer: systemctl start kemarid"),
    fence=("fence node2", 3, "no kemarid"),
    fence_list=("fence --list", 3, "no kemarid"),
    start=("resource start vm0 --timeout-ms=300", 1, "no kemarid"))
def test_missing_kemarid_is_reported(command, status, message):
    assert message in kemarictl(*command.split(), status=status)


def test_missing_domain_xml():
    assert "No such file" in kemarictl("check", "/nonexistent.xml", status=1)
    assert "can't be read" in kemarictl("import", "/nonexistent.xml", status=1)


def test_import_of_unnamed_domain(workdir):
    (workdir / "vm.xml").write_text("<domain/>\n")
    assert "no domain, or one without a name" in kemarictl(
        "import", workdir / "vm.xml", status=1)


def test_vm_that_never_ran():
    assert "does not run" in kemarictl(*MONITOR, status=7)
    kemarictl(*STOP)


@cases("role, options, status",
       unknown_role=({}, [], 1),
       promoted=({"want": "promoted"}, [], 8),
       unpromoted=({"want": "unpromoted"}, [], 0),
       probe=({"want": "unpromoted"}, ["interval-ms=0"], 0))
def test_monitor_finds_orphan(orphan, role, options, status):
    """The status is never "degraded": Pacemaker would wait for that monitor."""
    write_pid_file(pid=orphan.pid, start=orphan.start_time(), instance="x",
                   **role)
    assert f"pid {orphan.pid}) runs" in kemarictl(*MONITOR, *options,
                                                  status=status)


def test_stop_kills_orphan_without_qmp(orphan):
    write_pid_file(pid=orphan.pid, start=orphan.start_time(), instance="x",
                   want="unpromoted")
    assert "was killed" in kemarictl("resource", "stop", "vm0")
    assert orphan.poll() is not None
    assert "does not run" in kemarictl(*MONITOR, status=7)


def test_standby_between_two_qemus_has_not_failed():
    write_pid_file(want="unpromoted")
    assert "no standby here now" in kemarictl(*MONITOR)
    kemarictl(*STOP)
    assert "does not run" in kemarictl(*MONITOR, status=7)


def test_stop_repeats_power_button(spawn):
    monitor = Path("/run/kemari/monitor/11111111-2222-4333-8444-555555555555")
    monitor.parent.mkdir(parents=True)
    qemu = spawn(sys.executable, Path(__file__).with_name("fake_qemu.py"),
                 monitor)
    qemu.wait_output("ready")
    write_pid_file(pid=qemu.pid, start=qemu.start_time(), instance=monitor.name)
    assert "has powered off" in kemarictl("resource", "stop", "vm0",
                                          "--timeout-ms=20000")
    assert qemu.wait(TIMEOUT) == 0


def test_stop_spares_process_with_reused_pid(orphan):
    write_pid_file(pid=orphan.pid, start=1)
    assert "does not run" in kemarictl(*MONITOR, status=7)
    kemarictl(*STOP)
    assert orphan.poll() is None
