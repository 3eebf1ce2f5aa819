# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs `make check`: the C unit tests, lint and the kept simulator seeds.

No other test calls make in the build directory.
"""

import os
import re
import subprocess

import pytest

from kmrtest import build


def log_excerpt(test):
    log = (build.directory() / f"{test}.log").read_text(errors="replace")
    lines = [line for line in log.splitlines()
             if not re.match(r"\[ +(RUN|OK) +\]|.* 0 failed$", line)]
    return "\n".join([f"--- make -C {build.directory()} check TESTS={test}",
                      *lines[-60:]])


def make_check(*variables):
    """Returns make's output, if all tests have passed."""
    __tracebackhide__ = True
    # The extra job uses the time in which a unit test waits for a timer.
    jobs = len(os.sched_getaffinity(0)) + 1
    make = subprocess.run(
        ["make", "--silent", f"--jobs={jobs}", "check", *variables], text=True,
        cwd=build.directory(), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
    bad = re.findall(r"^(FAIL|ERROR|SKIP): (\S+)", make.stdout, re.MULTILINE)
    if bad:
        pytest.fail("\n\n".join([", ".join(map(" ".join, bad)),
                                 *(log_excerpt(test) for _, test in bad)]))
    assert make.returncode == 0, "the test programs do not build"
    return make.stdout


@pytest.mark.quick
def test_unit_tests():
    printed = make_check("lint_tests=")
    assert "PASS: tests/unit/test_pair" in printed, "cmocka is missing"


@pytest.mark.quick
def test_lint():
    """The linters only compute, so they run beside the other tests."""
    printed = make_check("TESTS=$(lint_tests)", "TEST_SUITE_LOG=lint.log")
    assert "PASS: tests/lint/tidy" in printed
