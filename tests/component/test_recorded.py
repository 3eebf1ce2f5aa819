# SPDX-License-Identifier: GPL-2.0-or-later
"""Compares what each command prints and changes with its recording.

recorded/README.md has the format, and says how to record again.
"""

import difflib
import os
import re
import subprocess
from itertools import takewhile
from pathlib import Path
from urllib.parse import unquote
from xml.etree import ElementTree

import pytest

from kmrtest import build, crash
from kmrtest.component import TIMEOUT, commands, kemarictl
from kmrtest.mock import cluster as mock
from kmrtest.mock.kemarid import CIB, LOG, TOP

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

RECORDED = Path(__file__).with_name("recorded")
GROUPS = sorted(path.name for path in RECORDED.iterdir() if path.is_dir())
# These differ between two runs, or between two machines.
VARYING = [(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d)?(\.\d+)?Z?", "TIME"),
           (r"\d{8}T\d{6}(\.\d+)?Z", "TIME"),
           (r"\b1\d{9}(\d{6})?\b", "TIME"),
           (r"(?!0{8})[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "UUID"),
           (r"52:54:00(?!:00:00)(:[0-9a-f]{2}){3}", "MAC"),
           (r"\d+ min ago +[\d.]+ MiB", "AGE SIZE"),
           (r"\b(process|pid) \d+", r"\1 PID")]
PROGRESS = r"\d+% of "  # How often this appears depends on the load.
# The doctor confirms that an unfinished operation has not just ended.
LOADS_AGAIN = r"\$ kemarictl doctor "


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        yield cluster


def outline(element, depth=0):
    """Yields a line for each element, also for those of a stored domain."""
    values = {name: unquote(value) for name, value in element.items()}
    domain = values.pop("value") if values.get("name") == "domain" else None
    words = [element.tag, *(f"{name}={value!r}" for name, value
                            in sorted(values.items())), element.text or ""]
    yield " " * depth + " ".join(words).strip()
    for child in [ElementTree.fromstring(domain)] if domain else element:
        yield from outline(child, depth + 1)


def state():
    """Returns the CIB's configuration and the images, as lines."""
    images = sorted(TOP.glob("node?/images/*"))
    return [*outline(ElementTree.parse(CIB).find("configuration")),
            *(f"image {path.relative_to(TOP)}, {path.stat().st_size} bytes"
              for path in images)]


def count_loads():
    """Counts the last command's runs of cibadmin --query before any change.

    The nodes' tasks do not count. The entry in the history that precedes a
    command's steps is a change.
    """
    return len(list(takewhile("query".__eq__, LOG.read_text().splitlines())))


def record(command):
    """Runs a line of shell, and returns the lines that say what it did."""
    before = state()
    LOG.write_text("")
    done = subprocess.run(["sh", "-c", command], cwd=TOP / "work", input="",
                          capture_output=True, text=True, timeout=TIMEOUT,
                          env=os.environ | {"MOCK_LOG": str(LOG)})
    crash.check(done)
    requests = {line for line in LOG.read_text().splitlines()
                if not re.match("query|change|kemarid: record", line)}
    changes = list(difflib.unified_diff(before, state(), n=0))[2:]
    text = "\n".join([*(f"  {line}" for line in done.stdout.splitlines()),
                      *(f"! {line}" for line in done.stderr.splitlines()),
                      *(f"> {line}" for line in sorted(requests)),
                      *(line for line in changes if line[0] != "@"),
                      f"exit {done.returncode}"])
    for pattern, name in VARYING:
        text = re.sub(pattern, name, text)
    return [line.rstrip() for line in text.splitlines()
            if not re.search(PROGRESS, line)]


def replay(cluster, recording, loads):
    """Yields each instruction of a recording, with the lines of its result.

    `loads` gets the count_loads() of each command.
    """
    for line in recording.splitlines():
        if line.startswith("given "):
            cluster.reset(*line.split()[1:])
            yield line, []
        elif line.startswith("$ "):
            yield line, record(line[2:])
            loads[line] = max(count_loads(), loads.get(line, 0))
        elif line.startswith("#"):
            yield line, []


@pytest.mark.parametrize("group", GROUPS)
def test_commands_do_what_is_recorded(cluster, group):
    differences, loads = [], {}
    for path in sorted((RECORDED / group).glob("*.txt")):
        expected = path.read_text()
        actual = "".join(
            "\n".join([line, *result, ""]) + "\n" * bool(result)
            for line, result in replay(cluster, expected, loads))[:-1]
        name = path.relative_to(build.TOP)
        if os.environ.get("KEMARI_RECORD"):
            Path(build.REPOSITORY, name).write_text(actual)
        else:
            differences += difflib.unified_diff(
                expected.splitlines(), actual.splitlines(), str(name), "now",
                lineterm="")
    differences += [f"{count} loads of the CIB before the first change: {line}"
                    for line, count in loads.items()
                    if count > (2 if re.match(LOADS_AGAIN, line) else 1)]
    if differences:
        pytest.fail("\n".join(differences), pytrace=False)


def test_each_operation_has_a_recorded_dry_run():
    lines = "".join(path.read_text() for path in RECORDED.glob("*/*.txt"))
    for name in commands("--help"):
        if "--dry-run" in kemarictl(*name.split(), "--help"):
            assert re.search(rf"(?m)^\$ kemarictl {name} .*--dry-run", lines)
