# SPDX-License-Identifier: GPL-2.0-or-later
"""The series can be bisected: QEMU compiles and works after each patch."""

import subprocess
import tempfile

import pytest

from kmrtest.engine import series

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(3600)]


class PartialTree(series.Tree):
    """An unoptimized tree that has the first patches of the series."""

    def __init__(self, directory):
        super().__init__(directory, "--pristine")
        self.run("pyvenv/bin/meson", "configure",
                 "-Doptimization=0").check_returncode()
        self.applied = []

    def _patch(self, patch, direction):
        subprocess.run(["patch", "-p1", "--fuzz=0", "--no-backup-if-mismatch",
                        "--silent", direction, "--input", patch],
                       cwd=self.source, check=True)

    def move_to(self, last):
        """Applies or reverts patches until `last` is the topmost one."""
        while self.applied and self.applied[-1] > last:
            self._patch(self.applied.pop(), "--reverse")
        for patch in series.patches()[len(self.applied):]:
            if patch <= last:
                self._patch(patch, "--forward")
                self.applied.append(patch)


@pytest.fixture(scope="module")
def tree():
    with tempfile.TemporaryDirectory() as directory:
        yield PartialTree(f"{directory}/tree")


@pytest.mark.parametrize("patch", series.patches(),
                         ids=lambda patch: patch.name[:4])
def test_compiles_and_passes_after_patch(tree, patch):
    tree.move_to(patch)
    programs = [program for program in series.ADDED_TESTS
                if (tree.source / f"{program}.c").exists()]
    output = tree.compile(*programs)
    assert "warning:" not in output, f"{patch.name} adds a warning:\n{output}"
    for program in programs:
        tree.assert_passes(program)
