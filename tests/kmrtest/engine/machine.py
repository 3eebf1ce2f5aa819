# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs one QEMU process."""

import contextlib
import ctypes
import os
import re
import signal
import subprocess
import time
import uuid
from pathlib import Path

from kmrtest.qmp import Monitor, QemuError
from kmrtest.wait import assert_stays, wait_for

# The test workload and the guest's kernel report errors with these words.
CONSOLE_ERRORS = re.compile(
    r"EARLY|LOST|TWICE|CLOCK went|I/O error|MEMORY page|PORT |TABLE damaged|"
    r"FAILED|Kernel panic|BUG:|Oops|blocked for more than|soft lockup|"
    r"rcu_sched|ata[\d.]+: exception")

PAGE = 4096
START_S = 60  # This is enough for nested KVM under emulation.


def _with_cpu(arguments):
    """Under KVM, QEMU's default model lacks much state that real VMs have."""
    uses_kvm = any(option == "-accel" and value.startswith("kvm")
                   for option, value in zip(arguments, arguments[1:]))
    if uses_kvm and "-cpu" not in arguments:
        return [*arguments, "-cpu", "host"]
    return arguments


def _taken(info):
    """Returns the number of checkpoints so far, committed or not."""
    # A standby counts no freezes.
    return max(info["freeze-us"]["count"], info["checkpoints"])


