# SPDX-License-Identifier: GPL-2.0-or-later
"""kmrtest's plugins select, judge and report tests correctly."""

import shutil
import subprocess
import sys

import pytest

from kmrtest import build
from kmrtest.plugin import inputs

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

TIERED = """
@pytest.mark.quick
def test_qemu_killed(): pass
@pytest.mark.ci
def test_node_fenced(): pass
def test_restore(): pass
def test_campaign(): pass
"""


@pytest.fixture
def run(pytester, monkeypatch):
    """Runs pytest on a suite with one file, whose source is the argument."""
    for name in "conftest.py", "pytest.ini":
        shutil.copy(build.TESTS / name, pytester.path)
    (pytester.path / "expected-skips").write_text("*::test_listed no network")
    (pytester.path / "gate.list").write_text("sample/restore")
    (pytester.path / "campaigns.list").touch()
    (pytester.path / "manifest").write_text("1  kemarid/main.c")
    monkeypatch.setenv("KEMARI_MANIFEST", str(pytester.path / "manifest"))
    monkeypatch.setenv("PYTHONPATH", str(build.TESTS))
    monkeypatch.setenv("KEMARI_RESULTS", str(pytester.path / "results"))

    def run(source, *arguments):
        pytester.makepyfile(test_sample="import pytest\n" + source)
        return pytester.runpytest_subprocess("--assert=plain", *arguments)
    return run


def assert_ends(result, passed=0, failed=0, skipped=0):
    assert result.outlines[-1] == \
        f"{passed} passed, {failed} failed, {skipped} skipped"
    assert (result.ret != 0) == (failed > 0)


