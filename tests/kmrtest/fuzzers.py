# SPDX-License-Identifier: GPL-2.0-or-later
"""Builds the programs of tests/fuzz, and keeps them until a source changes."""

import shutil
from pathlib import Path

from kmrtest import build
from kmrtest.component import run

FUZZERS = ("stream", "delta", "wire", "state", "history", "mced")
# The targets of a group share a directory, and depend on these sources.
GROUPS = {
    "engine": (("stream", "delta", "word_diff"), ("qemu-patches/src",)),
    "daemons": (("wire", "state", "history", "mced"),
                ("kemarid", "mce-monitor")),
}


@build.prepared
def build_group(group: str) -> Path:
    targets, sources = GROUPS[group]
    key = build.digest(*(build.TOP / each for each in (*sources, "tests/fuzz")))
    directory = build.directory() / "fuzzers" / group
    if not (directory / key).exists():
        shutil.rmtree(directory, ignore_errors=True)
        for target in targets:
            run(build.TESTS / "fuzz/build", target, directory)
        (directory / key).touch()
    return directory


def program(target: str) -> Path:
    [group] = (name for name, (targets, _) in GROUPS.items()
               if target in targets)
    return build_group(group) / target
