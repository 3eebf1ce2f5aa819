# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests what kemarictl prints on a terminal of 80 columns, and in a pipe."""

import contextlib
import json
import os
import subprocess
import termios
from pathlib import Path

import pytest

from kmrtest.component import commands, kemarictl, program

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

STATUS = Path("/run/stub-status.json")
CLONE = ("<pacemaker-result><resources><clone multi_state='true'>"
         "<resource id='vm1' resource_agent='ocf:kemari:vm'/>"
         "</clone></resources></pacemaker-result>")
CIB = ("<cib><configuration><resources><clone id='vm1-clone'>"
       "<primitive id='vm1' class='ocf' provider='kemari' type='vm'/>"
       "<meta_attributes><nvpair name='promotable' value='true'/>"
       "</meta_attributes></clone></resources></configuration></cib>")


class Terminal:
    """Runs kemarictl on a pseudo-terminal."""

    def __init__(self, *arguments):
        self.master, slave = os.openpty()
        termios.tcsetwinsize(slave, (24, 80))
        self.process = subprocess.Popen(
            [program("kemarictl"), *arguments], stdin=slave, stdout=slave,
            stderr=slave, env={"PATH": os.environ["PATH"], "TERM": "xterm"})
        os.close(slave)
        self.text = ""

    def read_until(self, text):
        while text not in self.text:
            self.text += os.read(self.master, 4096).decode()

    def screen(self):
        """Returns the lines that are visible when the command has ended."""
        with contextlib.suppress(OSError):  # EIO is the end.
            self.read_until("\0")
        os.close(self.master)
        self.process.wait()
        return [line.rpartition("\r")[2].replace("\033[K", "")
                for line in self.text.removesuffix("\r\n").split("\r\n")]


@pytest.fixture
def pacemaker(kemarid_stub, fake_command):
    fake_command("crm_mon", f'echo "{CLONE}"')
    fake_command("cibadmin", f'echo "{CIB}"')


def set_vm1(state, **members):
    new = STATUS.with_suffix(".new")
    new.write_text(json.dumps({"quorate": True, "pairs": [{
        "name": "vm1", "state": state, "primary": {"node": "node1"},
        "standby": {"node": "node2"}, **members}]}))
    new.rename(STATUS)


def test_help_begins_with_a_dozen_commands():
    section = kemarictl("--help").split("\n\n")[2].splitlines()
    assert section[0] == "Everyday commands:" and len(section) == 1 + 12
    assert section[1].split()[0] == "status"


def test_all_help_fits_without_wrapping():
    for command in "", *commands("--help-all"):
        text = kemarictl(*command.split(), "--help-all")
        assert max(map(len, text.splitlines())) <= 80, text


def test_advice_can_be_copied_from_the_terminal(pacemaker):
    piped = kemarictl("protect", "vm0", status=1)
    assert piped.count("\n") == 1
    screen = Terminal("protect", "vm0").screen()
    assert max(map(len, screen)) <= 80
    assert screen[1].startswith("  pcs resource create vm0")
    echoed = subprocess.check_output(
        ["sh", "-c", "echo " + "\n".join(screen[1:])], text=True)
    assert echoed == piped.partition("run: ")[2]


def test_json_is_not_wrapped(pacemaker):
    reason = "a long reason " * 10
    set_vm1("syncing", reason=reason)
    screen = Terminal("status", "--output-as=json").screen()
    assert json.loads("\n".join(screen))["pairs"][0]["reason"] == reason


def test_progress_is_one_line_that_the_result_replaces(pacemaker):
    set_vm1("syncing", progress=10, left_s=600)
    terminal = Terminal("protect", "vm1")
    try:
        terminal.read_until("syncing: 10%, 10 min left")
        set_vm1("syncing", progress=90, left_s=4)
        terminal.read_until("%/")
        terminal.read_until(", 4 s left")
    finally:
        set_vm1("protected")
    assert terminal.screen() == [
        "vm1 is protected: it runs on node1, its standby is on node2"]


def test_protect_says_what_a_stopped_vm_waits_for(pacemaker):
    set_vm1("stopped", reason="started by Pacemaker", reason_code="other")
    terminal = Terminal("protect", "vm1")
    try:
        terminal.read_until("\n")
    finally:
        set_vm1("protected")
    assert "waiting for Pacemaker to boot it" in terminal.screen()[0]


def test_all_says_that_it_did_nothing(pacemaker):
    STATUS.write_text('{"quorate": true, "pairs": []}')
    assert "Nothing was done" in Terminal("verify", "--all").screen()[0]
    assert kemarictl("verify", "--all") == ""
