# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives the nodes SSH logins, and runs a command on a terminal."""

import contextlib
import os
import pty
import select
import subprocess
import termios

from kmrtest.component import unpacked_packages
from kmrtest.lab import base, pair, power
from kmrtest.wait import wait_for

KEY = "/etc/ssh/lab_key"
CLIENT = f"""IdentityFile {KEY}
IdentitiesOnly yes
GlobalKnownHostsFile /etc/ssh/lab_hosts
UserKnownHostsFile /dev/null"""
SERVER = f"""HostKey {KEY}
AuthorizedKeysFile {KEY}.pub
StrictModes no"""
START = "mkdir -p /run/sshd; /usr/sbin/sshd -f /etc/ssh/lab_server"


def allow_ssh() -> None:
    """Lets root on each node log in to the others, also after their boot."""
    tree = unpacked_packages("openssh-server", "libwrap0")
    pair.on("node1", "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", KEY)
    secret, public = (pair.on("node1", "cat", KEY + end)
                      for end in ("", ".pub"))
    for node in base.nodes():
        pair.shell(node, f"""
            cp {tree}/usr/sbin/sshd /usr/sbin
            cp $(find {tree} -name 'libwrap.so.0') /usr/lib
            cp -an {tree}/usr/lib/openssh /usr/lib
            getent passwd sshd || useradd --system sshd
            usermod --password '*' root
            umask 077
            printf %s '{secret}' >{KEY}
            printf %s '{public}' >{KEY}.pub
            printf %s 'node* {public}' >/etc/ssh/lab_hosts
            echo '{CLIENT}' >/etc/ssh/ssh_config
            echo '{SERVER}' >/etc/ssh/lab_server
            echo '{START}' >/etc/lab-boot
            chmod +x /etc/lab-boot
            {START}""")


class Terminal(contextlib.AbstractContextManager["Terminal"]):
    """A shell command in a node, whose input and output are a terminal."""

    def __init__(self, node: str, command: str) -> None:
        self._master, self._slave = pty.openpty()
        self._mode = termios.tcgetattr(self._slave)
        self._unread = ""
        self._process = subprocess.Popen(
            [*power.exec_prefix(node), "--", "sh", "-c", command],
            env=power.exec_environment(node), stdin=self._slave,
            stdout=self._slave, stderr=self._slave)

    def __exit__(self, *exception: object) -> None:
        os.close(self._master)  # A console ends with its terminal.
        os.close(self._slave)
        self._process.wait(60)

    def type(self, keys: str) -> None:
        os.write(self._master, keys.encode())

    def shows(self, text: str) -> bool:
        """Returns whether `text` has appeared since the last one found."""
        while select.select([self._master], [], [], 0)[0]:
            new = os.read(self._master, 4096).decode(errors="replace")
            print(new, end="")
            self._unread += new
        _, found, rest = " ".join(self._unread.split()).partition(text)
        if found:
            self._unread = rest
        return bool(found)

    def expect(self, text: str) -> None:
        wait_for(f"{text!r} on the terminal", lambda: self.shows(text), 120)

    def is_as_before(self) -> bool:
        return termios.tcgetattr(self._slave) == self._mode

    def wait(self) -> int:
        return self._process.wait(60)
