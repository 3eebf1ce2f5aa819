# SPDX-License-Identifier: GPL-2.0-or-later
"""Exercises the optional devices of a guest, which VmConfig.extras names."""

import contextlib
import itertools
import re
import socket
import struct
import threading
import time

from kmrtest.engine import tpm
from kmrtest.engine.vmconfig import FLASH_ADDRESS, FLASH_SIZE
from kmrtest.wait import wait_for

TIMEOUT_S = 60
MAX_BALLOON_MIB = 40
FLASH_SECTOR = 4096  # The guest uses one: see workload_device.c.


def _connect(path, timeout):
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(timeout)
    connection.connect(str(path))
    return connection


class AgentClient:
    """Sends increasing numbers to the guest agent on virtio-serial."""

    def __init__(self, path):
        self._acknowledged = 0
        self._socket = _connect(path, TIMEOUT_S)
        self._thread = threading.Thread(target=self._send_numbers, daemon=True)
        self._thread.start()

    def _send_numbers(self):
        with contextlib.suppress(OSError), self._socket.makefile("rb") as lines:
            for number in itertools.count(1):
                self._socket.sendall(b"set %d\n" % number)
                # This skips any line that a takeover has repeated.
                if b"done %d\n" % number not in lines:
                    return
                self._acknowledged = number
                time.sleep(0.003)

    @staticmethod
    def _query(path):
        with _connect(path, 1) as connection, \
                connection.makefile("rb") as lines, \
                contextlib.suppress(TimeoutError):
            connection.sendall(b"\nget\n")
            for line in lines:
                if match := re.match(rb"have (\d+)\s", line):
                    return match
        return None

    def verify(self, path):
        """Asserts that the agent at `path` has the last acknowledged number."""
        with contextlib.suppress(OSError):  # QEMU may be gone already.
            self._socket.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._socket.close()
        reply = wait_for("a reply of the guest agent",
                         lambda: self._query(path), TIMEOUT_S)
        assert int(reply[1]) >= self._acknowledged, (
            "the guest agent has lost a number that it acknowledged")


def _flash_counter(content):
    """Returns the number that the guest wrote last, or None after an erase."""
    # Erased and partly written numbers are very large.
    numbers = struct.unpack_from(f"<{FLASH_SECTOR // 8}Q", content)
    return max((number for number in numbers if number < 1 << 32), default=None)


class Extras:
    """Keeps the devices busy during a fault, and checks them afterwards."""

    def __init__(self, pair, rng):
        self._pair = pair
        self._rng = rng
        self._names = pair.config.extras
        if "agent" in self._names:
            self._agent = AgentClient(self._agent_socket())
        if "tpm" in self._names:
            self._tpm = tpm.Ledger()

    def _agent_socket(self):
        return self._pair.testbed.agent_socket(self._pair.primary.name)

    def resize_balloon(self):
        """Returns the guest's new memory size, or None without a balloon."""
        if "balloon" not in self._names:
            return None
        size = (self._pair.config.memory_mib
                - self._rng.randint(0, MAX_BALLOON_MIB)) << 20
        self._pair.primary.command("balloon", value=size)
        return size

    def _read_flash_image(self):
        pair = self._pair
        return pair.testbed.flash_image(pair.primary.side).read_bytes()

    def check_before_takeover(self):
        if "flash" not in self._names:
            return
        standby = self._pair.standby
        standby.wait_state("primary-lost")
        stored = _flash_counter(self._read_flash_image())
        committed = _flash_counter(standby.memory(FLASH_SIZE, FLASH_ADDRESS))
        if None not in (stored, committed):
            assert stored <= committed, "a write to flash was released early"

    def _flash_is_stored(self):
        primary = self._pair.primary
        primary.command("stop")
        is_stored = (primary.memory(FLASH_SIZE, FLASH_ADDRESS)
                     == self._read_flash_image())
        primary.command("cont")
        return is_stored

    def verify(self):
        """Asserts that each device works on the current primary."""
        primary = self._pair.primary
        if "agent" in self._names:
            self._agent.verify(self._agent_socket())
        if "tpm" in self._names:
            self._tpm.verify()
        console = primary.console_text()
        for name in {"rng", "flash", "cd", "trim"}.intersection(self._names):
            line = f"alive: {name}"
            primary.wait_console(line, TIMEOUT_S, console.count(line) + 1)
        if "flash" in self._names:
            # During a command, the flash reads as its status register.
            wait_for("the flash to match its image", self._flash_is_stored,
                     TIMEOUT_S)
        if size := self.resize_balloon():
            wait_for("the balloon to reach its size",
                     lambda: primary.command("query-balloon")["actual"] == size,
                     TIMEOUT_S, 0.02)
