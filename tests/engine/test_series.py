# SPDX-License-Identifier: GPL-2.0-or-later
"""The patch series applies, and qemu-patches/build reports when it does not."""

import os
import re
import shutil
import subprocess

import pytest

from kmrtest import build
from kmrtest.engine import series

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(1800)]


@pytest.fixture
def copy(tmp_path):
    """A copy of qemu-patches/, beside a cache with only the source package."""
    series.run_build("--source")
    source = tmp_path / "cache/qemu/source"
    shutil.copytree(build.CACHE / "qemu/source", source,
                    copy_function=os.symlink)
    return shutil.copytree(series.DIRECTORY, tmp_path / "qemu-patches")


def run_copy(copy, *options):
    return subprocess.run(
        [copy / "build", *options], capture_output=True, text=True,
        env={**os.environ, "KEMARI_CACHE": copy.parent / "cache"})


def contents(directory):
    """Returns each file's text, without what a stable update of QEMU shifts."""
    return {path.relative_to(directory):
            re.sub(r"(?m)^@@.*", "@@", path.read_text())
            for path in directory.rglob("*") if path.is_file()}


@pytest.mark.quick
def test_series_lists_each_patch():
    files = [*series.DIRECTORY.glob("fixes/*"),
             *series.DIRECTORY.glob("hooks/*")]
    assert sorted(series.patches()) == sorted(files)
    ports = {port.name for port in series.DIRECTORY.glob("10.*/*")}
    assert ports <= {file.name for file in files}
    for file in files:
        assert "\n--- /dev/null" not in file.read_text(), \
            f"{file.name} creates a file, which belongs in src/"


def functions_in(directory):
    return {name for path in directory.rglob("test_*.py")
            for name in re.findall(r"def test_(\w+)", path.read_text())}


@pytest.mark.quick
def test_each_fix_names_a_reproducer():
    """A patch that says that it fixes no bug may name any test instead."""
    reproducers = {f"'{name}[stock]'"
                   for name in functions_in(build.TESTS / "engine/qemu_bugs")}
    tests = functions_in(build.TESTS)
    for patch in series.DIRECTORY.glob("fixes/*"):
        message = patch.read_text().partition("\n---\n")[0]
        names = re.findall(r"\./quickstart test (\S+)", message)
        assert names, f"{patch.name} names no reproducer"
        for name in names:
            assert name in reproducers or (
                "This fixes no bug" in message
                and re.search(r"\w+", name)[0] in tests
            ), f"{patch.name}: {name} is no reproducer"


def test_unpack_and_export_reproduce_the_series(copy, tmp_path):
    tree = series.run_build("--unpack", tmp_path / "tree")
    commits = subprocess.check_output(
        ["git", "-C", tree, "rev-list", "--count", "pristine..HEAD"])
    assert int(commits) == 1 + len(series.patches())  # The first adds src/.
    for patch in series.DIRECTORY.glob("debug/*"):
        subprocess.run(["git", "-C", tree, "apply", "--check", patch],
                       check=True)

    shutil.rmtree(copy / "src")
    done = run_copy(copy, "--export", tree)

    assert done.returncode == 0, done.stderr
    assert contents(copy) == contents(series.DIRECTORY)


def test_build_names_the_patch_that_does_not_apply(copy):
    candidates = series.patches(copy)
    broken = candidates[len(candidates) // 2]
    text, changes = re.subn(r"(?s)(\n@@.*?\n )(?!\n)", r"\1nowhere: ",
                            broken.read_text(), count=1)
    assert changes == 1
    broken.write_text(text)

    done = run_copy(copy)

    assert done.returncode == 1, done.stderr
    assert done.stdout == ""
    assert re.findall(r"(\S+) no longer applies to qemu_",
                      done.stderr) == [broken.name]
    assert "compiling" not in done.stderr
    assert not list(copy.parent.glob("cache/**/bin/qemu-system-*"))
    assert run_copy(copy, "--path").returncode == 1
