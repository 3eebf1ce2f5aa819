# SPDX-License-Identifier: GPL-2.0-or-later
"""Serves a raw image through nbdkit, so that its I/O can fail or hang."""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

from kmrtest.engine.qtest import poll

# Actions for the rules of a ScriptedDisk
FAIL = "{ echo EIO >&2; exit 1; }"
HANG = ("{ echo $$ >>$f.hangs; while [ -s $f.rule ] && grep -qx $$ $f.hangs; "
        "do sleep 0.05; done; }")


class _Server(contextlib.AbstractContextManager):
    def __init__(self, path, *plugin):
        self.blockdev = f"nbd,server.type=unix,server.path={path}.socket"
        with open(f"{path}.nbdkit", "w") as log:
            self._process = subprocess.Popen(
                ["nbdkit", "-f", "--exit-with-parent", "-U", f"{path}.socket",
                 "-P", f"{path}.pid", *plugin], stderr=log, process_group=0,
                env={**os.environ, "TMPDIR": os.path.dirname(path)})
        poll("nbdkit to listen", Path(f"{path}.pid").exists)

    def __exit__(self, *error):
        # A script that outlived nbdkit would create the deleted image again.
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()

    @classmethod
    def attach(cls, node, *arguments):
        """Serves the image of a Node. Its next QEMU uses the server."""
        server = cls(node.path, *arguments)
        node.protocol = server.blockdev
        return server

    def freeze(self):
        self._process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self._process.pid, os.WSTOPPED)

    def thaw(self):
        self._process.send_signal(signal.SIGCONT)


class FailingDisk(_Server):
    """Between fail() and repair(), each `request` fails with `error`.

    With a `rate` below 1, a read or a write does so only with that probability.
    """

    def __init__(self, path, request="pwrite", error="EIO", rate=1):
        self._flag = flag = Path(f"{path}.fails")
        if request == "flush":  # The error filter does not cover flushes.
            super().__init__(
                path, "eval", f"get_size=stat -c %s {path}",
                f"pread=dd if={path} bs=1M skip=$4B count=$3B",
                f"pwrite=dd of={path} bs=1M seek=$4B conv=notrunc",
                f"flush=[ ! -e {flag} ] || {{ echo {error} >&2; exit 1; }}")
        else:
            super().__init__(
                path, "--filter=error", "file", path, f"error={error}",
                f"error-{request}-rate={rate}", f"error-{request}-file={flag}")

    def fail(self):
        self._flag.touch()

    def repair(self):
        self._flag.unlink()


class SlowDisk(_Server):
    """Serves one request at a time, and needs `read_ms` for each read."""

    def __init__(self, path, read_ms):
        super().__init__(path, "--filter=noparallel", "--filter=delay", "file",
                         path, f"rdelay={read_ms}ms")


class ScriptedDisk(_Server):
    """Runs a rule before each request.

    A rule is shell code. $1 is pread, pwrite, zero, trim or flush, $at and $end
    are the request's range, and $f is the image.
    """

    def __init__(self, path):
        self._path = path
        self.set_rule("")
        write = "dd of=$f bs=1M seek=$4B conv=notrunc"
        zero = f"head -c $3 /dev/zero | {write}"
        methods = {"pread": "dd if=$f bs=1M skip=$4B count=$3B",
                   "pwrite": write, "flush": ":", "zero": zero, "trim": zero}
        super().__init__(
            path, "eval", f"get_size=stat -c %s {path}",
            "thread_model=echo parallel", "can_fast_zero=:",
            *(f"{name}=f={path} at=$(($4+0)) end=$(($3+$4+0)); . $f.rule; {do}"
              for name, do in methods.items()))

    def __exit__(self, *error):
        self.set_rule("")
        super().__exit__(*error)

    def set_rule(self, code):
        """Replaces the rule. An empty one also resumes all hung requests."""
        new = Path(f"{self._path}.new")
        new.write_text(code)
        new.rename(f"{self._path}.rule")

    def is_hung(self):
        return os.path.exists(f"{self._path}.hangs")

    def wait_hung(self):
        poll("a disk request to hang", self.is_hung)

    def resume(self):
        """Resumes the requests that hang now."""
        os.unlink(f"{self._path}.hangs")
