# SPDX-License-Identifier: GPL-2.0-or-later
"""Drives the guest's workload: the ledger's client, and the metered load."""

import contextlib
import json
import os
import socket
import subprocess
import tempfile
import time

from . import Failure, cluster
from .network import PORT

PAGES_PER_MIB = 256
CONNECTIONS = 4
REPLY_TIMEOUT_S = 60
# These are the client's error counters; see qualify/README.md.
ERRORS = {"lost": "lost writes", "duplicated": "duplicated writes",
          "early": "early writes", "unverified": "unverified writes",
          "clock_backwards": "backward steps of a clock",
          "guest_errors": "I/O or memory errors",
          "protocol_errors": "protocol errors", "reboots": "reboots",
          "resets": "broken connections", "unanswered": "unanswered requests"}
EFFECTS_OF_REBOOT = {"reboots", "resets", "unanswered"}


def connect(vm):
    """Returns a socket for exchange()."""
    sock = vm.network.call(socket.socket, type=socket.SOCK_DGRAM)
    sock.settimeout(2)
    sock.connect((vm.network.guest, PORT))
    return sock


def exchange(sock, datagram=b"ping"):
    """Sends one datagram to workload_meter.c. Returns the reply, or None."""
    with contextlib.suppress(OSError):
        sock.send(datagram)
        return sock.recv(64)
    return None


def meter(vm, dirty_mib_s=0, threads=0, hot=False):
    """Sets the guest's load. Returns its rewritten pages and computed loops."""
    load = b"%d %d %d" % (dirty_mib_s * PAGES_PER_MIB, threads, hot)
    with connect(vm) as sock:
        for _ in cluster.poll(REPLY_TIMEOUT_S):
            if reply := exchange(sock, load):
                return [int(word) for word in reply.split()[:2]]
            vm.status()
    raise Failure(f"the guest has not answered for {REPLY_TIMEOUT_S} s")


class Client(contextlib.AbstractContextManager):
    """Sends writes until finish(), which looks each acknowledged one up."""

    def __init__(self, vm, interval_ms=20, reboot=False,
                 connections=CONNECTIONS):
        self._vm = vm
        self._connections = connections
        self._reboot = reboot
        self._log = tempfile.TemporaryFile("r")
        self._unparsed = ""
        self._replies = []
        timeout_ms = cluster.TIMEOUT_S * 1000
        self._process = vm.network.call(
            subprocess.Popen,
            [*cluster.DIE_WITH_PARENT, f"{vm.options.programs}/workload-client",
             f"--host={vm.network.guest}", f"--port={PORT}", "--default-tcp",
             f"--connections={connections}", f"--interval-ms={interval_ms}",
             "--payload=512", f"--connect-ms={2 * timeout_ms}", "--quiet",
             f"--drain-ms={REPLY_TIMEOUT_S * 1000}",
             f"--log=/proc/{os.getpid()}/fd/{self._log.fileno()}",
             *(["--keepalive"] if reboot else [])],
            stdout=subprocess.PIPE, start_new_session=True)

    def __exit__(self, *_):
        with self._log, self._process:
            self._process.kill()

    def replies(self):
        """Returns the time, connection and guest's uptime of each reply."""
        *lines, self._unparsed = (self._unparsed + self._log.read()).split("\n")
        for line in lines:
            at_us, _, connection, uptime_us = map(int, line.split())
            self._replies.append((at_us / 1e6, connection, uptime_us / 1e6))
        return self._replies

    def wait_for_replies(self, booted_after=float("-inf")):
        """Waits for a new reply on each connection."""
        def has_replies(_):
            if self._process.poll() is not None:
                self.judge(self.finish())
                raise Failure("the client has ended early")
            return self._connections == len({
                connection for at, connection, uptime in self.replies()
                if at > since and at - uptime > booted_after})

        since = time.monotonic()
        self._vm.wait(f"the guest's replies on {self._vm.network.bridge}",
                      has_replies)

    def finish(self):
        """Returns the client's report."""
        self._process.terminate()
        self._vm.wait("the check of the ledger",
                      lambda _: self._process.poll() is not None)
        if output := self._process.stdout.read():
            return json.loads(output)
        raise Failure(f"the client exited with {self._process.returncode}")

    def judge(self, counts):
        """Raises Failure if the report `counts` shows an error."""
        allowed = EFFECTS_OF_REBOOT if self._reboot else ()
        if errors := [f"{counts[key]} {text}" for key, text in ERRORS.items()
                      if counts[key] and key not in allowed]:
            raise Failure("the ledger shows " + ", ".join(errors))
        if self._reboot and counts["reboots"] != 1:
            raise Failure(f"the guest rebooted {counts['reboots']} times")
