# SPDX-License-Identifier: GPL-2.0-or-later
"""The patch series applies, and qemu-patches/build reports when it does not."""

import os
import re
import shutil
import subprocess

import pytest

from kmrtest import build
from kmrtest.engine import series

pytestmark = pytest.mark.parallel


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


@pytest.mark.quick
def test_stream_changes_only_with_its_version():
    text = "".join(patch.read_text() for patch in series.patches())
    version = re.findall(r"^\+#define KEMARI_VERSION (\d+)", text, re.M)[-1]
    recorded = (series.DIRECTORY / "stream-version").read_text().split()
    assert [version, series.run_build("--patch-set")] == recorded, \
        "the stream's format may have changed: see qemu-patches/README.md"


@pytest.mark.ci
def test_new_patch_set_needs_new_version(copy):
    file = copy / "stream-version"
    recorded = file.read_text()
    version = int(recorded.split()[0])

    file.write_text(f"{version}\n0123456789abcdef\n")
    done = run_copy(copy, "--stream-version")
    assert done.returncode == 1
    assert "raise KEMARI_VERSION" in done.stderr

    file.write_text(f"{version - 1}\n0123456789abcdef\n")
    assert run_copy(copy, "--stream-version").returncode == 0
    assert file.read_text() == recorded


@pytest.mark.ci
def test_series_applies_with_git_am(tmp_path):
    tree = series.run_build("--unpack", tmp_path / "tree")
    commits = subprocess.check_output(
        ["git", "-C", tree, "rev-list", "--count", "pristine..HEAD"])
    assert int(commits) == len(series.patches())


@pytest.mark.ci
def test_build_names_the_patch_that_does_not_apply(copy):
    # A patch that only adds files has no context to break.
    candidates = [patch for patch in series.patches(copy)
                  if "\n--- a/" in patch.read_text()]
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
