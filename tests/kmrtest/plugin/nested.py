# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the tests that have the `nested_kvm` marker on an L1 host.

A second pytest on that host runs all such tests of one file, with their
fixtures. Here, a proxy of the same name waits for the result of each.
"""

import contextlib
import json
import shutil
import sys
import tempfile

import pytest

from kmrtest.engine import nested
from kmrtest.plugin.failures import copy_logs, log_directory

INNER_RUN = pytest.StashKey()


class InnerRun:
    """A pytest process on an L1 host."""

    def __init__(self, config, nodeids):
        with contextlib.ExitStack() as stack:
            directory = stack.enter_context(tempfile.TemporaryDirectory())
            command = [sys.executable, "-m", "pytest", *nodeids,
                       f"--results={directory}/results",
                       f"--seed={config.option.seed}"]
            if config.option.runs:
                command.append(f"--runs={config.option.runs}")
            self.host = nested.Host(directory, command, cwd=config.rootpath)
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

    def _inner_run(self):
        module = self.getparent(pytest.Module)
        if not module.stash.get(INNER_RUN, None):
            items = self.session.items
            module.stash[INNER_RUN] = InnerRun(self.config, [
                item.nodeid for item in items[items.index(self):]
                if isinstance(item, Proxy) and item.path == self.path])
            module.addfinalizer(module.stash[INNER_RUN].close)
        return module.stash[INNER_RUN]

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
