# SPDX-License-Identifier: GPL-2.0-or-later
"""The back ends of tests/lab/bochs/virtio.cc: a disk, and 9P file systems.

A back end first sends its device type, features and configuration space. A
request has its size, the room for its reply, and its data. A reply has its
size and its data.
"""

import contextlib
import dataclasses
import errno
import os
import socket
import stat
import struct
import threading

SECTOR = 512


def serve(device):
    """Returns a socket for Bochs. A thread answers until it is closed."""
    ours, theirs = socket.socketpair()

    def answer():
        with (ours, ours.makefile("rb") as stream, contextlib.closing(device),
              contextlib.suppress(ConnectionError)):
            ours.sendall(struct.pack("<HI44s", device.TYPE, device.FEATURES,
                                     device.config))
            while head := stream.read(8):
                size, room = struct.unpack("<II", head)
                if len(request := stream.read(size)) == size:
                    ours.sendall(_counted(device.handle(request, room)))

    threading.Thread(target=answer, daemon=True).start()
    return theirs


def _counted(data):
    return struct.pack("<I", len(data)) + data


def _string(text):
    data = os.fsencode(text)
    return struct.pack("<H", len(data)) + data


def _unpack(layout, data):
    """Yields the fields of a 9P message. In `layout`, "s" is a string, and "*"
    is the rest. The other letters are those of `struct`.
    """
    for letter in layout:
        if letter == "*":
            yield data
        elif letter == "s":
            end = 2 + int.from_bytes(data[:2], "little")
            yield os.fsdecode(data[2:end])
            data = data[end:]
        else:
            yield from struct.unpack_from("<" + letter, data)
            data = data[struct.calcsize(letter):]


