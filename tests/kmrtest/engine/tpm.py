# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs swtpm, and sends it TPM 2.0 commands through the guest's device.

The constants and layouts are from the TPM 2.0 Library specification, and from
the PC Client Platform TPM Profile.
"""

import hashlib
import socket
import struct
import subprocess
import tempfile
from concurrent.futures import Future
from pathlib import Path
from threading import Thread

from kmrtest.engine import network
from kmrtest.engine.qtest import TIMEOUT_S, poll

IMAGE_BYTES = 1 << 20
TORN_IMAGE = (bytes(IMAGE_BYTES // 2) + b"QEMUTPM1").ljust(IMAGE_BYTES, b"\0")
MODELS = {"pc": "tpm-tis", "q35": "tpm-crb"}
GUEST_PORT = 2321  # See qualify/workload/workload_device.c.
BASE = 0xfed40000
WIPE_FLAG = 0xfed45000 + 0x15a  # "movv" in QEMU's docs/specs/tpm.rst
HEADER = struct.Struct(">HII")
OWNER, COUNTER, PCR, SHA256 = 0x40000001, 0x1500016, 15, 0xb
RC_NV_DEFINED = 0x14c
FIRST_OBJECT, NULL, RSA, OAEP = 0x80000000, 0x10, 0x1, 0x17
RC_FATAL = 9  # QEMU answers with this code in place of swtpm.
DIGEST = bytes(range(32))


def _command(code, handles=(), parameters=b""):
    """Builds a command. The first handle is authorized by an empty password."""
    body = struct.pack(f">{len(handles)}I", *handles)
    if handles:
        body += struct.pack(">IIHBH", 9, 0x40000009, 0, 0, 0)
    body += parameters
    return HEADER.pack(0x8002 if handles else 0x8001, HEADER.size + len(body),
                       code) + body


STARTUP = _command(0x144, parameters=bytes(2))
DEFINE_COUNTER = _command(0x12a, [OWNER], struct.pack(
    ">HHIHIHH", 0, 14, COUNTER, SHA256, 0x20012, 0, 8))
INCREMENT = _command(0x134, [OWNER, COUNTER])
READ_COUNTER = _command(0x14e, [OWNER, COUNTER], struct.pack(">HH", 8, 0))
EXTEND = _command(0x182, [PCR], struct.pack(">IH", 1, SHA256) + DIGEST)
READ_PCR = _command(0x17e, parameters=struct.pack(">IHB", 1, SHA256, 3)
                    + (1 << PCR).to_bytes(3, "little"))
CREATE_RSA_KEY = _command(0x131, [OWNER], struct.pack(
    ">H4xHHHIHHHH12x", 4, 22, RSA, SHA256, 0x20472, 0, NULL, NULL, 1024))
DECRYPT_GARBAGE = _command(0x159, [FIRST_OBJECT], struct.pack(
    ">H128sHHH", 128, DIGEST, OAEP, SHA256, 0))


def response_code(response):
    return HEADER.unpack_from(response)[2]


class Swtpm:
    """A new swtpm, as on a host where the guest has never run."""

    def __init__(self, parent):
        self.directory = Path(tempfile.mkdtemp(prefix="tpm", dir=parent))
        self._socket = self.directory / "sock"
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(str(self._socket))
            listener.listen()
            self.process = subprocess.Popen(
                ["swtpm", "socket", "--tpm2", "--terminate", "--tpmstate",
                 f"dir={self.directory}", "--ctrl",
                 f"type=unixio,fd={listener.fileno()}"],
                stdin=subprocess.DEVNULL, pass_fds=[listener.fileno()])

    def arguments(self, board):
        return ["-chardev", f"socket,id=swtpm,path={self._socket}",
                "-tpmdev", "emulator,id=tpm,chardev=swtpm",
                "-device", f"{MODELS[board]},id=tpm0,tpmdev=tpm"]

    def close(self):
        self.process.kill()
        self.process.wait()


def store_arguments(source, on_error="stop"):
    """Returns QEMU's arguments for a state image: a file or an NBD socket."""
    node = (f"nbd,cache.direct=on,server.type=unix,server.path={source}"
            if Path(source).is_socket() else f"file,filename={source}")
    return ["-blockdev", f"{node},node-name=tpm-state", "-device",
            f"tpm-store,id=store,drive=tpm-state,rerror={on_error},"
            f"werror={on_error}"]


