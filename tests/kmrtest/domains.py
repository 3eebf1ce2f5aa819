# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs `kemarictl check` on the sample domains, and follows its advice."""

import json
import re
import subprocess

import pytest

from kmrtest import build, schema
from kmrtest.component import program, run

SAMPLES = build.TESTS / "check/files"
# Findings about these depend on the machine, not on the domain.
MACHINE = "host", "emulator", "libvirt", "kemari.conf"

each_sample = pytest.mark.parametrize(
    "sample", sorted(path.stem for path in SAMPLES.glob("*.xml")))


class Domain:
    """A copy of a sample that needs no KVM. `run` executes kemarictl."""

    def __init__(self, sample, directory, emulator=None, run=run):
        self.path = directory / f"{sample}.xml"
        self.run = run
        text = (SAMPLES / self.path.name).read_text()
        text = re.sub("<domain type=.kvm.", "<domain type='qemu'", text)
        text = re.sub("<emulator>.*</emulator>", "", text)
        if emulator:
            text = text.replace(
                "<devices>", f"<devices><emulator>{emulator}</emulator>", 1)
        self.path.write_text(text)

    def check(self):
        return schema.parse("check", self.run(
            program("kemarictl"), "--output-as=json", "check", self.path,
            status=None, stderr=None))

    def errors(self, ignore=()):
        """Returns the errors in the format of tests/check/expected."""
        return {"{}:{line}: {element}: {text}".format(self.path.name, **each)
                for each in self.check()["findings"]
                if each["severity"] == "error"
                and each["element"] not in MACHINE
                and each["text"] not in ignore}

    def expected_errors(self):
        lines = SAMPLES.with_name("expected").read_text().splitlines()
        return {line for line in lines if line.startswith(f"{self.path.name}:")}

    def follow_advice(self):
        """Edits the XML, and returns the errors that only a person can fix."""
        self._follow({})  # This puts each element on a line of its own.
        return self._follow(self.check())

    def _follow(self, findings):
        done = subprocess.run(
            [program("tests/check/apply_edits"), self.path], text=True,
            input=json.dumps(findings), capture_output=True)
        assert done.returncode == 0, done.stderr
        self.path.write_text(done.stdout)
        return done.stderr.splitlines()