class Disk:
    TYPE, FEATURES = 2, 0
    READ, WRITE = 0, 1
    OK, UNSUPPORTED = b"\0", b"\2"

    def __init__(self, path):
        self._fd = os.open(path, os.O_RDWR)
        self.config = struct.pack("<Q", os.path.getsize(path) // SECTOR)

    def close(self):
        os.close(self._fd)

    def handle(self, request, room):
        kind, _, sector = struct.unpack_from("<IIQ", request)
        if kind == self.READ:
            return os.pread(self._fd, room - 1, sector * SECTOR) + self.OK
        if kind == self.WRITE:
            os.pwrite(self._fd, request[16:], sector * SECTOR)
            return self.OK
        return bytes(room - 1) + self.UNSUPPORTED


@dataclasses.dataclass
class _Fid:
    path: str
    fd: int = -1
    entries: tuple = ()


class FileSystem:
    """Exports the directory `top` by 9P2000.L, to a client that it trusts."""

    TYPE, FEATURES = 9, 1  # It has a mount tag.
    RLERROR = 7
    # These map a message's type to its method and its layout.
    READING = {8: ("statfs", "I"), 12: ("lopen", "II"), 22: ("readlink", "I"),
               24: ("getattr", "I"), 40: ("readdir", "IQI"),
               100: ("version", "I"), 104: ("attach", "I"),
               110: ("walk", "IIH*"), 116: ("read", "IQI"), 120: ("clunk", "I")}
    WRITING = {14: ("lcreate", "IsII"), 26: ("setattr", "IIIIIQ"),
               50: ("fsync", "I"), 52: ("lock", ""), 72: ("mkdir", "IsI"),
               74: ("renameat", "IsIs"), 76: ("unlinkat", "IsI"),
               118: ("write", "IQI*")}

    def __init__(self, tag, top, writable=False):
        self.config = _string(tag)
        self._top = str(top)
        self._messages = self.READING | (self.WRITING if writable else {})
        self._open_flags = (os.O_ACCMODE | os.O_TRUNC | os.O_APPEND
                            if writable else 0)
        self._fids = {}
        self._inodes = {}

    def close(self):
        for fid in list(self._fids):
            self._clunk(fid)

    def handle(self, request, _room):
        _, kind, tag = struct.unpack_from("<IBH", request)
        try:
            if kind not in self._messages:
                raise OSError(errno.EOPNOTSUPP, "unknown message")
            name, layout = self._messages[kind]
            method = getattr(self, "_" + name)
            kind, body = kind + 1, method(*_unpack(layout, request[7:])) or b""
        except OSError as error:
            kind, body = self.RLERROR, struct.pack("<I", error.errno)
        return struct.pack("<IBH", 7 + len(body), kind, tag) + body

    def _path(self, fid, *names):
        return os.path.join(self._fids[fid].path, *names)

    def _qid(self, info):
        # The export can span file systems, whose inode numbers collide.
        number = self._inodes.setdefault((info.st_dev, info.st_ino),
                                         len(self._inodes) + 1)
        kinds = {stat.S_IFDIR: 0x80, stat.S_IFLNK: 2}
        return struct.pack("<BIQ", kinds.get(stat.S_IFMT(info.st_mode), 0), 0,
                           number)

    def _version(self, size):
        return struct.pack("<I", size) + _string("9P2000.L")

    def _attach(self, fid):
        self._fids[fid] = _Fid(self._top)
        return self._qid(os.stat(self._top))

    def _walk(self, fid, new, count, names):
        path, reply = self._path(fid), struct.pack("<H", count)
        for name in _unpack("s" * count, names):
            path = os.path.join(path, name)
            reply += self._qid(os.lstat(path))
        self._fids[new] = _Fid(path)
        return reply

    def _clunk(self, fid):
        if (fd := self._fids.pop(fid).fd) >= 0:
            os.close(fd)

    def _statfs(self, fid):
        info = os.statvfs(self._path(fid))
        return struct.pack("<2I6QI", 0, info.f_bsize, info.f_blocks,
                           info.f_bfree, info.f_bavail, info.f_files,
                           info.f_ffree, 0, info.f_namemax)

    def _getattr(self, fid):
        info = os.lstat(self._path(fid))
        basic_fields = 0x7ff
        return struct.pack(
            "<Q13s3I5Q6q32x", basic_fields, self._qid(info), info.st_mode,
            info.st_uid, info.st_gid, info.st_nlink, info.st_rdev, info.st_size,
            info.st_blksize, info.st_blocks, *divmod(info.st_atime_ns, 10**9),
            *divmod(info.st_mtime_ns, 10**9), *divmod(info.st_ctime_ns, 10**9))

    def _readlink(self, fid):
        return _string(os.readlink(self._path(fid)))

    def _lopen(self, fid, flags):
        fd = os.open(self._path(fid), flags & self._open_flags)
        self._fids[fid].fd = fd
        return self._qid(os.fstat(fd)) + bytes(4)

    def _read(self, fid, offset, size):
        return _counted(os.pread(self._fids[fid].fd, size, offset))

    def _entries(self, fid):
        for name in ".", "..", *os.listdir(self._path(fid)):
            with contextlib.suppress(FileNotFoundError):
                yield name, os.lstat(self._path(fid, name))

    def _readdir(self, fid, offset, size):
        if offset == 0:
            self._fids[fid].entries = tuple(self._entries(fid))
        reply = b""
        for name, info in self._fids[fid].entries[offset:]:
            offset += 1
            entry = struct.pack("<13sQB", self._qid(info), offset,
                                info.st_mode >> 12) + _string(name)
            if len(reply) + len(entry) > size:
                break
            reply += entry
        return _counted(reply)

    def _lcreate(self, fid, name, flags, mode):
        os.close(os.open(self._path(fid, name), os.O_CREAT, mode))
        self._fids[fid] = _Fid(self._path(fid, name))
        return self._lopen(fid, flags)

    def _write(self, fid, offset, size, data):
        return struct.pack("<I",
                           os.pwrite(self._fids[fid].fd, data[:size], offset))

    def _setattr(self, fid, valid, mode, _uid, _gid, size):
        """Logs need neither owners nor times."""
        has_mode, has_size = 1, 8
        if valid & has_mode:
            os.chmod(self._path(fid), mode)
        if valid & has_size:
            os.truncate(self._path(fid), size)

    def _fsync(self, fid):
        os.fsync(self._fids[fid].fd)

    def _lock(self):
        """There is one client, whose kernel has already granted the lock."""
        return b"\0"

    def _renameat(self, fid, name, new_fid, new_name):
        old, new = self._path(fid, name), self._path(new_fid, new_name)
        os.rename(old, new)
        for each in self._fids.values():
            if f"{each.path}/".startswith(f"{old}/"):
                each.path = new + each.path.removeprefix(old)

    def _mkdir(self, fid, name, mode):
        os.mkdir(self._path(fid, name), mode)
        return self._qid(os.stat(self._path(fid, name)))

    def _unlinkat(self, fid, name, is_directory):
        (os.rmdir if is_directory else os.unlink)(self._path(fid, name))
