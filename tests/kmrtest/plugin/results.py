# SPDX-License-Identifier: GPL-2.0-or-later
"""Prints and records each result, and resumes an earlier run.

results.jsonl in the results directory has one object per finished test:
"test" (pytest's node ID), "result" ("passed", "failed" or "skipped"),
"seconds", "revision", "inputs" (see inputs.py), "seed", and "properties" (what
record_property() got).
"""

import collections
import datetime
import json
import os
import re
import subprocess
import time
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.plugin import inputs
from kmrtest.plugin.failures import log_directory
from kmrtest.plugin.selection import keep, normalize

TEST_ROW = re.compile(r"\| `(.+)` \| \w+ \| (\w+) \| ([\d.]+) \| (\S+) \|"
                      r"(?: (\w+) \|)?(?: (.*) \|)?")


def pytest_addoption(parser):
    # The workers of pytest-xdist inherit this variable. Two runs that begin in
    # the same second must not share the directory, which has their lock.
    name = datetime.datetime.now().strftime("%Y%m%d-%H%M%S.%f")
    default = os.environ.setdefault("KEMARI_RESULTS",
                                    str(build.CACHE / "results" / name))
    group = parser.getgroup("kemari")
    group.addoption("--results", type=Path, default=default, metavar="DIR",
                    help="where results and the logs of failures go")
    group.addoption("--resume", action="store_true",
                    help="leave out the tests that have passed in --results, "
                    "unless their inputs have changed")
    group.addoption("--reported", type=Path, metavar="FILE",
                    help="with --resume, also use the results of this report")
    group.addoption("--since", metavar="REVISION",
                    help="with --resume, also leave out what has passed on "
                    "this Git revision or a later one, whatever has changed")
    group.addoption("--budget", type=float, metavar="MINUTES",
                    help="fail if the run takes longer")


def load(config):
    """Returns the latest record of each test, by node ID."""
    path = config.option.results / "results.jsonl"
    lines = path.read_text().splitlines() if path.exists() else []
    return {record["test"]: record for record in map(json.loads, lines)}


def report_key(nodeid):
    """Returns the names of a test's file and of the test, as in a report."""
    return tuple(map(normalize, nodeid.split("::", 1)))


def read_report(text):
    """Returns the results in an existing report, by file and test name."""
    reported, file = {}, None
    for line in text.splitlines():
        if line.startswith("### "):
            file = line.removeprefix("### ")
        elif row := TEST_ROW.fullmatch(line):
            name, result, seconds, revision, key, figures = row.groups("")
            reported[file, name.replace(r"\|", "|")] = {
                "result": result, "seconds": float(seconds),
                "revision": revision, "inputs": key or "none",
                "figures": figures}
    return reported


def present_result(record, file):
    """Returns "outdated" for a pass whose inputs have changed since."""
    if record["result"] not in ("passed", "outdated"):
        return record["result"]
    path = Path(file).with_name(f"test_{Path(file).name}.py")
    valid = record.get("inputs") == inputs.key(str(path))
    return "passed" if valid else "outdated"


def commits_since(revision):
    """Returns the IDs of a commit and of its descendants up to HEAD."""
    def rev_list(*arguments):
        done = subprocess.run(
            ["git", "-c", "safe.directory=*", "-C", build.REPOSITORY,
             "rev-list", *arguments, "--"], capture_output=True, text=True)
        if done.returncode != 0:
            raise pytest.UsageError(f"--since: {done.stderr.strip()}")
        return done.stdout.split()

    return (rev_list("-1", revision)
            + rev_list("--ancestry-path", f"{revision}..HEAD"))


def passed_on(record, commits):
    revision = record["revision"].removesuffix("-dirty")
    return (record["result"] in ("passed", "outdated")
            and any(commit.startswith(revision) for commit in commits))


