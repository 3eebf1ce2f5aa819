# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs single programs, apart from the machine's own daemons."""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import tempfile
from pathlib import Path

import pytest

from kmrtest import build, crash
from kmrtest.engine import network
from kmrtest.wait import wait_for

TIMEOUT = 60
CLONE_FS, CLONE_NEWNS = 0x200, 0x20000
PID_FILE = Path("/run/kemari/vm0.pid")
STATE_DIRECTORY = Path("/var/lib/kemari")
# This script covers the directory $0 with a FUSE file system that never
# answers, from its first line of output until the end of its input.
HANG = """
mkdir -p $0; exec 3<>/dev/fuse
mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 hung $0
echo hung; cat; umount -icl $0"""


def program(name):
    """Returns the path of a program in the build directory."""
    return build.directory() / name


def run(*command, status=0, input="", stderr=subprocess.STDOUT, **options):
    """Returns a command's output, and asserts its exit status.

    With a status of None, any is right, but a crash is not.
    """
    __tracebackhide__ = True
    command = list(map(str, command))
    done = subprocess.run(command, input=input, stdout=subprocess.PIPE,
                          stderr=stderr, errors="replace", **options)
    if status in (None, 0):
        crash.check(done)
    if status != done.returncode and (status is not None
                                      or done.returncode < 0):
        pytest.fail(f"exit status {done.returncode}, not {status}: "
                    f"{shlex.join(command)[:500]}\n{done.stdout}")
    return done.stdout


def kemarictl(*arguments, **options):
    __tracebackhide__ = True
    return run(program("kemarictl"), *arguments, timeout=TIMEOUT, **options)


def commands(option):
    """Returns the commands that kemarictl's --help or --help-all lists."""
    return re.findall(r"(?m)^  ([a-z-]+(?: [a-z]+)?) +[A-Z]",
                      kemarictl(option).partition("Options:")[0])


def mount_tmpfs(path, options="mode=755"):
    Path(path).mkdir(exist_ok=True)
    run("mount", "-t", "tmpfs", "-o", options, "kemari-test", path)


def write_pid_file(**fields):
    """Writes the file by which kemarid remembers the QEMU of vm0."""
    PID_FILE.parent.mkdir(exist_ok=True)
    PID_FILE.write_text("".join(f"{name}={value}\n"
                                for name, value in fields.items()))


@build.prepared
def unpacked_program(path, *packages):
    """Returns a program of the first Debian package that can be downloaded.

    The package is not installed, because it would start a service.
    """
    target = build.CACHE / packages[-1] / path
    if target.exists():
        return target
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target.parent) as directory:
        for package in packages:
            output = run("apt-get", "download", package, cwd=directory,
                         status=None)
            for archive in Path(directory).glob("*.deb"):
                run("dpkg-deb", "--extract", archive, directory)
                return Path(directory, path).rename(target)
    pytest.skip(f"{package} can't be downloaded: {output}")


@build.prepared
def unpacked_packages(*packages):
    """Unpacks Debian packages into one cached directory, and returns it.

    Installing them would add services to the machine's boot.
    """
    directory = build.CACHE / packages[0]
    if not directory.is_dir():
        with build.making(directory) as new:
            run("apt-get", "download", *packages, cwd=new.parent)
            for archive in new.parent.glob("*.deb"):
                run("dpkg-deb", "--extract", archive, new)
    return directory


def cases(names, **values):
    """Parametrizes a test, with the keywords as the IDs of its cases."""
    return pytest.mark.parametrize(names, values.values(), ids=list(values))


class Process(subprocess.Popen):
    """A background process whose output goes to a file."""

    def __init__(self, command, log):
        self.log = log
        with open(log, "w") as file:
            super().__init__(list(map(str, command)), stdin=subprocess.PIPE,
                             stdout=file, stderr=file, start_new_session=True)

    def __exit__(self, *exception):
        if self.poll() is None:
            os.killpg(self.pid, signal.SIGKILL)
        super().__exit__(*exception)

    def output(self):
        return self.log.read_text(errors="replace")

    def wait_output(self, pattern, count=1):
        """Waits until the output has `count` matches of `pattern`."""
        __tracebackhide__ = True

        def has_matches():
            status = self.poll()
            found = len(re.findall(pattern, self.output())) >= count
            if not found and status is not None:
                pytest.fail(f"{self.args[0]} exited with status {status} "
                            f"before it printed {pattern!r}")
            return found

        wait_for(f"match {count} of {pattern!r} in {self.log.name}",
                 has_matches, TIMEOUT, 0.02)

    def start_time(self):
        stat = Path(f"/proc/{self.pid}/stat").read_text()
        return int(stat.rpartition(")")[2].split()[19])

    def stop(self):
        """Sends SIGTERM and returns the exit status."""
        self.terminate()
        return self.wait(TIMEOUT)


def children(pid):
    return Path(f"/proc/{pid}/task/{pid}/children").read_text().split()


@pytest.fixture
def spawn(workdir, on_failure):
    """Starts a Process that ends with the test. A failure shows its output."""
    def start(*command):
        number = len(list(workdir.glob("*.log")))
        log = workdir / f"{Path(command[0]).name}-{number}.log"
        process = stack.enter_context(Process(command, log))
        on_failure(lambda _: f"{log.name}:\n{process.output()[-4000:]}")
        return process

    with contextlib.ExitStack() as stack:
        yield start


@pytest.fixture
def fake_command(workdir, monkeypatch):
    """Puts a shell script at the front of PATH, and returns its path."""
    directory = workdir / "bin"
    directory.mkdir()
    monkeypatch.setenv("PATH", str(directory), prepend=os.pathsep)

    def install(name, script):
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
        return directory / name

    return install


@pytest.fixture
def isolated():
    """Moves the test into new mount and network namespaces.

    /run and /dev/shm are empty there. The network namespace also hides the
    abstract sockets of a kemarid that runs on this machine.
    """
    directory = os.getcwd()
    with network.namespace(), open("/proc/thread-self/ns/mnt") as mounts:
        network.call_libc("unshare", CLONE_NEWNS)
        try:
            run("mount", "--make-rprivate", "/")
            mount_tmpfs("/run")
            mount_tmpfs("/dev/shm", "mode=1777")
            yield
        finally:
            # setns() refuses a thread that shares its root with another one.
            network.call_libc("unshare", CLONE_FS)
            network.call_libc("setns", mounts.fileno(), CLONE_NEWNS)
            os.chdir(directory)


@pytest.fixture
def empty_state(isolated):
    """Gives the test empty state and runtime directories of kemarid."""
    mount_tmpfs(STATE_DIRECTORY.parent)
    STATE_DIRECTORY.mkdir()
    PID_FILE.parent.mkdir()


def write_settings():
    """Needs a mount namespace with a /run of its own."""
    path = Path("/etc/kemari/kemari.conf")
    run("mkdir", "/run/etc", "/run/etc.work")
    run("mount", "-t", "overlay", "kemari-test", "/etc", "-o",
        "lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc.work")
    mount_tmpfs(path.parent)
    path.write_text(f"[engine]\nemulator = {build.emulator()}\n")
    return path


@pytest.fixture
def settings_file(isolated):
    """Gives the test a kemari.conf that names the emulator, and returns it."""
    return write_settings()


@pytest.fixture
def kemarid_stub(isolated, spawn):
    """Answers kemarictl with the fixed replies of unit/ctl_server.c."""
    server = spawn(program("tests/unit/ctl_server"))
    server.wait_output("ready")
    return server
