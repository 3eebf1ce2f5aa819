# SPDX-License-Identifier: GPL-2.0-or-later
"""A VNC client (RFB 3.8) that takes one screenshot."""

import socket
import struct

TIMEOUT_S = 60
ENCODING_RAW = 0
SECURITY_NONE = 1


class Screen:
    """An open connection and its screenshot, with 4 bytes per pixel."""

    def __init__(self, path):
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(TIMEOUT_S)
        self._socket.connect(path)
        self._read(12)
        self._socket.sendall(b"RFB 003.008\n")
        self._read(self._read(1)[0])
        self._socket.sendall(bytes([SECURITY_NONE]))
        if struct.unpack(">I", self._read(4))[0] != 0:
            raise OSError("VNC: refused")
        self._socket.sendall(b"\1")  # The session is shared.
        self.width, self.height = struct.unpack(">HH", self._read(4))
        self._read(16)
        self._read(struct.unpack(">I", self._read(4))[0])
        self._socket.sendall(
            # 32 bits a pixel, 24 of them used, little endian, true color
            struct.pack(">B3xBBBBHHHBBB3x", 0, 32, 24, 0, 1, 255, 255, 255,
                        16, 8, 0) +
            struct.pack(">BxHi", 2, 1, ENCODING_RAW) +
            struct.pack(">BBHHHH", 3, 0, 0, 0, self.width, self.height))
        self.pixels = bytearray(self.width * self.height * 4)
        self._update()

    def close(self):
        self._socket.close()

    def _read(self, size):
        data = b""
        while len(data) < size:
            more = self._socket.recv(size - len(data))
            if not more:
                raise OSError("VNC: closed")
            data += more
        return data

    def _update(self):
        """Reads rectangles until they cover the screen."""
        left = self.width * self.height
        while left > 0:
            kind = self._read(1)[0]
            if kind != 0:  # A Bell message has no payload.
                continue
            for _ in range(struct.unpack(">xH", self._read(3))[0]):
                x, y, width, height, encoding = struct.unpack(
                    ">HHHHi", self._read(12))
                if encoding != ENCODING_RAW:
                    raise OSError(f"VNC: encoding {encoding}")
                data = self._read(width * height * 4)
                for row in range(height):
                    at = ((y + row) * self.width + x) * 4
                    self.pixels[at:at + width * 4] = \
                        data[row * width * 4:(row + 1) * width * 4]
                left -= width * height

    def is_closed(self):
        """Returns whether the server closes the connection."""
        try:
            while self._socket.recv(65536):
                pass
        except ConnectionResetError:
            pass
        except TimeoutError:
            return False
        return True

    def _colors(self):
        """Returns the pixels without their padding."""
        return [word & 0xffffff for word, in
                struct.iter_unpack("<I", bytes(self.pixels))]

    def lit(self):
        """Returns the number of pixels that are not black."""
        return sum(word != 0 for word in self._colors())

    def differing(self, other):
        """Returns the number of pixels that differ."""
        if (self.width, self.height) != (other.width, other.height):
            return self.width * self.height
        return sum(one != two for one, two in
                   zip(self._colors(), other._colors()))