class Tpm:
    """A subclass provides send(command) and receive()."""

    def run(self, command, accepted=(0,)):
        self.send(command)
        response = self.receive()
        assert response_code(response) in accepted, response.hex()
        return response

    def create_counter(self):
        self.run(DEFINE_COUNTER, (0, RC_NV_DEFINED))
        self.run(INCREMENT)

    def counter(self):
        return struct.unpack_from(">Q", self.run(READ_COUNTER), 16)[0]

    def pcr(self):
        return self.run(READ_PCR)[-32:]


class Crb(Tpm):
    """Drives tpm-crb through qtest."""

    def __init__(self, bus):
        self._bus = bus

    def send(self, command):
        self._bus("writel", BASE + 0x08, 1)  # LOC_CTRL: request access
        self._bus.write(BASE + 0x80, command)
        self._bus("writel", BASE + 0x4c, 1)  # CTRL_START

    def is_busy(self):
        return self._bus("readl", BASE + 0x4c)

    def receive(self):
        poll("the TPM's response", lambda: not self.is_busy())
        size = self._bus("read", BASE + 0x82, 4)
        return self._bus("read", BASE + 0x80, size).to_bytes(size, "big")


class Tis(Tpm):
    """Drives tpm-tis through qtest."""

    _STATUS, _FIFO = BASE + 0x18, BASE + 0x24

    def __init__(self, bus):
        self._bus = bus

    def send(self, command):
        self._bus("writeb", BASE, 0x02)  # ACCESS: request use
        self._bus("writeb", self._STATUS, 0x40)  # command ready
        for byte in command:
            self._bus("writeb", self._FIFO, byte)
        self._bus("writeb", self._STATUS, 0x20)  # go

    def is_busy(self):
        return not self._bus("readb", self._STATUS) & 0x10  # data available

    def receive(self):
        poll("the TPM's response", lambda: not self.is_busy())
        return _read_response(lambda size: bytes(
            self._bus("readb", self._FIFO) for _ in range(size)))


def _read_response(read):
    header = read(HEADER.size)
    assert header, "the guest's TPM driver has failed the command"
    return header + read(HEADER.unpack(header)[1] - HEADER.size)


class Ledger(Tpm):
    """Steps a counter and a PCR over TCP, and checks each step.

    A takeover that loses or repeats a command makes one of them wrong.
    """

    def __init__(self):
        self._socket = socket.create_connection((network.GUEST_IP, GUEST_PORT),
                                                TIMEOUT_S)
        self._file = self._socket.makefile("rb")
        self._is_ending = False
        self._result = Future()
        self.create_counter()
        Thread(target=self._main, daemon=True).start()

    def send(self, command):
        self._socket.sendall(command)

    def receive(self):
        return _read_response(self._file.read)

    def _step_until_the_end(self):
        counter, pcr, is_last = self.counter(), self.pcr(), False
        while not is_last:
            is_last = self._is_ending
            self.run(INCREMENT)
            self.run(EXTEND)
            counter, pcr = counter + 1, hashlib.sha256(pcr + DIGEST).digest()
            assert (self.counter(), self.pcr()) == (counter, pcr)

    def _main(self):
        with self._socket, self._file:
            try:
                self._result.set_result(self._step_until_the_end())
            except Exception as error:
                self._result.set_exception(error)

    def verify(self):
        """Takes one more step, and raises the error of any step."""
        self._is_ending = True
        self._result.result()
