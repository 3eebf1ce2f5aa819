# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the commands for two QEMUs of docs/develop/testing.md."""

import contextlib
import os
import re
import signal
import subprocess

import pytest

from kmrtest import build
from kmrtest.component import unpacked_program
from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.wait import wait_for

PAGE = build.TOP / "docs/develop/testing.md"
HEADING = "\n## The engine without a cluster\n"
GUEST = "/boot/memtest86+x64.bin"


@pytest.fixture
def enter(workdir):
    """A function that enters commands in one shell, and returns its output."""
    socat = unpacked_program("usr/bin/socat", "socat")
    guest = unpacked_program(GUEST[1:], "memtest86+")
    environment = {
        **os.environ, "KEMARI_QEMU": build.emulator(),
        "PATH": f"{os.environ['PATH']}:{os.path.dirname(socat)}"}

    def run(commands):
        print(commands.replace(GUEST, str(guest)), "echo DONE",
              file=shell.stdin, flush=True)
        output = ""
        while (line := shell.stdout.readline()) != "DONE\n":
            assert line and '"error"' not in line, output + line
            output += line
        return output

    with subprocess.Popen(["bash", "-e"], cwd=workdir, env=environment,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          text=True) as shell:
        yield run
        shell.kill()
    for path in workdir.glob("*.pid"):
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(path.read_text()), signal.SIGKILL)


def test_two_qemus(enter, workdir):
    def seconds(side):
        """Returns the run times that the guest has shown."""
        text = (workdir / f"{side}.log").read_text(errors="replace")
        return [int(minute) * 60 + int(second) for minute, second in
                re.findall(r" 0:(\d\d):(\d\d)", text)]

    section = PAGE.read_text().split(HEADING)[1].split("\n## ")[0]
    blocks = re.findall(r"(?s)```sh\n(.*?)```", section)
    assert len(re.findall(r"(?m)^\S", "".join(blocks))) <= 10
    start, protect, fail_over, end = blocks

    (workdir / "a.log").touch()  # QEMU starts in the background.
    enter(start)
    wait_for("the guest to run", lambda: len(set(seconds("a"))) > 2, TIMEOUT_S)
    before = max(seconds("a"))
    enter(protect)
    assert not seconds("b")
    enter(fail_over)
    wait_for("the guest to continue", lambda: len(set(seconds("b"))) > 1,
             TIMEOUT_S)
    assert min(seconds("b")) >= before, "the guest has started again"
    enter(end)
    wait_for("QEMU to exit", lambda: not (workdir / "b.pid").exists(),
             TIMEOUT_S)