class Machine(Monitor):
    """A QEMU process and its monitor.

    Its logs are NAME.console, NAME.stderr and NAME.qmp in `directory`.
    """

    def __init__(self, name, directory, arguments):
        self.instance = str(uuid.uuid4())
        self.event_names = []
        self.events = []  # the data of each KEMARI_STATE
        self.overloads = []  # the data of each KEMARI_OVERLOAD
        self.compared = None  # the data of the last KEMARI_MEMORY_COMPARED
        self.bitmap_events = []  # the data of each KEMARI_BITMAP_FILE
        self.bad_sectors = []  # the data of each KEMARI_BAD_SECTOR
        self._prefix = prefix = os.path.join(directory, name)
        self.console = prefix + ".console"
        self._console_end = None
        self.side = 0
        with open(prefix + ".stderr", "w") as stderr:
            # The test workload's load=port writes to the second serial port.
            self.process = subprocess.Popen(
                [*_with_cpu(arguments), "-serial", "file:" + self.console,
                 "-serial", "null",
                 "-qmp", f"unix:{prefix}.sock,server=on,wait=off"],
                stdin=subprocess.DEVNULL, stdout=stderr, stderr=stderr)
        log = open(prefix + ".qmp", "w")
        try:
            wait_for(f"the monitor of {name}",
                     lambda: self._connect(name, log), START_S, 0.01)
        except BaseException:
            self.kill()
            log.close()
            raise

    def _connect(self, name, log):
        try:
            super().__init__(name, self._prefix + ".sock", START_S, log)
        except (OSError, QemuError) as error:
            if isinstance(error, OSError) and self.process.poll() is None:
                return False
            raise QemuError(f"{name}: no monitor: "
                            f"{self.stderr_text().strip() or error}") from None
        return True

    def close(self):
        """Kills the process, and closes the monitor and its log."""
        self.kill()
        super().close()
        self._log.close()

    # The engine

    def on_event(self, name, data):
        self.event_names.append(name)
        if name == "KEMARI_STATE":
            self.events.append(data)
        elif name == "KEMARI_OVERLOAD":
            self.overloads.append(data)
        elif name == "KEMARI_MEMORY_COMPARED":
            self.compared = data
        elif name == "KEMARI_BITMAP_FILE":
            self.bitmap_events.append(data)
        elif name == "KEMARI_BAD_SECTOR":
            self.bad_sectors.append(data)

    def clear_events(self):
        self.events = []
        self.overloads = []
        self.compared = None

    def enable_kemari(self):
        self.command("migrate-set-capabilities", capabilities=[
            {"capability": "x-kemari", "state": True},
            {"capability": "events", "state": True}])

    def kemari(self):
        return self.command("query-kemari")

    def run_state(self):
        return self.command("query-status")["status"]

    def checkpoints_for(self, reason):
        """Returns how many checkpoints were taken for `reason`."""
        return sum(each["count"] for each in self.kemari()["reasons"]
                   if each["reason"] == reason)

    def in_flight(self):
        """Returns how many checkpoints are taken, but not yet committed."""
        info = self.kemari()
        return _taken(info) - info["checkpoints"]

    def _wait_commits(self, total, timeout):
        __tracebackhide__ = True

        def is_reached():
            info = self.kemari()
            if info["checkpoints"] < total and info["state"] == "holding":
                raise QemuError(f"{self.name} has lost its standby: "
                                f"{info['reason']}")
            return info["checkpoints"] >= total

        wait_for(f"commit {total} of {self.name}", is_reached, timeout, 0.003)

    def wait_checkpoints(self, count, timeout=120):
        """Waits until `count` new checkpoints are committed.

        Those that are in flight already do not count.
        """
        __tracebackhide__ = True
        self._wait_commits(_taken(self.kemari()) + count, timeout)

    def wait_committed(self, timeout=120):
        """Waits until a takeover would keep all that the guest has done."""
        __tracebackhide__ = True
        info = self.kemari()
        # An idle pair takes a second checkpoint. That leaves an interval for
        # what is asynchronous: a vCPU's reaction, and the release of output.
        self._wait_commits(max(_taken(info) + 1, info["checkpoints"] + 2),
                           timeout)

    def assert_commits_nothing_new(self, duration):
        """Only the checkpoints that are in flight may commit meanwhile."""
        __tracebackhide__ = True
        taken = _taken(self.kemari())
        assert_stays(f"{self.name} commits no new checkpoint",
                     lambda: self.kemari()["checkpoints"] <= taken, duration)

    def wait_state(self, *states, timeout=20):
        """Returns the first event since clear_events() with one of `states`."""
        __tracebackhide__ = True
        for data in self.events:
            if data["state"] in states:
                return data
        return self.read_until(
            "the state " + " or ".join(states),
            lambda m: m.get("event") == "KEMARI_STATE" and
            m["data"]["state"] in states, timeout)["data"]

    def assert_state_stays(self, state, duration):
        """Polls query-kemari for `duration`, and returns one more reply."""
        assert_stays(f"{self.name} is in the state {state}",
                     lambda: self.kemari()["state"] == state, duration)
        return self.kemari()

    def wait_overload(self, active, timeout=30):
        """Waits until the latest KEMARI_OVERLOAD has this value of `active`."""
        if not self.overloads or self.overloads[-1]["active"] != active:
            self.read_until(
                f"the overload to {'begin' if active else 'end'}",
                lambda m: m.get("event") == "KEMARI_OVERLOAD" and
                m["data"]["active"] == active, timeout)
        return self.overloads[-1]

    def yank(self):
        """Shuts the stream down, even if QEMU is blocked on it."""
        self.command("yank", instances=[{"type": "migration"}])

    # The process

    def freeze(self):
        """Sends SIGSTOP: QEMU hangs, but its connections stay open."""
        self.process.send_signal(signal.SIGSTOP)
        # Threads run on for a moment after kill(2) has returned.
        os.waitid(os.P_PID, self.process.pid,
                  os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)

    def kill(self):
        """Sends SIGKILL, and waits until the process is gone."""
        self.process.kill()
        self.process.wait()

    def stderr_text(self):
        return Path(self._prefix + ".stderr").read_text(errors="replace")

    def summary(self):
        """Describes the process for the report of a failed test."""
        status = self.process.poll()
        states = " > ".join(
            f"{each['state']} ({each.get('reason')})"
            for each in self.events[-4:])
        return "\n  ".join([
            f"{self.name}: "
            f"{'alive' if status is None else f'exit status {status}'}"
            f"{states and '; states: '}{states}",
            *self.stderr_text().splitlines()[-8:]])

    def memory_kib(self, field):
        """Returns a field of /proc/PID/status, such as VmHWM."""
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        if match := re.search(rf"^{field}:\s*(\d+)", status, re.MULTILINE):
            return int(match[1])
        raise QemuError(f"{self.name}: the process has no {field}")

    def cpu_s(self):
        """Returns the CPU time of all threads, including those that ended."""
        clock = ctypes.c_int()
        if error := ctypes.CDLL(None).clock_getcpuclockid(self.process.pid,
                                                          ctypes.byref(clock)):
            raise OSError(error, f"{self.name}: {os.strerror(error)}")
        return time.clock_gettime(clock.value)

    def thread_cpu_s(self, prefix):
        """Returns that of the living threads whose names begin so."""
        total_ns = 0
        for task in Path(f"/proc/{self.process.pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if (task / "comm").read_text().startswith(prefix):
                    total_ns += int((task / "schedstat").read_text().split()[0])
        return total_ns / 1e9

    # The guest

    def memory(self, size, start):
        """Returns `size` bytes from the guest-physical address `start`."""
        path = Path(self._prefix + ".memory")
        self.command("pmemsave", val=start, size=size, filename=path)
        data = path.read_bytes()
        path.unlink()
        return data

    def random_frame(self, size, rng):
        """Returns a host page frame of the guest's RAM of `size` bytes."""
        with open(f"/proc/{self.process.pid}/maps") as file:
            areas = [[int(n, 16) for n in line.split()[0].split("-")]
                     for line in file]
        begin = next(a for a, b in areas if b - a == size)
        with open(f"/proc/{self.process.pid}/pagemap", "rb") as file:
            while True:
                page = begin // PAGE + rng.randrange(size // PAGE)
                file.seek(page * 8)
                entry = int.from_bytes(file.read(8), "little")
                if entry >> 63:  # The page is present.
                    return entry & ((1 << 55) - 1)

    def console_text(self):
        try:
            return Path(self.console).read_text(errors="replace")
        except FileNotFoundError:
            return ""

    def wait_console(self, text, timeout, count=1):
        """Waits until the guest has printed `text`, `count` times in all."""
        def is_printed():
            has_exited = self.process.poll() is not None
            if self.console_text().count(text) >= count:
                return True
            if has_exited:
                raise QemuError(f"{self.name}: exited before the guest "
                                f"printed {text!r}")
            return False

        # Under nested KVM, frequent polls would slow down a boot.
        wait_for(f"{text!r} on the console of {self.name}", is_printed,
                 timeout, max(0.02, timeout / 1000))

    def wait_console_again(self, text, timeout):
        """Waits until the guest prints `text` once more."""
        self.wait_console(text, timeout, self.console_text().count(text) + 1)

    def allow_crash(self):
        """Makes console_errors() ignore what the guest prints from now on."""
        self._console_end = len(self.console_text())

    def console_errors(self):
        """Returns the lines of the console that report an error."""
        lines = self.console_text()[:self._console_end].splitlines()
        return [line for line in lines if CONSOLE_ERRORS.search(line)]


def assert_same_memory(one, other, mib):
    """Compares the RAM of two machines whose guests do not run.

    The first MiB is left out. Its mapping depends on chipset registers, which
    a standby loads only when it takes over.
    """
    start, size = 1 << 20, (mib - 1) << 20
    ours, theirs = (machine.memory(size, start) for machine in (one, other))
    pages = [hex(start + at) for at in range(0, size, PAGE)
             if ours[at:at + PAGE] != theirs[at:at + PAGE]]
    assert not pages, (f"{len(pages)} pages of guest memory differ between "
                       f"{one.name} and {other.name}")


def dirty_ring_sizes(maps):
    """Returns the entries of each vCPU's dirty ring, given /proc/PID/maps."""
    # KVM maps a ring at page 64 of the vCPU's file. An entry has 16 bytes.
    return [(int(end, 16) - int(begin, 16)) // 16 for begin, end in re.findall(
        r"^(\w+)-(\w+) \S+ 00040000 .*kvm-vcpu", maps, re.MULTILINE)]
