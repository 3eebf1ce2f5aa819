# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs kemari-reserve against Kemari's nbdkit plugin, without a cluster.

"URI@a" names the disk as the node "a" opens it.
"""

import os
import socket
import subprocess
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.lab import base
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.ci, pytest.mark.parallel]


def plugin(directory):
    return (build.directory() / "fence/nbdkit-kemari-plugin.so",
            f"dir={directory}")


class Server:
    """Runs nbdkit on the image "vm" of a directory."""

    def __init__(self, directory):
        self.directory = directory
        self.image = directory / "vm"
        self.log = directory / ".log"
        self.child = None
        self.image.write_bytes(bytes(1 << 20))

    def start(self, *other_plugin, **environment):
        """Returns the disk's URI."""
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = probe.getsockname()[1]
        pid_file = self.directory / ".pid"
        pid_file.unlink(missing_ok=True)
        with self.log.open("a") as log:
            self.child = subprocess.Popen(
                ["nbdkit", "-f", "--exit-with-parent", "-i", "127.0.0.1",
                 "-p", str(port), "-P", pid_file,
                 *(other_plugin or plugin(self.directory))],
                env=os.environ | environment, stderr=log)
        wait_for("nbdkit to listen", pid_file.exists, 30, 0.02)
        return f"nbd://127.0.0.1:{port}/vm"

    def bytes_read(self):
        return int(Path(f"/proc/{self.child.pid}/io").read_text().split()[1])

    def kill(self):
        self.child.kill()
        self.child.wait()


@pytest.fixture
def server(workdir):
    server = Server(workdir)
    yield server
    if server.child:
        server.child.terminate()
        server.child.wait()


def reserve(*words):
    base.run([build.TOP / "fence/kemari-reserve", *words])


def qemu_io(disk, command):
    return ["qemu-io", "-f", "raw", "-c", command, disk]


def succeeds(disk, command="write 8k 4k"):
    return base.run(qemu_io(disk, command), check=False).returncode == 0


def test_only_the_holder_writes(server):
    disk = server.start()
    assert succeeds(disk)
    reserve("take", "5", disk + "@a")
    assert succeeds(disk + "@a")
    assert not succeeds(disk + "@b")
    assert not succeeds(disk)
    assert not succeeds(disk + "@b", "write -z 0 4k")
    assert succeeds(disk + "@b", "read 0 4k")
    reserve("release", disk)
    assert succeeds(disk)


def test_preemption_waits_for_writes_in_flight(server, workdir):
    library = workdir / ".slow-write.so"
    base.run(["cc", "-shared", "-fPIC", "-o", library,
              Path(__file__).with_name("slow-write.c")])
    disk = server.start(LD_PRELOAD=library)
    reserve("take", "5", disk + "@a")
    with subprocess.Popen(qemu_io(disk + "@a", f"write -P {ord('S')} 0 4k")):
        wait_for("the old holder's write to reach the server",
                 lambda: "slow write" in server.log.read_text(), 30)
        reserve("preempt", "7", disk + "@b")
        assert server.image.read_bytes()[:1] == b"S"
        assert succeeds(disk + "@b", "write -P 1 0 4k")
    assert succeeds(disk, "read -P 1 0 4k"), "the old write came last"
    assert not succeeds(disk + "@a")
    reserve("preempt", "7", disk + "@b")  # The command is idempotent.


def test_stale_command_is_refused_after_a_server_crash(server):
    disk = server.start()
    reserve("take", "5", disk + "@a")
    reserve("preempt", "7", disk + "@b")
    server.kill()
    disk = server.start()
    with pytest.raises(base.LabError, match="under generation 7"):
        reserve("take", "5", disk + "@a")
    assert not succeeds(disk + "@a")
    assert succeeds(disk + "@b")


def test_server_outlives_killed_clients(server):
    """nbdkit 1.32 aborted after about 30 of these, with parallel requests."""
    disk = server.start()
    for _ in range(200):
        busy = server.bytes_read() + (1 << 20)
        with subprocess.Popen(["qemu-img", "bench", "-q", "-f", "raw", "-c",
                               "100000000", disk]) as client:
            wait_for("the client's requests", lambda: client.poll() is not None
                     or server.bytes_read() > busy, 30, 0.01)
            client.kill()
        assert client.returncode < 0, server.log.read_text()[-200:]
    assert succeeds(disk), server.log.read_text()[-200:]


def test_second_server_is_refused(server, workdir):
    server.start()
    with pytest.raises(base.LabError, match="another server"):
        base.run(["nbdkit", "-U", "-", *plugin(workdir), "--run", "true"])


def test_bad_export_names_are_refused(server, workdir):
    disk = server.start()
    reserve("take", "5", disk + "@a")
    assert succeeds(disk, "read 0 1")
    for name in (".vm.reservation", f"..%2F{workdir.name}%2Fvm", "vm@a@0",
                 "vm@@3", "vm@a@x", "other"):
        assert not succeeds(disk.removesuffix("vm") + name, "read 0 1")


def test_server_that_accepts_any_name_is_not_trusted(server):
    disk = server.start("file", server.image)
    with pytest.raises(base.LabError, match="support reservations"):
        reserve("preempt", "9", disk + "@a")