def test_help_at_the_top_of_the_tree():
    done = subprocess.run([sys.executable, "-m", "pytest", "--help"],
                          cwd=build.TOP, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "--results=DIR" in done.stdout


@pytest.mark.parametrize("tier, count", [
    ("quick", 1), ("ci", 2), ("gate", 3), ("full", 4)])
def test_tier_includes_the_shorter_ones(run, tier, count):
    assert_ends(run(TIERED, "--tier", tier), passed=count)


def test_campaigns_have_a_run_of_their_own(run, pytester, monkeypatch):
    """The file's tests of the shorter tiers stay there."""
    (pytester.path / "campaigns.list").write_text("sample")
    for tier, count in ("full", 3), ("campaign", 1):
        monkeypatch.setenv("KEMARI_RESULTS", str(pytester.path / tier))
        assert_ends(run(TIERED, "--tier", tier), passed=count)
        run(TIERED, "--report=report.md")
        assert (pytester.path / tier / "complete").exists()
    assert "| all | 4 | 0 |" in (pytester.path / "report.md").read_text()


def test_gate_fails_without_a_listed_test_or_over_its_budget(run):
    assert_ends(run(TIERED.replace("restore", "renamed"), "--tier=gate"),
                failed=1)
    assert_ends(run(TIERED, "--tier=gate", "--budget=0"), passed=3, failed=1)


def test_all_listed_tests_exist(pytester, monkeypatch):
    monkeypatch.chdir(build.TESTS)
    assert pytester.runpytest_subprocess("--assert=plain", "--tier=gate",
                                         "--list").ret == 0


def test_result_is_valid_until_an_input_changes(run, pytester):
    def result_with(manifest):
        (pytester.path / "manifest").write_text(manifest)
        run(TIERED, "--report=report.md")
        return (pytester.path / "report.md").read_text().split(" | ")[-4]

    run(TIERED)
    assert result_with("1  kemarid/main.c\n2  README.md") == "passed"
    assert result_with("2  kemarid/main.c") == "outdated"
    assert "passed earlier" not in run(TIERED, "--resume").stdout.str()


@pytest.mark.parametrize("path, areas", [
    ("kemarid/core/pair.c", "sim cluster system"),
    ("kemarid/daemon/vm.c", "cluster system"),
    ("qemu-patches/series", "engine cluster system"),
    ("tests/model/test_a.py", "model system"),
    ("tests/kmrtest/hosts/ssh.py", "system"),
    ("docs/index.md", "system"), ("docs/performance.md", "")])
def test_inputs_of_each_area(path, areas):
    assert areas.split() == [
        area for area in ("model", "sim", "engine", "cluster", "system")
        if inputs.is_input(path, f"{area}/test_a.py")]


@pytest.mark.parametrize("path, source", [
    ("README.md", 'TOP / "README.md"'),
    ("tests/kmrtest/hosts/ssh.py", "from kmrtest.hosts import install")])
def test_mentioned_files_are_inputs(path, source):
    assert inputs.is_input(path, "cluster/test_a.py", source)


def test_another_machine_continues_from_the_report(run, pytester, monkeypatch):
    def continue_in(results):
        monkeypatch.setenv("KEMARI_RESULTS", str(pytester.path / results))
        result = run(TIERED, "--resume", "--reported=report.md")
        assert_ends(result, passed=4)
        return len((pytester.path / results / "results.jsonl").read_text()
                   .splitlines())

    assert_ends(run(TIERED, "--tier=quick", "--resume", "--reported=report.md"),
                passed=1)
    run(TIERED, "--report=report.md")
    assert continue_in("same") == 3
    (pytester.path / "manifest").write_text("2  kemarid/main.c")
    assert continue_in("changed") == 4


def test_small_fix_does_not_restart_a_run(run, pytester, monkeypatch):
    monkeypatch.setenv("KEMARI_REPOSITORY", str(pytester.path))
    for tag, test in (("old", "qemu_killed"), ("large", "node_fenced"),
                      ("small", "restore")):
        monkeypatch.setenv("KEMARI_REVISION", subprocess.check_output(
            "git init -q && git -c user.name=a -c user.email=a@example.org "
            f"commit -q --allow-empty -m {tag} && git tag {tag} && "
            "git rev-parse --short HEAD", shell=True, text=True).strip())
        run(TIERED, f"--only={test}")
    (pytester.path / "manifest").write_text("2  kemarid/main.c")
    left = run(TIERED, "--resume", "--since=large", "--list").stdout.str()
    assert [word for word in left.split() if "/" in word] == [
        "sample/qemu_killed", "sample/campaign"]
    assert "--since: " in run(TIERED, "--resume", "--since=typo").stderr.str()


def test_names_select_tests(run):
    assert_ends(run(TIERED, "--only=qemu-killed",
                    "--only=tests/test_sample.py::test_campaign"), passed=2)


def test_one_case_of_a_test_can_be_repeated(run):
    source = "@pytest.mark.parametrize('n', [1, 2])\ndef test_kill(n): pass"
    assert_ends(run(source, "--only=kill[2]", "--repeat=3"), passed=3)


def test_unknown_name_gets_the_near_ones(run):
    result = run(TIERED, "--only=qemu-kiled")
    assert_ends(result, failed=1)
    assert "Did you mean: qemu_killed?" in result.stderr.str()


def test_runs_option_sets_the_number_of_seeds(run):
    source = "@pytest.mark.seeds(quick=1, full=3)\ndef test_kill(seed): pass"
    assert_ends(run(source, "--tier=quick"), passed=1)
    assert_ends(run(source, "--runs=5"), passed=5)


def test_rerun_command_has_the_seed(run):
    result = run("def test_kill(seed): assert seed != 7", "--seed=7")
    assert "test 'sample/kill' --seed 7\n" in result.stdout.str()


def test_what_counts_as_a_failure(run):
    assert_ends(run("""
import time
def test_listed(): pytest.skip()
def test_unlisted(): pytest.skip()
def test_xfail(): pytest.xfail()
def test_final_check(final_check): final_check(lambda: 1 / 0)
def test_teardown(request): request.addfinalizer(lambda: 1 / 0)
@pytest.mark.timeout(2)
def test_hang(): time.sleep(60)
"""), failed=5, skipped=1)


@pytest.mark.parametrize("source", [
    "import missing", "pytest.importorskip('missing')"], ids=["error", "skip"])
def test_file_that_is_not_collected_fails_the_run(run, pytester, source):
    pytester.makepyfile(test_other="def test_good(): pass")
    assert_ends(run(source), failed=1)


def test_failure_keeps_its_logs(run, pytester):
    result = run("""
def test_bad(workdir):
    (workdir / "qemu.log").write_text("evidence")
    assert False
""")
    logs = pytester.path / "results/logs/sample/bad"
    assert str(logs) in result.stdout.str()
    assert (logs / "qemu.log").read_text() == "evidence"


def test_resumed_run_reports_each_revision(run, pytester, monkeypatch):
    source = "def test_first(): assert {}\ndef test_second(): assert {}\n"
    monkeypatch.setenv("KEMARI_REVISION", "old")
    assert_ends(run(source.format(1, 0)), passed=1, failed=1)
    monkeypatch.setenv("KEMARI_REVISION", "new")
    assert_ends(run(source.format(0, 1), "--resume"), passed=2)
    run(source + "def test_third(): pass", "--report=report.md")
    report = (pytester.path / "report.md").read_text()
    pytest.LineMatcher(report.splitlines()).fnmatch_lines([
        "| all | 2 | 0 | 0 | 0 | 1 | 0 |",
        "| `first` | full | passed | * | old | * |",
        "| `second` | full | passed | * | new | * |",
        "| `third` | full | not run | 0 |  |  |"])


def test_partial_run_keeps_the_other_results(run, pytester, monkeypatch):
    source = ("class TestGood:\n    def test_boot(self, record_property):\n"
              "        record_property('boot_s', 1.234)\n"
              "class TestBad:\n    def test_boot(self): assert False\n"
              "def test_repeated(): pass")
    for revision, name in ("old", "sample"), ("new", "repeated"):
        monkeypatch.setenv("KEMARI_REVISION", revision)
        monkeypatch.setenv("KEMARI_RESULTS", str(pytester.path / revision))
        run(source, f"--only={name}")
        run(source, "--report=report.md")
    report = (pytester.path / "report.md").read_text()
    pytest.LineMatcher(report.splitlines()).fnmatch_lines([
        "The last run had 1 of these tests*",
        "| `TestGood/boot` | full | passed | * | old | * | `boot_s` 1.23 |",
        "| `TestBad/boot` | full | failed | * | old | * |  |",
        "| `repeated` | full | passed | * | new | * |  |"])


def test_partial_run_keeps_the_coverage_of_a_larger_one(run, pytester):
    source = "def test_first(): pass\ndef test_second(): pass"
    old = "\n## Line coverage\n\nIt is from a run of 3 tests on revision a.\n"
    report = pytester.path / "report.md"
    report.write_text(old)
    for name, kept in ("first", True), ("second", False):
        run(source, f"--only={name}")
        run(source, "--report=report.md")
        assert (old in report.read_text()) == kept


def test_only_passed_tests_update_the_manual(run, pytester):
    source = "".join(f"def test_{name}(record_property):\n"
                     f"    record_property('tables', {{'{name}': 'new'}})\n"
                     f"    assert '{name}' == 'good'\n"
                     for name in ("good", "bad"))
    block = "<!-- generated table: {} -->\n\n{}<!-- end of table -->".format
    assert_ends(run(source), passed=1, failed=1)
    options = "--report=report.md", "--manual=."
    page = pytester.path / "performance.md"
    page.write_text(block("bad", "old"))
    run(source, *options).stderr.fnmatch_lines("*lacks*good")

    page.write_text(block("good", "old") + block("bad", "old"))
    run(source, *options)
    assert page.read_text() == block("good", "new") + block("bad", "old")


def test_file_without_the_parallel_marker_runs_alone(run, pytester):
    source = """
import os, time
def test_alone():
    os.mkdir("busy")
    time.sleep(1)
    os.rmdir("busy")
"""
    pytester.makepyfile(test_other=source)
    assert_ends(run(source, "-n2", "--dist=loadfile"), passed=2)


def test_batch_runs_beside_an_exclusive_file_at_idle_priority(run, pytester):
    source = """
import os, pathlib, pytest
from kmrtest.wait import wait_for
@pytest.mark.ci
def test_meets_the_other():
    assert os.sched_getscheduler(0) == os.SCHED_{0}
    pathlib.Path("{0}").touch()
    wait_for("the other test", pathlib.Path("{1}").exists, 300)
"""
    (pytester.mkdir("sim") / "test_other.py").write_text(
        source.format("IDLE", "OTHER"))
    assert_ends(run(source.format("OTHER", "IDLE"), "--tier=ci", "-n2",
                    "--dist=loadfile"), passed=2)


def test_no_file_waits_behind_the_batch(run, pytester):
    source = """
import pathlib, pytest
from kmrtest.wait import wait_for
pytestmark = [pytest.mark.ci, pytest.mark.parallel]
def test_it(): {}
"""
    (pytester.mkdir("sim") / "test_long.py").write_text(source.format(
        "wait_for('the others', lambda: all(pathlib.Path(name).exists() "
        "for name in 'abc'), 300)"))
    for name in "abc":
        (pytester.path / f"test_{name}.py").write_text(
            source.format(f"pathlib.Path('{name}').touch()"))
    assert_ends(run("", "--tier=ci", "-n2", "--dist=loadfile"), passed=4)


def test_prepared_tier_fetches_nothing_else(run):
    source = """
import socket
from kmrtest import build
from kmrtest.component import run
from kmrtest.lab import cluster
pytestmark = pytest.mark.quick
def test_prepared(): assert cluster.programs().is_dir()
def test_release():
    with pytest.raises(RuntimeError, match="preparation.py"):
        build.release_stage()
def test_apt():
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}/package"
        assert "must-not-download" in run(
            "/usr/lib/apt/apt-helper", "-oAcquire::http::Proxy=DIRECT",
            "download-file", url, "package", status=100, timeout=60)
"""
    assert_ends(run(source, "--tier=quick", "--prepared"), passed=3)
