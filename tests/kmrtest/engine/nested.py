# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs a command under nested KVM.

The L1 host is an emulated machine with its own kernel and a working /dev/kvm.
It has this machine's files below an overlay, and no network.
See docs/develop/nested-kvm.md.
"""

import argparse
import contextlib
import os
import shlex
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from kmrtest import build
from kmrtest.engine.qtest import FIRMWARE
from kmrtest.lab import base, vm
from kmrtest.qmp import Monitor, QemuError

CPU = "EPYC,+svm,+npt,-erms"  # TCG emulates `rep movsb` byte by byte.
# TCG breaks KVM with two vCPUs: see lost_paging in docs/develop/qemu-bugs.md.
VCPUS = 1
# The emulated TSC is stable, but the kernel cannot know that. The last two
# parameters save TCG work.
KERNEL_ARGS = ("panic=-1 unknown_nmi_panic no_timer_check tsc=reliable "
               "clocksource=tsc norandmaps init_on_alloc=0")
DISK_GIB = 16  # The disk is sparse. The benchmarks need 12 GiB.
HEARTBEAT_S = 0.1
TIMEOUT_S = 180  # for the boot, and for the echo of a heartbeat


class HostError(Exception):
    """The L1 host has crashed or hangs."""


def is_inside():
    """Returns whether this process runs on an L1 host."""
    return "NESTED_COMMAND" in os.environ


@contextlib.contextmanager
def trace(event, until=None):
    """Traces a KVM event on the L1 host, up to the first event `until`.

    Yields a function that returns the trace.
    """
    top = Path("/sys/kernel/debug/tracing")
    enable = top / f"events/kvm/{event}/enable"
    trigger = top / f"events/kvm/{until}/trigger"
    (top / "trace").write_text("")
    (top / "tracing_on").write_text("1")
    enable.write_text("1")
    if until:
        trigger.write_text("traceoff")
    try:
        yield (top / "trace").read_text
    finally:
        if until:
            trigger.write_text("!traceoff")
        enable.write_text("0")


def _environment(kernel, results, command, cwd):
    inherited = {name: value for name, value in os.environ.items()
                 if name.startswith("KEMARI_")}
    shared = {os.path.dirname(path) if os.path.isfile(path) else path
              for path in (str(build.TOP), *inherited.values())
              if os.path.exists(path)}
    return {
        **inherited,
        "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
        "TMPDIR": "/dev/shm",
        "PYTHONPATH": str(build.TESTS),
        "PYTHONDONTWRITEBYTECODE": "1",
        "PYTHONUNBUFFERED": "1",
        "LAB_HERE": base.HERE,
        "LAB_KERNEL": kernel,
        "LAB_INIT": str(Path(__file__).with_name("nested-init")),
        "LAB_SHARE": " ".join(sorted(shared)),
        "NESTED_RESULTS": str(results),
        "NESTED_COMMAND": f"cd {shlex.quote(str(cwd))} && "
                          + shlex.join(map(str, command))}


class Host:
    """An L1 host that runs `command` and powers off. Call poll() until then.

    Its files are in `directory`. The command can write to the subdirectory
    "results", which has the same path on the host.
    """

    def __init__(self, directory, command, qemu_arguments=(), cwd=None):
        self.results = Path(directory, "results")
        self.results.mkdir()
        self.output = self.results / "output"
        self.output.touch()
        disk, env, self._monitor = (
            f"{directory}/{name}" for name in ("disk", "env", "qmp"))
        kernel = vm.kernel()
        vm.make_disk(disk, DISK_GIB)
        vm.write_environment(env, _environment(kernel, self.results, command,
                                               cwd or Path.cwd()))
        _, *arguments = vm.machine("nested", CPU, VCPUS, kernel, disk, env,
                                   self.results / "console", KERNEL_ARGS)
        self._serial, other_end = socket.socketpair()
        self._serial.setblocking(False)
        self._is_up = False
        self._missed_heartbeats = 0
        with other_end, open(self.results / "qemu.stderr", "w") as stderr:
            # Debian's QEMU has the bug busy_tss: docs/develop/qemu-bugs.md.
            self._process = subprocess.Popen(
                [build.emulator(), *arguments, *FIRMWARE, "-no-reboot",
                 "-qmp", f"unix:{self._monitor},server=on,wait=off",
                 "-chardev", f"socket,id=heartbeat,fd={other_end.fileno()}",
                 "-serial", "chardev:heartbeat",
                 "-fsdev",
                 f"local,id=results,path={self.results},security_model=none",
                 "-device", "virtio-9p-pci,fsdev=results,mount_tag=results",
                 *qemu_arguments],
                stdin=subprocess.DEVNULL, stderr=stderr,
                pass_fds=[other_end.fileno()])

    def close(self):
        self._process.kill()
        self._process.wait()
        self._serial.close()

    def poll(self):
        """Waits a moment. Returns the command's exit status, or None."""
        time.sleep(HEARTBEAT_S)
        if self._process.poll() is None:
            self._heartbeat()
            return None
        try:
            return int((self.results / "status").read_text())
        except (FileNotFoundError, ValueError):
            raise self._error("has crashed") from None

    def _heartbeat(self):
        # A heartbeat is an interrupt, too. It should wake a host whose timer
        # interrupt TCG has lost: see "The L1 host" in
        # docs/develop/nested-kvm.md.
        self._missed_heartbeats += 1
        with contextlib.suppress(BlockingIOError, ConnectionError):
            if self._is_up:
                self._serial.send(b".")
        with contextlib.suppress(BlockingIOError, ConnectionError):
            if self._serial.recv(4096):
                self._is_up = True
                self._missed_heartbeats = 0
        if self._missed_heartbeats * HEARTBEAT_S > TIMEOUT_S:
            with contextlib.suppress(QemuError, subprocess.TimeoutExpired):
                self._dump_state()
            raise self._error("hangs")

    def _dump_state(self):
        """Saves the registers, and makes the kernel print a backtrace."""
        with contextlib.closing(Monitor("L1", self._monitor)) as monitor:
            (self.results / "registers").write_text(
                monitor.hmp("info registers") + monitor.hmp("info lapic"))
            monitor.command("inject-nmi")
        self._process.wait(20)

    def _error(self, what):
        lines = [f"the L1 host {what}"]
        for name, count in ("qemu.stderr", 3), ("console", 40):
            with contextlib.suppress(FileNotFoundError):
                text = (self.results / name).read_text(errors="replace")
                lines += text.splitlines()[-count:]
        return HostError("\n".join(lines))


def run(command, qemu_arguments=()):
    """Runs a command on a new L1 host, and prints its output.

    Returns its exit status, or raises HostError.
    """
    with tempfile.TemporaryDirectory() as directory:
        host = Host(directory, command, qemu_arguments)
        with contextlib.closing(host), \
                open(host.output, errors="replace") as output:
            while True:
                status = host.poll()
                print(output.read(), end="", flush=True)
                if status is not None:
                    return status


def main():
    parser = argparse.ArgumentParser(prog="python3 -m kmrtest.engine.nested",
                                     description=__doc__)
    parser.add_argument("command")
    parser.add_argument("arguments", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    try:
        return run([options.command, *options.arguments])
    except (HostError, base.LabError, RuntimeError) as error:
        return f"nested: {error}"


if __name__ == "__main__":
    sys.exit(main())
