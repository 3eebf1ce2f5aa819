# SPDX-License-Identifier: GPL-2.0-or-later
"""The series breaks none of QEMU's own unit tests, qtests and iotests.

Some of them fail or skip without the series, too, and some depend on the
machine's speed. So a test that does not pass is a regression if it passes each
time on the pristine source, which is built only then.
KEMARI_QEMU_RELEASE=10.2 selects that release.
"""

import collections
import fcntl
import functools
import json
import os
import re
import tempfile
from concurrent.futures import ThreadPoolExecutor

import pytest

from kmrtest import build
from kmrtest.engine import series

pytestmark = pytest.mark.timeout(5400)

MIGRATION_TEST = "tests/qtest/migration-test"
STORAGE_DAEMON = "storage-daemon/qemu-storage-daemon"
PRISTINE_RUNS = 5
TIMEOUT = ("timeout", "--signal=KILL", "600")

# These are the qtests for each directory below hw/ that the series changes.
QTESTS = {
    "acpi": "device-plug-test",
    "audio": "intel-hda-test",
    "block": "qos-test drive_del-test i440fx-test",
    "char": "qos-test",
    "core": "device-plug-test qmp-test",
    "display": "display-vga-test",
    "hyperv": "",  # QEMU has no qtest for it.
    "i386": "i440fx-test q35-test",
    "ide": "ahci-test ide-test",
    "isa": "lpc-ich9-test",
    "misc": "endianness-test",
    "net": "qos-test fuzz-e1000e-test test-netfilter test-filter-mirror "
           "test-filter-redirector",
    "pci": "device-plug-test ioh3420-test virtio-net-failover",
    "scsi": "qos-test fuzz-virtio-scsi-test",
    "tpm": "tpm-crb-test tpm-crb-swtpm-test tpm-tis-test tpm-tis-swtpm-test",
    "usb": "usb-hcd-ehci-test",
    "virtio": "qos-test virtio-balloon-test",
    "vmapple": "",  # This board is not x86.
    "watchdog": "tco-test wdt_ib700-test",
}


@pytest.fixture(scope="module")
def get_tree():
    """Returns the Tree for some options. Its objects stay in the cache."""
    release = os.environ.get("KEMARI_QEMU_RELEASE", "10.0")
    prefix = build.CACHE / f"qemu/trees/{release}-tests"
    prefix.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{prefix}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield functools.cache(lambda *options: series.Tree(
            f"{prefix}{''.join(options)}", "--qemu", release, *options))


@pytest.fixture
def patched(get_tree):
    return get_tree()


def in_parallel(function, names):
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        return dict(zip(names, pool.map(function, names)))


def run_program(tree, program, *options):
    # libqtest names its sockets after the PID, which is equal in all PID
    # namespaces.
    directory = os.path.dirname(program)
    with tempfile.TemporaryDirectory() as scratch:
        return tree.run(*TIMEOUT, program, "--tap", *options, TMPDIR=scratch,
                        G_TEST_SRCDIR=tree.source / directory,
                        G_TEST_BUILDDIR=tree.build / directory)


def run_case(tree, case):
    return run_program(tree, *case)


def list_cases(tree, *command):
    """A failure aborts a program, so each case gets a command of its own."""
    listing = run_program(tree, *command, "-l").stdout
    return [(*command, "-p", name)
            for name in re.findall(r"^(?:# )?(/\S+)$", listing, re.M)]


@pytest.fixture
def assert_no_regression(get_tree, patched, record_property):
    """Judges the tests `names`. run(tree, name) runs one, with `targets`."""
    def check(run, names, *targets):
        tests = collections.defaultdict(list)
        for name, done in in_parallel(functools.partial(run, patched),
                                      names).items():
            tests[series.outcome(done)].append(name)
            if name in tests["failed"]:
                print(f"{name} failed with the series:\n{done.stdout[-4000:]}")
        assert tests["passed"], "no test has passed"
        if suspects := tests["failed"] + tests["skipped"]:
            pristine = get_tree("--pristine")
            pristine.compile(*targets)

            def passes(name, runs=PRISTINE_RUNS):
                return all(series.outcome(run(pristine, name)) == "passed"
                           for _ in range(runs))

            regressed = [name for name, passed
                         in in_parallel(passes, suspects).items() if passed]
            assert not regressed, \
                f"these pass only without the series: {regressed}"
            # A broken pristine tree would excuse every failure.
            assert any(passes(name, 1) for name in tests["passed"]), \
                "no test passes on the pristine source"
        record_property("passed", len(tests["passed"]))
        record_property("skipped", len(tests["skipped"]))
        record_property("failed_without_series_too", tests["failed"])

    return check


@pytest.fixture
def assert_programs_pass(patched, assert_no_regression, record_property):
    """Runs whole programs. Those that fail are judged case by case."""
    def check(programs):
        patched.compile(*programs)
        results = in_parallel(functools.partial(run_program, patched), programs)
        failed, cases = [], []
        for program, done in results.items():
            if series.outcome(done) == "failed":
                print(f"{program} has failed:\n{done.stdout[-4000:]}")
                failed.append(program)
            else:
                cases += re.findall(r"^ok \d+ (.*)", done.stdout, re.M)
        assert cases, "no test has run"
        skipped = [case.split()[0] for case in cases if "# SKIP" in case]
        record_property("programs", len(programs))
        record_property("passed_cases", len(cases) - len(skipped))
        record_property("skipped_cases", skipped)
        if failed:
            record_property("repeated_programs", failed)
            # A program may also fail only as a whole.
            assert_no_regression(run_case, [
                case for program in failed
                for case in [(program,), *list_cases(patched, program)]],
                *failed)

    return check


@pytest.mark.parametrize("program", series.ADDED_TESTS, ids=os.path.basename)
def test_added_by_series(patched, program):
    patched.compile(program)
    patched.assert_passes(program)


def test_unit_tests(patched, assert_programs_pass):
    listing = (patched.build / "meson-info/intro-tests.json").read_text()
    programs = {os.path.relpath(test["cmd"][0], patched.build.resolve())
                for test in json.loads(listing)
                if "qemu:unit" in test["suite"] and test["protocol"] == "tap"}
    assert_programs_pass(sorted(programs - set(series.ADDED_TESTS)))


def test_device_qtests(assert_programs_pass):
    text = "".join(patch.read_text() for patch in series.patches())
    assert set(re.findall(r"^\+\+\+ b/hw/([^/\n]+)/", text, re.M)) \
        == set(QTESTS), "QTESTS must list each directory of the series"
    assert_programs_pass(sorted({
        f"tests/qtest/{name}" for name in " ".join(QTESTS.values()).split()}))


def test_migration_qtests(patched, assert_no_regression):
    patched.compile(MIGRATION_TEST)
    assert_no_regression(
        run_case, list_cases(patched, MIGRATION_TEST, "--full"), MIGRATION_TEST)


@pytest.mark.parametrize("image_format", ["raw", "qcow2"])
def test_iotests(patched, assert_no_regression, image_format):
    def run(tree, *arguments):
        with tempfile.TemporaryDirectory() as scratch:
            return tree.run(*TIMEOUT, "./check", "-tap", f"-{image_format}",
                            *arguments, cwd="tests/qemu-iotests",
                            TEST_DIR=scratch)

    patched.compile(STORAGE_DAEMON)
    assert_no_regression(
        run, run(patched, "--dry-run", "-g", "quick").stdout.split(),
        STORAGE_DAEMON)
