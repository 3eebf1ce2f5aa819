# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes recordings of hardware events, and replays them to kemari-mced."""

import json
import subprocess
from pathlib import Path

import pytest

from kmrtest.component import program, run

FORMATS = {"6.1": "recorded/6.1", "6.12": "formats/6.12"}


@pytest.fixture
def make_pages(workdir):
    """Turns records in text form into a kernel's ring buffer pages."""
    def make(records, kernel="6.1", cpus=1):
        formats = Path(__file__).parent / FORMATS[kernel]
        pages = workdir / f"pages-{kernel}"
        pages.mkdir()
        for name in "events", "header_page":
            (pages / name).symlink_to(formats / name)
        (workdir / "records").write_text(records)
        run(program("tests/mced/mkpages"), "--cpus", cpus, formats,
            workdir / "records", pages)
        return pages

    return make


@pytest.fixture
def replay():
    """Returns kemari-mced's output and its summary for a recording."""
    def play(recording, *options):
        # A direct child would report the peak RSS of pytest as its own.
        done = subprocess.run(
            ["timeout", "300", program("kemari-mced"), "-c", "/dev/null",
             "--replay", recording, *options], capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout, json.loads(done.stderr)

    return play
