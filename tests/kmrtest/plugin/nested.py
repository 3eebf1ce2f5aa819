# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the tests that have the `nested_kvm` marker on an L1 host.

A second pytest on that host runs all such tests of one file, with their
fixtures. Here, a proxy of the same name waits for the result of each.

The marker's argument selects the host. Without one, the option --l1 does.
"""

import contextlib
import itertools
import json
import os
import shutil
import subprocess
import sys
import tempfile

import pytest

from kmrtest import build
from kmrtest.engine import nested
from kmrtest.plugin.failures import copy_logs, log_directory

INNER_RUN = pytest.StashKey()
PYTEST = (sys.executable, "-X", f"pycache_prefix={build.CACHE}/pycache", "-m",
          "pytest")
ICOUNT_SLOWDOWN = 20  # With icount, a second can take so many real ones.


def pytest_addoption(parser):
    parser.getgroup("kemari").addoption(
        "--l1", type=nested.Model.parse, metavar="HOST",
        help=nested.OPTION_HELP)


def on_hosts(*hosts):
    """Repeats a test on each L1 host. It needs the parameter `host`."""
    return pytest.mark.parametrize("host", [
        pytest.param(host, marks=pytest.mark.nested_kvm(host))
        for host in hosts])


class InnerRun:
    """A pytest process on an L1 host."""

    def __init__(self, config, model, nodeids):
        self.nodeids = nodeids
        # This compiles the modules, which would take a minute on the host.
        subprocess.run([*PYTEST, "--collect-only", *nodeids],
                       cwd=config.rootpath, stdout=subprocess.DEVNULL,
                       env={**os.environ, "PYTHONDONTWRITEBYTECODE": ""})
        with contextlib.ExitStack() as stack:
            directory = stack.enter_context(tempfile.TemporaryDirectory())
            command = [*PYTEST, *nodeids, f"--results={directory}/results",
                       f"--seed={config.option.seed}"]
            for name in "runs", "repeat":
                if count := config.getoption(name):
                    command.append(f"--{name}={count}")
            self.host = nested.Host(directory, command, model, config.rootpath)
            stack.callback(self.host.close)
            self.close = stack.pop_all().close

    def wait_result(self, nodeid):
        """Returns the test's record from results.jsonl."""
        path = self.host.results / "results.jsonl"
        while True:
            status = self.host.poll()
            # The last line may be incomplete.
            lines = path.read_text().split("\n")[:-1] if path.exists() else []
            for record in map(json.loads, lines):
                if record["test"] == nodeid:
                    return record
            if status is not None:
                raise nested.HostError(
                    f"pytest on the L1 host has exited with status {status}:\n"
                    + self.host.output.read_text(errors="replace"))


class Proxy(pytest.Item):
    """Reports the result that the test `function` has on the L1 host."""

    def __init__(self, *, function, **kwargs):
        super().__init__(name=function.name, **kwargs)
        self.own_markers.extend(function.own_markers)
        self.fixturenames = function.fixturenames
        self.originalname = function.originalname
        self.reportinfo = function.reportinfo
        named = function.get_closest_marker("nested_kvm").args
        self.model = (nested.Model.parse(*named) if named
                      else self.config.option.l1 or nested.Model())
        if self.model.icount:
            marker = function.get_closest_marker("timeout")
            limit = marker.args[0] if marker else self.config.getini("timeout")
            self.add_marker(pytest.mark.timeout(
                float(limit) * ICOUNT_SLOWDOWN), append=False)

    def _shares_host(self, item):
        return (item.path, item.model) == (self.path, self.model)

    def _inner_run(self):
        module = self.getparent(pytest.Module)
        run = module.stash.get(INNER_RUN, None)
        if run and self.nodeid in run.nodeids:
            return run
        if run:
            run.close()
        items = [item for item in self.session.items if isinstance(item, Proxy)]
        items = list(itertools.takewhile(self._shares_host,
                                         items[items.index(self):]))
        for item in items:
            # The host has no network, so a test's downloads happen here.
            marker = item.get_closest_marker("nested_kvm")
            if prepare := marker.kwargs.get("prepare"):
                prepare()
        run = module.stash[INNER_RUN] = InnerRun(
            self.config, self.model, [item.nodeid for item in items])
        module.addfinalizer(run.close)
        return run

    def runtest(self):
        run = self._inner_run()
        logs = log_directory(self.config, self.nodeid)
        try:
            record = run.wait_result(self.nodeid)
        except BaseException:
            # This test fails. The rest of the file gets a new host.
            copy_logs(run.host.results, logs)
            run.close()
            del self.getparent(pytest.Module).stash[INNER_RUN]
            raise
        if self.nodeid == run.nodeids[0]:
            self.user_properties.append(("l1", run.host.features()))
        self.user_properties.extend(record["properties"].items())
        if record["result"] == "skipped":
            pytest.skip("skipped on the L1 host")
        if record["result"] == "failed":
            inner_logs = (run.host.results
                          / logs.relative_to(self.config.option.results))
            copy_logs(inner_logs, logs)
            shutil.copyfile(run.host.results / "console", logs / "l1.console")
            report = "\n".join(path.read_text() for path in
                               sorted(inner_logs.glob("failure-in-*.txt")))
            reason = report.partition("\nE ")[2].partition("\n")[0].strip()
            pytest.fail(f"under nested KVM: {reason}\n{report}", pytrace=False)

    def repr_failure(self, excinfo):
        if excinfo.errisinstance((nested.HostError, pytest.fail.Exception)):
            return str(excinfo.value)
        return super().repr_failure(excinfo)


@pytest.hookimpl(hookwrapper=True)
def pytest_pycollect_makeitem(collector):
    items = (yield).get_result()
    if isinstance(items, list) and not nested.is_inside():
        items[:] = [Proxy.from_parent(collector, function=item)
                    if item.get_closest_marker("nested_kvm") else item
                    for item in items]
