# SPDX-License-Identifier: GPL-2.0-or-later
"""Interrupts `kemarictl adopt` and `release` at a chosen step."""

import re
import shlex

from kmrtest.lab import pair, plain
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl

WRAPPER = """#!/bin/sh
PATH=${PATH#*:}
case $* in
*--xml-pipe*) input=$(cat); printf %s "$input" | ${0##*/} "$@" ;;
*) ${0##*/} "$@" ;;
esac
status=$?
# The domain may be gone before `virsh destroy`.
[ $status = 0 ] || [ "$4" = destroy ] || exit $status
case "${0##*/} $* $input " in $LAST_STEP) eval "$ACTION"; esac
"""


def install_wrappers():
    directory = live_path("node1", "/var/wrappers")
    directory.mkdir()
    for name in ("virsh", "cibadmin", "crm_resource"):
        (directory / name).write_text(WRAPPER)
        (directory / name).chmod(0o755)


class Domain:
    """A LedgerVM that starts in plain libvirt on node1."""

    def __init__(self, guest):
        self.guest = guest
        self.name = guest.name
        self.saved = f"/var/lib/kemari/{self.name}.save"
        guest.define()
        guest.install("node1")
        self.start()

    def boot(self):
        pair.on("node1", "virsh", "define", self.guest.xml)
        self.virsh("start")

    def start(self):
        """Marks the machine in a spare CMOS byte, which a cold boot clears."""
        self.boot()
        self.write()
        self.cmos("o /b 0x71 0x5a")

    def virsh(self, command):
        return pair.on("node1", "virsh", command, self.name)

    def cmos(self, access):
        self.guest.monitor("node1", "o /b 0x70 0x7e")
        return self.guest.monitor("node1", access)

    def write(self):
        """Asserts that the guest has its whole ledger, and appends to it."""
        def has_ledger():
            return self.guest.written("node1") == len(self.guest.ledger)

        self.guest.wait("to run", has_ledger)
        self.guest.ledger += "x"
        self.guest.monitor("node1", "sendkey x 1")
        self.guest.wait("to write", has_ledger)

    def assert_runs(self, rebooted=False):
        self.write()
        assert ("0x5a" not in self.cmos("i /b 0x71")) == rebooted
        assert not re.search(rf"{self.name}\.(save|retired|transfer|undo)",
                             pair.on("node1", "ls", "-a", "/var/lib/kemari"))

    def assert_plain(self, rebooted=False):
        self.assert_runs(rebooted)
        assert self.name in plain.domains("node1", "--persistent")
        assert self.name not in pair.on("node1", "cibadmin", "-Q", "-o",
                                        "configuration")

    def run(self, command, status=0, text="", node="node1"):
        return assert_kemarictl(node, f"{command} {self.name}", status, text)

    def disturb(self, command, step, action):
        """Runs a script when kemarictl has run a program with these words."""
        pattern = shlex.quote(step.replace(" ", "*") + " *")
        return pair.output(
            "node1", f"exec 2>&1; PATH=/var/wrappers:$PATH LAST_STEP={pattern} "
            f"ACTION={shlex.quote(action)} kemarictl {command} {self.name}; "
            "kill -l $?")

    def advice(self, pattern):
        """Returns a command line from the refusal on another node."""
        return re.search(pattern, self.run("release", 1, node="node2"))[1]

    def undo(self):
        return pair.shell("node1", self.advice("give it up, there: ([^;]*)"))

    def interrupt(self, command, step, signal="KILL"):
        printed = self.disturb(command, step, f"kill -s {signal} $PPID")
        assert printed.split()[-1] == signal, printed