def passed_before(config):
    """Returns the report_key() of each test that a resumed run leaves out."""
    if not config.option.resume:
        return set()
    report = config.option.reported
    records = read_report(report.read_text()
                          if report and report.exists() else "")
    records.update((report_key(test), record)
                   for test, record in load(config).items())
    commits = commits_since(config.option.since) if config.option.since else []
    return {(file, name) for (file, name), record in records.items()
            if present_result(record, file) == "passed"
            or passed_on(record, commits)}


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config):
    option = config.option
    if option.help:  # pytest has then converted no option to its type.
        return
    option.results.mkdir(parents=True, exist_ok=True)
    if not (hasattr(config, "workerinput") or option.collectonly
            or option.showfixtures or option.list or option.report):
        config.pluginmanager.register(Recorder(config))


def pytest_collection_modifyitems(config, items):
    passed = passed_before(config)
    keep(config, items, lambda item: report_key(item.nodeid) not in passed)


class Recorder:
    """Joins a test's setup, call and teardown into one result."""

    def __init__(self, config):
        self.config = config
        self.phases = collections.defaultdict(list)
        self.resumed = len(passed_before(config))
        self.counts = collections.Counter(passed=self.resumed)
        self.session = None
        self.began = time.monotonic()

    def print(self, line, **markup):
        terminal = self.config.pluginmanager.get_plugin("terminalreporter")
        terminal.write_line(line, **markup)
        terminal.flush()

    def pytest_sessionstart(self, session):
        self.session = session

    @pytest.hookimpl(hookwrapper=True)
    def pytest_report_teststatus(self):
        """Drops pytest's dots, because each test gets a line."""
        outcome = yield
        category, _, word = outcome.get_result()
        outcome.force_result((category, "", word))

    def pytest_runtest_logreport(self, report):
        self.phases[report.nodeid].append(report)
        # The report of a worker that has crashed has no phase.
        if report.when not in ("setup", "call"):
            self.record(report.nodeid, self.phases.pop(report.nodeid))

    def record(self, test, phases):
        worst = max(phases, key=lambda phase: (phase.failed, phase.skipped))
        seconds = sum(phase.duration for phase in phases)
        self.counts[worst.outcome] += 1
        with open(self.config.option.results / "results.jsonl", "a") as file:
            print(json.dumps({
                "test": test, "result": worst.outcome,
                "seconds": round(seconds, 1),
                "revision": os.environ.get("KEMARI_REVISION", "unknown"),
                "inputs": inputs.key(test), "seed": self.config.option.seed,
                "properties": dict(phases[-1].user_properties)}), file=file)
        if host := dict(phases[-1].user_properties).get("l1"):
            self.print(f"L1 host: {host}")
        done = self.counts.total() - self.resumed
        self.print(f"{done:4}/{self.session.testscollected} "
                   f"{'FAILED' if worst.failed else worst.outcome:7} "
                   f"{seconds:6.1f} s  {normalize(test)}", red=worst.failed)
        if worst.failed:
            crash = getattr(worst.longrepr, "reprcrash", None)
            reason = crash.message if crash else worst.longreprtext
            self.print("         " + reason.partition("\n")[0][:200])
            self.print(f"         logs: {log_directory(self.config, test)}")
            self.print(f"         rerun: {self.rerun_command(test)}")

    def rerun_command(self, test):
        option = self.config.option
        return (f"./quickstart test '{normalize(test)}'"
                + (f" --seed {option.seed}" if option.seed != 1 else "")
                + (f" --runs {option.runs}" if option.runs else "")
                + (f" -- --l1={option.l1}" if option.l1 else ""))

    def pytest_sessionfinish(self, session, exitstatus):
        if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self.resumed:
            session.exitstatus = pytest.ExitCode.OK
        minutes = (time.monotonic() - self.began) / 60
        budget = self.config.option.budget
        if budget is not None and minutes > budget:
            self.print(f"The run took {minutes:.0f} minutes, and its budget "
                       f"is {budget:g}.", red=True)
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_unconfigure(self):
        if not self.session:
            return
        # A run that ends with an error must not read as "0 failed".
        failed = max(self.counts["failed"], int(self.session.exitstatus != 0))
        if self.resumed:
            self.print(f"{self.resumed} tests had passed earlier, and were "
                       "not repeated.")
        self.print(f"{self.counts['passed']} passed, {failed} failed, "
                   f"{self.counts['skipped']} skipped")
