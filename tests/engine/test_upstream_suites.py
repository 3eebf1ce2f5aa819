# SPDX-License-Identifier: GPL-2.0-or-later
"""The series breaks none of QEMU's own migration tests and iotests.

Some of them fail or skip without the series, too, and some depend on the
machine's speed. So a test that does not pass is a regression if it passes each
time on the pristine source. KEMARI_QEMU_RELEASE=10.2 selects that release.
"""

import collections
import functools
import os
import re
import tempfile
from concurrent.futures import ThreadPoolExecutor

import pytest

from kmrtest.engine import series

pytestmark = pytest.mark.timeout(5400)

MIGRATION_TEST = "tests/qtest/migration-test"
TARGETS = (MIGRATION_TEST, "storage-daemon/qemu-storage-daemon")
PRISTINE_RUNS = 5
TIMEOUT = ("timeout", "--signal=KILL", "600")


def compiled_tree(*options):
    release = os.environ.get("KEMARI_QEMU_RELEASE", "10.0")
    with tempfile.TemporaryDirectory() as directory:
        tree = series.Tree(f"{directory}/tree", "--qemu", release, *options)
        tree.compile(*TARGETS)
        yield tree


@pytest.fixture(scope="module")
def patched():
    yield from compiled_tree()


@pytest.fixture(scope="module")
def pristine():
    yield from compiled_tree("--pristine")


@pytest.fixture
def assert_no_regression(patched, pristine, record_property):
    """Judges the tests `names`. run(tree, name) runs one of them."""
    def judge(run, name):
        done = run(patched, name)
        result = series.outcome(done)
        if result == "passed":
            return result
        if result == "failed":
            print(f"{name} failed with the series:\n{done.stdout[-4000:]}")
        if all(series.outcome(run(pristine, name)) == "passed"
               for _ in range(PRISTINE_RUNS)):
            return "regressed"
        return result

    def check(run, names):
        tests = collections.defaultdict(list)
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            results = pool.map(functools.partial(judge, run), names)
            for name, result in zip(names, results):
                tests[result].append(name)
        record_property("passed", len(tests["passed"]))
        record_property("skipped", len(tests["skipped"]))
        record_property("failed_without_series_too", tests["failed"])
        assert not tests["regressed"], \
            f"these pass only without the series: {tests['regressed']}"
        assert tests["passed"], "no test has passed"
        # A broken pristine tree would excuse every failure.
        assert any(series.outcome(run(pristine, name)) == "passed"
                   for name in tests["passed"]), \
            "no test passes on the pristine source"

    return check


@pytest.mark.parametrize("program", series.ADDED_TESTS, ids=os.path.basename)
def test_added_by_series(patched, program):
    patched.compile(program)
    patched.assert_passes(program)


def test_migration_qtests(pristine, assert_no_regression):
    # A failure aborts the program, so each test gets its own process. libqtest
    # names its sockets after the PID, which is equal in all PID namespaces.
    def run(tree, name):
        with tempfile.TemporaryDirectory() as scratch:
            return tree.run(*TIMEOUT, MIGRATION_TEST, "--full", "--tap",
                            "-p", name, TMPDIR=scratch)

    listing = pristine.run(MIGRATION_TEST, "--full", "-l").stdout
    assert_no_regression(run, re.findall(r"^(?:# )?(/\S+)$", listing, re.M))


@pytest.mark.parametrize("image_format", ["raw", "qcow2"])
def test_iotests(pristine, assert_no_regression, image_format):
    def run(tree, *arguments):
        with tempfile.TemporaryDirectory() as scratch:
            return tree.run(*TIMEOUT, "./check", "-tap", f"-{image_format}",
                            *arguments, cwd="tests/qemu-iotests",
                            TEST_DIR=scratch)

    assert_no_regression(
        run, run(pristine, "--dry-run", "-g", "quick").stdout.split())
