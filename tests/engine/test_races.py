# SPDX-License-Identifier: GPL-2.0-or-later
"""Random kills under ThreadSanitizer find no new data race in the series.

QEMU has races of its own, so a report counts only if one of its two stacks
goes through a line of the series. races.known lists the harmless ones.
"""

import collections
import fnmatch
import random
import re
import subprocess
from pathlib import Path

import pytest

from kmrtest.engine import kills, series
from kmrtest.engine.pair import Pair
from kmrtest.engine.testbed import Testbed
from kmrtest.engine.vmconfig import VmConfig

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(5400)]

Frame = collections.namedtuple("Frame", "function file line")

FRAME = re.compile(r"^ +#\d+ (\S+) \S*?source/(\S+):(\d+)", re.M)
HUNK = re.compile(r"@@ \S+ \+(\d+)(?:,(\d+))? @@")
# These sections follow the two stacks of a report.
ORIGINS = re.compile(r"^  (Location is|Mutex M\d+ \(|Thread T|As if)", re.M)


@pytest.fixture
def patched_lines(tmp_path):
    """The (file, line) of each line that a patch adds or changes."""
    tree = series.run_build("--unpack", tmp_path / "tree")
    diff = subprocess.check_output(
        ["git", "-C", tree, "diff", "-U0", "pristine"], text=True)
    lines, file = set(), None
    for line in diff.splitlines():
        if line.startswith("+++ b/"):
            file = line.removeprefix("+++ b/")
        elif hunk := HUNK.match(line):
            first, count = int(hunk[1]), int(hunk[2] or 1)
            lines.update((file, first + offset) for offset in range(count))
    return lines


def read_reports(directory):
    return [report for path in sorted(directory.glob("tsan.*"))
            for report in path.read_text(errors="replace").split("=" * 18)
            if "SUMMARY:" in report]


def read_known():
    lines = Path(__file__).with_name("races.known").read_text().splitlines()
    return [line.split() for line in lines if line and not line.startswith("#")]


def stacks_of(report):
    """Returns both stacks. One is empty if the sanitizer has forgotten it."""
    parts = ORIGINS.split(report)[0].split("\n\n") + [""]
    return [[Frame(function, file, int(line))
             for function, file, line in FRAME.findall(part)]
            for part in parts[:2]]


def innermost_function(stack):
    """Returns the first function that is not an inline helper."""
    return next((frame.function for frame in stack
                 if not frame.file.endswith(".h")), "?")


def is_patched(stack, patched_lines):
    """A call of QEMU's pre-copy or of an ordinary stop does not count."""
    for frame in stack:
        if (frame.file, frame.line) in patched_lines:
            return True
        if frame.function in ("migration_iteration_run", "vm_stop"):
            break
    return False


def goes_through(stack, pattern):
    return pattern == "*" or any(fnmatch.fnmatchcase(frame.function, pattern)
                                 for frame in stack)


def is_known(stacks, known):
    return any(all(map(goes_through, either, patterns))
               for patterns in known for either in (stacks, stacks[::-1]))


@pytest.mark.parametrize("load", ["writer", "bulk"])
def test_no_new_data_race(workdir, patched_lines, load, seed, runs,
                          record_property):
    rng = random.Random(seed)
    config = VmConfig.random(rng, vcpus=2, load=load, nics=("virtio",),
                             disks=("blk", "scsi"), replicated=load == "bulk",
                             extras=("iothread", "rng", "agent"))
    env = {"TSAN_OPTIONS": f"log_path={workdir}/tsan history_size=7 "
                           "exitcode=0 detect_deadlocks=0"}
    with Testbed(workdir, config, series.run_build("--tsan"), env) as testbed:
        pair = Pair(testbed)
        # The sanitizer does not see the synchronization inside GnuTLS.
        pair.configure(tls=None, link_mbit=100 if load == "bulk" else 0)
        for _ in range(runs or 8):
            kills.run(pair, kills.random_scenario(rng), rng)

    known, counts, new = read_known(), collections.Counter(), {}
    for report in read_reports(workdir):
        stacks = stacks_of(report)
        if not any(is_patched(stack, patched_lines) for stack in stacks):
            counts["upstream"] += 1
        elif is_known(stacks, known):
            counts["known"] += 1
        else:
            new[" and ".join(sorted(map(innermost_function, stacks)))] = report
    record_property("reports", dict(counts))
    print(*new.values())
    assert not new, f"races.known does not list these races: {list(new)}"
    assert counts["known"], "the sanitizer has not even found the known races"
