# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds the files that the releases have written; see formats/README.md."""

import gzip
import json
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kmrtest import build

UNRELEASED = build.TESTS / "formats/0.4.0-pre"


class Stored:
    """`facts` has what the release itself has reported about its files."""

    def __init__(self, release):
        self.release = release
        self.directory = build.TESTS / "formats" / release
        self.facts = json.loads(self.read("facts.json"))

    def read(self, name):
        path = self.directory / name
        if path.exists():
            return path.read_bytes()
        return gzip.decompress(Path(f"{path}.gz").read_bytes())

    def install(self, name, directory):
        """Returns the path of a new copy."""
        Path(directory).mkdir(parents=True, exist_ok=True)
        path = Path(directory, name)
        path.write_bytes(self.read(name))
        return path

    def cib_element(self, identifier):
        """Returns an element of the CIB as text, or "" if there is none."""
        found = ElementTree.fromstring(self.read("cib")).find(
            f".//*[@id='{identifier}']")
        return "" if found is None else ElementTree.tostring(found, "unicode")


def edit_state_file(text, old, new):
    """Replaces a part of a state file, and renews its checksum."""
    assert old in text
    text = text.partition("sum=")[0].replace(old, new)
    total = 14695981039346656037
    for byte in text.encode():
        total = (total ^ byte) * 1099511628211 % 2**64
    return f"{text}sum={total:016x}\n"


def releases_with(pattern):
    """Runs a test for each release that has such a file."""
    names = sorted(path.parent.name
                   for path in build.TESTS.glob(f"formats/*/{pattern}"))
    assert names
    return pytest.mark.parametrize("stored", list(map(Stored, names)),
                                   ids=names)


each_release = releases_with("facts.json")
