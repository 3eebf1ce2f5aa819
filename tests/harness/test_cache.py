# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests and threads that run side by side fill the same cache."""

import pytest

from kmrtest import build

pytestmark = [pytest.mark.quick, pytest.mark.parallel]


def test_first_complete_directory_stays(tmp_path):
    target = tmp_path / "tree"
    with build.making(target) as slower, build.making(target) as faster:
        for new in slower, faster:
            (new / new.parent.name).mkdir(parents=True)
        assert not target.exists()
    assert sorted(tmp_path.rglob("*")) == [target, target / faster.parent.name]
