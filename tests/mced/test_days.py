# SPDX-License-Identifier: GPL-2.0-or-later
"""Replays whole days of hardware events in virtual time.

The first lines of a day describe it. To update its verdicts:

    kemari-mced -c /dev/null --replay NAME.day --until 100000 >NAME.expected
"""

import re
from pathlib import Path

import pytest

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

DAYS = sorted(Path(__file__).parent.glob("days/*.day"))
WHOLE_DAY = "--until", "100000"
# No ring buffer has these records.
TEXT_ONLY = r"(?m)^[0-9:. x/]*(link|trace):|others=|removable="


def most_in_an_hour(verdicts, action):
    times = [float(line.split()[0]) for line in verdicts.splitlines()
             if line.split()[1] == action]
    return max((sum(end - 3600 < time <= end for time in times)
                for end in times), default=0)


@pytest.mark.parametrize("day", DAYS, ids=lambda day: day.stem)
def test_verdicts(day, replay, make_pages):
    verdicts, summary = replay(day, *WHOLE_DAY)
    assert verdicts == day.with_suffix(".expected").read_text()

    # These rules also hold after a careless update of the expected verdicts.
    assert summary["broken"] == 0
    if day.stem.startswith("nothing"):
        for line in verdicts.splitlines():
            assert re.search(r" note \S* green ", line)
    else:
        assert summary["unknown"] == 0
        moves = re.findall(" (move-pair|move-node|takeover) ", verdicts)
        assert bool(moves) != day.stem.startswith("ordinary")
    assert most_in_an_hour(verdicts, "move-pair") <= 2
    assert most_in_an_hour(verdicts, "move-node") <= 2

    if not re.search(TEXT_ONLY, day.read_text()):
        for kernel in "6.1", "6.12":
            pages = make_pages(day.read_text(), kernel)
            assert replay(pages, *WHOLE_DAY)[0] == verdicts, f"Linux {kernel}"
