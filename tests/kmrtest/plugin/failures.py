# SPDX-License-Identifier: GPL-2.0-or-later
"""Decides what a failure is, and keeps the evidence."""

import fnmatch
import re
import shutil
import tempfile
from pathlib import Path

import pytest

from kmrtest.plugin.selection import normalize

FINAL_CHECKS = pytest.StashKey()
FAILURE_HANDLERS = pytest.StashKey()
LARGEST_LOG = 32 << 20  # Larger files are disk or memory images.


def copy_logs(source, target):
    """Copies the regular files below `source`, except the large ones."""
    for path in Path(source).rglob("*"):
        if path.is_file() and path.stat().st_size <= LARGEST_LOG:
            copy = target / path.relative_to(source)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path, copy)


def log_directory(config, nodeid):
    name = re.sub(r"[^\w/.]+", "-", normalize(nodeid)).rstrip("-")
    return config.option.results / "logs" / name


@pytest.fixture
def on_failure(request):
    """Registers a function that runs if the test fails, before any teardown.

    The function gets the directory for the test's logs. Text that it returns
    is shown with the failure.
    """
    return request.node.stash.setdefault(FAILURE_HANDLERS, []).append


@pytest.fixture
def final_check(request):
    """Registers a function that runs as the last step of the test itself."""
    return request.node.stash.setdefault(FINAL_CHECKS, []).append


@pytest.fixture
def workdir(on_failure):
    """A temporary directory whose files are kept if the test fails.

    Unlike tmp_path, its path is short enough for UNIX sockets.
    """
    with tempfile.TemporaryDirectory() as path:
        on_failure(lambda logs: copy_logs(path, logs))
        yield Path(path)


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item):
    __tracebackhide__ = True
    for check in item.stash.get(FINAL_CHECKS, []):
        check()


def may_skip(item):
    lines = (item.config.rootpath / "expected-skips").read_text().splitlines()
    return any(fnmatch.fnmatchcase(item.nodeid, line.split()[0])
               for line in lines if line and not line.startswith("#"))


def fail_unexpected_skip(item, report):
    if report.skipped and not may_skip(item):
        # pytest reports an expected failure as a skip.
        reason = vars(report).pop("wasxfail", None)
        report.outcome = "failed"
        report.longrepr = ("tests/expected-skips does not allow this skip: "
                           + (report.longrepr[2] if reason is None else reason))


def keep_evidence(item, report):
    logs = log_directory(item.config, item.nodeid)
    logs.mkdir(parents=True, exist_ok=True)
    if report.when != "teardown":
        for handler in item.stash.get(FAILURE_HANDLERS, []):
            try:
                text = handler(logs)
            except (Exception, pytest.fail.Exception) as error:
                # Not even the test's timeout may hide the real failure.
                text = f"{handler.__qualname__} failed: {error!r}"
            if text:
                report.sections.append(("State after the failure", text))
    (logs / f"failure-in-{report.when}.txt").write_text("\n\n".join(
        [report.longreprtext, *(text for _, text in report.sections)]))


@pytest.hookimpl(hookwrapper=True)
def pytest_make_collect_report(collector):
    fail_unexpected_skip(collector, (yield).get_result())


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    fail_unexpected_skip(item, report)
    if report.failed:
        keep_evidence(item, report)
