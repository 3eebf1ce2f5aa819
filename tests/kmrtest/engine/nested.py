# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs a command under nested KVM.

The L1 host is an emulated machine with its own kernel and a working /dev/kvm.
It has this machine's files below an overlay, and no network.
See tests/engine/README.md.
"""

import argparse
import contextlib
import dataclasses
import os
import shlex
import subprocess
import sys
import tempfile
import time
import tty
from pathlib import Path

from kmrtest import build
from kmrtest.engine import bochs
from kmrtest.engine.qtest import FIRMWARE
from kmrtest.lab import base, vm
from kmrtest.qmp import Monitor, QemuError

AMD_CPU = "EPYC,+svm,+npt,-erms"  # TCG emulates `rep movsb` byte by byte.
# The emulated TSC is stable, but the kernel cannot know that. The last two
# parameters save the emulator work.
KERNEL_ARGS = ("panic=-1 unknown_nmi_panic no_timer_check tsc=reliable "
               "clocksource=tsc norandmaps init_on_alloc=0")
DISK_GIB = 16  # The disk is sparse. The benchmarks need 12 GiB.
HEARTBEAT_S = 0.1
# These apply to the boot, and to the echo of a heartbeat.
TIMEOUT_S, ICOUNT_TIMEOUT_S = 180, 900
OPTION_HELP = ("the L1 host: amd (default) or intel, then cpus=N, icount and "
               "kernel parameters, as in intel,cpus=2,kvm_intel.pml=0")


@dataclasses.dataclass(frozen=True)
class Model:
    """Describes an L1 host."""

    vendor: str = "amd"
    cpus: int = 1
    icount: bool = False  # Its clock counts instructions.
    kernel_args: tuple = ()

    @classmethod
    def parse(cls, text):
        """`text` is the value of the option --l1."""
        vendor, *words = text.split(",")
        counts = [word for word in words if word.startswith("cpus=")]
        cpus = int(counts[-1].removeprefix("cpus=")) if counts else 1
        if vendor not in ("amd", "intel") or cpus < 1:
            raise argparse.ArgumentTypeError(f"expected {OPTION_HELP}")
        if vendor == "amd" and cpus > 1:
            raise argparse.ArgumentTypeError(
                "TCG breaks KVM with two CPUs: see lost_paging in "
                "docs/develop/qemu-bugs.md")
        return cls(vendor, cpus, vendor == "intel" or "icount" in words, tuple(
            word for word in words if word not in (*counts, "icount")))

    def __str__(self):
        return ",".join((self.vendor, f"cpus={self.cpus}",
                         *["icount"] * self.icount, *self.kernel_args))


class HostError(Exception):
    """The L1 host has crashed or hangs."""


def is_inside():
    """Returns whether this process runs on an L1 host."""
    return "NESTED_COMMAND" in os.environ


def vendor():
    """Returns "amd" or "intel" on an L1 host."""
    return os.environ["NESTED_VENDOR"]


def poison(frame):
    """Injects a memory error into a page frame of the L1 host."""
    assert is_inside(), "this would damage a real machine"
    Path("/sys/kernel/debug/hwpoison/corrupt-pfn").write_text(f"{frame:#x}\n")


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


def _environment(model, kernel, results, command, cwd):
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
        "NESTED_VENDOR": model.vendor,
        "NESTED_RESULTS": str(results),
        "NESTED_COMMAND": f"cd {shlex.quote(str(cwd))} && "
                          + shlex.join(map(str, command))}


def _start_qemu(directory, kernel, kernel_args, model, terminal, log):
    _, *arguments = vm.machine(
        "nested", AMD_CPU, model.cpus, kernel, directory / "disk",
        directory / "env", directory / "results/console", kernel_args)
    if model.icount:
        arguments += "-icount", "shift=1"
    # Debian's QEMU has the bug busy_tss: docs/develop/qemu-bugs.md.
    return subprocess.Popen(
        [build.emulator(), *arguments, *FIRMWARE, "-no-reboot",
         "-qmp", f"unix:{directory}/qmp,server=on,wait=off",
         "-serial", terminal, "-fsdev",
         f"local,id=results,path={directory}/results,security_model=none",
         "-device", "virtio-9p-pci,fsdev=results,mount_tag=results"],
        stdin=subprocess.DEVNULL, stderr=log)


class Host:
    """An L1 host that runs `command` and powers off. Call poll() until then.

    Its files are in `directory`. The command can write to the subdirectory
    "results", which has the same path on the host.
    """

    def __init__(self, directory, command, model=Model(), cwd=None):
        self.model = model
        self.results = Path(directory, "results")
        self.results.mkdir()
        self.output = self.results / "output"
        self.output.touch()
        self._monitor = f"{directory}/qmp"
        kernel = vm.kernel()
        vm.make_disk(f"{directory}/disk", DISK_GIB)
        vm.write_environment(f"{directory}/env", _environment(
            model, kernel, self.results, command, cwd or Path.cwd()))
        self._serial, self._terminal = (open(fd, "r+b", buffering=0)
                                        for fd in os.openpty())
        tty.setraw(self._terminal)
        os.set_blocking(self._serial.fileno(), False)
        self._is_up = False
        self._missed_heartbeats = 0
        start = bochs.start if model.vendor == "intel" else _start_qemu
        with open(self.results / "emulator.log", "w") as log:
            self._process = start(
                Path(directory), kernel,
                " ".join((KERNEL_ARGS, *model.kernel_args)), model,
                os.ttyname(self._terminal.fileno()), log)

    def close(self):
        self._process.kill()
        self._process.wait()
        self._serial.close()
        self._terminal.close()

    def features(self):
        """Returns what the host has reported about its CPUs and its KVM."""
        return (self.results / "features").read_text().strip()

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
        # interrupt TCG has lost: see "The hosts" in tests/engine/README.md.
        self._missed_heartbeats += 1
        if self._is_up:
            self._serial.write(b".")
        if self._serial.read(4096):
            self._is_up = True
            self._missed_heartbeats = 0
        limit = ICOUNT_TIMEOUT_S if self.model.icount else TIMEOUT_S
        if self._missed_heartbeats * HEARTBEAT_S > limit:
            if self.model.vendor == "amd":  # Bochs has no monitor.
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
        for name, count in ("emulator.log", 4), ("console", 40):
            with contextlib.suppress(FileNotFoundError):
                text = (self.results / name).read_text(errors="replace")
                lines += text.splitlines()[-count:]
        return HostError("\n".join(lines))


def run(command, model=Model()):
    """Runs a command on a new L1 host, and prints its output.

    Returns its exit status, or raises HostError.
    """
    with tempfile.TemporaryDirectory() as directory:
        host = Host(directory, command, model)
        with contextlib.closing(host), \
                open(host.output, errors="replace") as output:
            while True:
                status = host.poll()
                print(output.read(), end="", flush=True)
                if status is not None:
                    print("L1 host:", host.features(), file=sys.stderr)
                    return status


def main():
    parser = argparse.ArgumentParser(prog="python3 -m kmrtest.engine.nested",
                                     description=__doc__)
    parser.add_argument("--l1", type=Model.parse, default=Model(),
                        metavar="HOST", help=OPTION_HELP)
    parser.add_argument("command")
    parser.add_argument("arguments", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    try:
        return run([options.command, *options.arguments], options.l1)
    except (HostError, base.LabError, RuntimeError,
            subprocess.CalledProcessError) as error:
        return f"nested: {error}"


if __name__ == "__main__":
    sys.exit(main())
