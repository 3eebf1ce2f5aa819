# SPDX-License-Identifier: GPL-2.0-or-later
"""The series can be bisected: QEMU compiles and works after each patch."""

import shutil
import subprocess
import tempfile

import pytest

from kmrtest.engine import series

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(3600)]


class PartialTree(series.Tree):
    """An unoptimized tree with src/ and the first patches of the series."""

    def __init__(self, directory):
        super().__init__(directory, "--pristine")
        self.run("pyvenv/bin/meson", "configure",
                 "-Doptimization=0").check_returncode()
        shutil.copytree(series.DIRECTORY / "src", self.source,
                        dirs_exist_ok=True)
        self.applied = []

    def _patch(self, patch, direction):
        subprocess.run(["patch", "-p1", "--fuzz=0", "--no-backup-if-mismatch",
                        "--silent", direction, "--input", patch],
                       cwd=self.source, check=True)

    def move_to(self, last):
        """Applies or reverts patches until `last` is the topmost one."""
        patches = series.patches()
        count = patches.index(last) + 1
        while len(self.applied) > count:
            self._patch(self.applied.pop(), "--reverse")
        for patch in patches[len(self.applied):count]:
            self._patch(patch, "--forward")
            self.applied.append(patch)

    def has_target(self, program):
        """Returns whether a patch has added `program` to the build."""
        path = self.source / program
        return f"'{path.name}'" in path.with_name("meson.build").read_text()


@pytest.fixture(scope="module")
def tree():
    with tempfile.TemporaryDirectory() as directory:
        yield PartialTree(f"{directory}/tree")


@pytest.mark.parametrize("patch", series.patches(),
                         ids=lambda patch: patch.stem)
def test_compiles_and_passes_after_patch(tree, patch):
    tree.move_to(patch)
    programs = [program for program in series.ADDED_TESTS
                if tree.has_target(program)]
    output = tree.compile(*programs)
    assert "warning:" not in output, f"{patch.name} adds a warning:\n{output}"
    for program in programs:
        tree.assert_passes(program)
