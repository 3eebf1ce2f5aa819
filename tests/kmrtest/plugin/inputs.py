# SPDX-License-Identifier: GPL-2.0-or-later
"""Hashes what a test depends on. A result is valid while that is unchanged.

$KEMARI_MANIFEST is the output of sha256sum for the tree. ./quickstart makes it.
"""

import functools
import hashlib
import os
import re
from pathlib import Path

from kmrtest import build

HARNESS = r"tests/(conftest\.py|pytest\.ini|sandbox|kmrtest/\w+\.py)"
BUILD_SYSTEM = r"configure\.ac|Makefile\.am"
# The tests in any other directory depend on the whole tree.
NARROW = {
    "model": "tests/model/",
    "sim": f"tests/sim/|kemarid/(?!kemarictl/|daemon/)|{BUILD_SYSTEM}",
    "engine": "qemu-patches/|qualify/workload/|kemarid/.*devices|"
              "tests/(engine|guest|lab|kmrtest)/",
}
# Outside system/, these files count only if the test's source mentions them.
IF_MENTIONED = {
    r"docs/|.*\.md$": r'"docs\b|\.md"',
    r"tests/kmrtest/hosts/": r"kmrtest\.hosts",
}
TEST_FILE = re.compile(r"tests/.*test_\w+\.py$")
# A run changes these itself.
RESULTS = re.compile(r"docs/performance\.md")


def is_input(path, test_file, source=""):
    area = test_file.partition("/")[0]
    if RESULTS.match(path):
        return False
    if area == "system" or path == f"tests/{test_file}":
        return True
    for files, mention in IF_MENTIONED.items():
        if re.match(files, path):
            return bool(re.search(mention, source))
    return not TEST_FILE.match(path) and bool(
        re.match(f"{HARNESS}|{NARROW.get(area, '')}", path))


@functools.cache
def _file_key(test_file):
    manifest = os.environ.get("KEMARI_MANIFEST")
    if not manifest:
        return "unknown"
    path = build.TESTS / test_file
    source = path.read_text() if path.is_file() else ""
    lines = [line for line in Path(manifest).read_text().splitlines()
             if is_input(line.split(maxsplit=1)[1], test_file, source)]
    if is_input("qemu-patches/series", test_file):
        # This cache key also covers Debian's version of QEMU.
        lines.append(build.emulator().parent.parent.name)
    return hashlib.sha256("\n".join(lines).encode()).hexdigest()[:8]


def key(nodeid):
    """Returns eight hex digits, or "unknown" outside ./quickstart."""
    return _file_key(nodeid.partition("::")[0])
