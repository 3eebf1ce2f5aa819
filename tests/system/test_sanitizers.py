# SPDX-License-Identifier: GPL-2.0-or-later
"""Kemari's C runs under AddressSanitizer and UBSan without a report."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.lab import base, cluster, faults, pair

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(1200)]

# GCC's UBSan ignores log_path. So it aborts, and ASan logs the stack.
NODE_ENVIRONMENT = (
    ("ASAN_OPTIONS", "log_path=/var/log/sanitizer:handle_abort=1"),
    ("UBSAN_OPTIONS", "log_path=/var/log/sanitizer:abort_on_error=1"),
)


def run(directory, *command):
    done = subprocess.run(command, cwd=directory, errors="replace",
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if done.returncode:
        pytest.fail(f"{command[0]} failed:\n{done.stdout[-20000:]}")
    return done.stdout


def make(directory, *arguments):
    return run(directory, "make", "-s", f"-j{os.cpu_count()}", *arguments)


@pytest.fixture(scope="module")
def sanitized():
    """The build directory. The labs of this file install what it has built."""
    with (tempfile.TemporaryDirectory() as top,
          pytest.MonkeyPatch.context() as patch):
        for name, value in build.ccache_environment().items():
            patch.setenv(name, value)
        patch.setenv("UBSAN_OPTIONS", "print_stacktrace=1")
        patch.setenv("KEMARI_STAGE", f"{top}/stage")
        source = shutil.copytree(
            build.TOP, Path(top, "source"),
            ignore=shutil.ignore_patterns(".git", "config.status", "*.[oa]"))
        if not (source / "configure").exists():
            run(source, "./autogen.sh")
        directory = Path(top, "build")
        directory.mkdir()
        run(directory, "../source/configure", "--enable-sanitizers",
            "--prefix=/usr", "--sysconfdir=/etc", "--localstatedir=/var",
            "--disable-dependency-tracking", "CFLAGS=-O0 -g1")
        make(directory, "install", f"DESTDIR={top}/stage")
        yield directory


def test_unit_tests(sanitized):
    programs = make(
        sanitized, "list", "--eval=list:; @echo "
        "$(filter $(check_PROGRAMS) $(noinst_PROGRAMS),$(TESTS))").strip()
    assert programs
    make(sanitized, "check", "VERBOSE=1", f"TESTS={programs}",
         f"check_PROGRAMS={programs}")
    # A report from a child process does not change a test's exit status.
    for program in programs.split():
        log = (sanitized / f"{program}.log").read_text(errors="replace")
        assert "Sanitizer" not in log and "runtime error" not in log, log


@pytest.mark.parametrize("options", [
    pytest.param([], id="shared_disks"),
    pytest.param(["--replicated"], id="replicated_disks"),
    pytest.param(["--reserved"], id="reserved_disks"),
    pytest.param(["--nodes", "2"], id="two_nodes"),
    pytest.param(["--mistakes"], id="operator_mistakes"),
])
def test_simulation(sanitized, options, seed, runs):
    make(sanitized, "tests/sim/random")
    run(sanitized, "tests/sim/random", "--seed", str(seed),
        "--steps", str(runs or 50000), *options)


def node_reports():
    return "".join(f"{path}:\n{path.read_text()}" for path in
                   Path(base.DATA).glob("nodes/*/var/log/sanitizer.*"))


@pytest.fixture
def no_report(on_failure, final_check):
    def check():
        reports = node_reports()
        assert not reports, "a sanitizer has reported an error in a node"

    on_failure(lambda logs: node_reports())
    final_check(check)


@pytest.mark.disks("replicated")
@pytest.mark.lab(**cluster.RELAXED_TIMEOUTS, environment=NODE_ENVIRONMENT)
def test_failover(sanitized, no_report, vm):
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)
    vm.verify()
    # LeakSanitizer reports when a process exits.
    for daemon in "kemari-mced", "kemarid":
        pair.shell(vm.standby, f"read -r pid _ </run/lab/{daemon}; "
                   "grep -q libasan /proc/$pid/maps")
        faults.systemctl(vm.standby, "stop", daemon)
