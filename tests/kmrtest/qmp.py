# SPDX-License-Identifier: GPL-2.0-or-later
"""A synchronous client for the QEMU Machine Protocol (QMP)."""

import json
import socket
import time


class QemuError(Exception):
    """QEMU or one of its tools has refused a command, exited or hung."""


class Monitor:
    """A QMP session on the UNIX socket `path`.

    `name` begins each error message. `log` is an open file that gets the
    transcript. Raises OSError if nothing listens on the socket.
    """

    def __init__(self, name, path, timeout=20, log=None):
        self.name = name
        self._log = log
        self._buffer = b""
        self._socket = socket.socket(socket.AF_UNIX)
        try:
            self._socket.settimeout(timeout)
            self._socket.connect(str(path))
            self.read_until("the QMP greeting", lambda m: "QMP" in m, timeout)
            self.command("qmp_capabilities", timeout=timeout)
        except BaseException:
            self._socket.close()
            raise

    def close(self):
        self._socket.close()

    def on_event(self, name, data):
        """Gets each event when it is read. Subclasses override it."""

    def command(self, name, /, timeout=20, **arguments):
        """Runs a command and returns its result, or raises QemuError.

        Underscores in the names of `arguments` become hyphens.
        """
        __tracebackhide__ = True
        self.send(name, **arguments)
        return self.receive(name, timeout)

    def send(self, name, /, **arguments):
        """Sends a command. The caller gets the result with receive()."""
        self._write(name, {key.replace("_", "-"): value
                           for key, value in arguments.items()})

    def receive(self, name, timeout=20):
        """Returns the result of the command `name`, which was sent before."""
        __tracebackhide__ = True
        reply = self.read_until(f"the reply to {name}",
                                lambda m: "event" not in m, timeout)
        if "error" in reply:
            raise QemuError(f"{self.name}: {name}: {reply['error']['desc']}")
        return reply["return"]

    def hmp(self, line, timeout=20):
        """Runs a command of the human monitor, and returns its output."""
        return self.command("human-monitor-command", timeout, command_line=line)

    def pass_fd(self, name, file):
        """Makes a file or socket available to QEMU as fd:`name`."""
        self._write("getfd", {"fdname": name}, [file.fileno()])
        self.receive("getfd")

    def wait_event(self, name, timeout=20):
        """Returns the next event `name`. Events already read do not count."""
        return self.read_until(f"the event {name}",
                               lambda m: m.get("event") == name, timeout)

    def read_until(self, what, is_wanted, timeout):
        """Returns the next message for which `is_wanted` is true."""
        __tracebackhide__ = True
        deadline = time.monotonic() + timeout
        while True:
            try:
                message = self._read(deadline)
            except TimeoutError:
                raise QemuError(f"{self.name}: timed out after {timeout:g} s "
                                f"waiting for {what}") from None
            except (EOFError, ConnectionResetError):
                raise QemuError(f"{self.name}: monitor closed while waiting "
                                f"for {what}") from None
            if "event" in message:
                self.on_event(message["event"], message.get("data"))
            if is_wanted(message):
                return message

    def _read(self, deadline):
        while b"\n" not in self._buffer:
            if (remaining := deadline - time.monotonic()) <= 0:
                raise TimeoutError
            self._socket.settimeout(remaining)
            if not (data := self._socket.recv(65536)):
                raise EOFError
            self._buffer += data
        line, self._buffer = self._buffer.split(b"\n", 1)
        self._record("<", line.decode().strip())
        return json.loads(line)

    def _write(self, name, arguments, fds=()):
        text = json.dumps({"execute": name, "arguments": arguments},
                          default=str)
        self._record(">", text)
        try:
            self._socket.settimeout(None)
            if fds:
                socket.send_fds(self._socket, [text.encode() + b"\n"], fds)
            else:
                self._socket.sendall(text.encode() + b"\n")
        except OSError as error:
            raise QemuError(f"{self.name}: {name}: {error}") from error

    def _record(self, direction, text):
        if self._log:
            print(f"{time.monotonic():.6f} {direction} {text}", file=self._log,
                  flush=True)
