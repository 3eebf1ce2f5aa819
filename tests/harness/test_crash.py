# SPDX-License-Identifier: GPL-2.0-or-later
"""A crashed command fails its test, also one that accepts any exit status."""

import pytest

from kmrtest import component
from kmrtest.component import cases
from kmrtest.crash import Crash
from kmrtest.lab import base

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

each_helper = cases(
    "run", lab=lambda words: base.run(words, check=False).stdout,
    component=lambda words: component.run(*words, status=None))


def dying(name):
    return f"sh -c 'ulimit -c 0; kill -{name} $$'"


@each_helper
@cases("words",
       alone=["bash", "-c", dying("SEGV")],
       wrapped=["bash", "-c", f"{dying('ABRT')} 2>/dev/null; exit"],
       within_bash=["bash", "-c", f"{dying('SEGV')}; true"],
       within_dash=["dash", "-c", f"{dying('ABRT')}; true"],
       in_a_pipe=["bash", "-o", "pipefail", "-c", f"{dying('BUS')} | cat"])
def test_crash_is_noticed(run, words):
    with pytest.raises(Crash):
        run(words)


@each_helper
@cases("script", failure="echo text; echo Aborted by you >&2; exit 3",
       killed_by_the_test=f"echo text; {dying('KILL')}; exit")
def test_failure_is_no_crash(run, script):
    assert "text" in run(["bash", "-c", script])
