# SPDX-License-Identifier: GPL-2.0-or-later
"""Shared storage. NBD has no image locks and no common page cache."""

import signal
import subprocess

from kmrtest.wait import wait_for


class Server:
    """An nbdkit process that listens on the UNIX socket `socket`."""

    def __init__(self, directory, name, *arguments):
        self.socket = directory / f"{name}.sock"
        log_path = directory / f"{name}.nbdkit"
        pid_file = directory / f"{name}.pid"
        # With several threads, nbdkit 1.32 may abort when a client is killed.
        with open(log_path, "w") as log:
            self.process = subprocess.Popen(
                ["nbdkit", "-f", "-U", self.socket, "-P", pid_file,
                 "--threads=1", *arguments],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_for("nbdkit to listen",
                 lambda: pid_file.exists() or self.process.poll() is not None,
                 60, 0.01)
        assert self.process.poll() is None, log_path.read_text()

    def close(self):
        self.process.kill()
        self.process.wait()


class StoragePath(Server):
    """One side's path to the shared file `image`. It can fail or stall."""

    def __init__(self, directory, name, image):
        self.image = image
        self._error_file = directory / f"{name}.fail"
        super().__init__(directory, name, "--filter=error", "file", image,
                         "error=EIO", "error-rate=100%",
                         f"error-file={self._error_file}")

    def fail(self):
        """Fails each request with EIO."""
        self._error_file.touch()

    def stall(self):
        """Leaves each request pending until restore()."""
        self.process.send_signal(signal.SIGSTOP)

    def restore(self):
        self._error_file.unlink(missing_ok=True)
        self.process.send_signal(signal.SIGCONT)
