# SPDX-License-Identifier: GPL-2.0-or-later
"""Line coverage of the product's C. See tests/coverage/README.md."""

import json
import os
import subprocess
from collections import defaultdict
from pathlib import Path

PRODUCT = ("fence", "kemarid", "mce-monitor")
EXPORT = "KEMARI_COVERAGE_EXPORT"


def _export_counters(build_dir):
    """Make each instrumented program write its .gcda files."""
    for path in list(build_dir.rglob("*")):
        if not path.is_file() or not os.access(path, os.X_OK):
            continue
        content = path.read_bytes()
        if content.startswith(b"\x7fELF") and EXPORT.encode() in content:
            command = ["nbdkit", path] if path.suffix == ".so" else [path]
            subprocess.run(command, env={**os.environ, EXPORT: "1"},
                           check=True, capture_output=True)


def _source_dir(build_dir):
    with open(build_dir / "Makefile", encoding="utf-8") as makefile:
        line = next(line for line in makefile if line.startswith("srcdir = "))
    return (build_dir / line.partition("=")[2].strip()).resolve()


def measure(build_dir):
    """Return {directory: (covered lines, total lines)}.

    The result is empty for a build without --enable-coverage.
    """
    build_dir = Path(build_dir).resolve()
    notes = [path for name in PRODUCT
             for path in (build_dir / name).rglob("*.gcno")]
    if not notes:
        return {}
    _export_counters(build_dir)
    source_dir = _source_dir(build_dir)
    # gcov fails for the counts of an outdated object, but reports its lines.
    output = subprocess.run(["gcov", "--json-format", "--stdout", *notes],
                            cwd=build_dir, capture_output=True).stdout
    # A source file can be part of several objects.
    covered = defaultdict(lambda: defaultdict(bool))
    for report in output.splitlines():
        for file in json.loads(report)["files"]:
            path = Path(os.path.relpath(build_dir / file["file"], source_dir))
            if path.parts[0] not in PRODUCT:
                continue
            lines = covered[str(path.parent)]
            for line in file["lines"]:
                lines[path.name, line["line_number"]] |= line["count"] > 0
    return {directory: (sum(lines.values()), len(lines))
            for directory, lines in sorted(covered.items())}
