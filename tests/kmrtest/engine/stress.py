# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs other projects' self-checking programs in a guest, through takeovers."""

import collections
import contextlib
import re
import time
from pathlib import Path

from kmrtest.engine import kept, nbd, nested, stress_disk
from kmrtest.engine.chain import Chain
from kmrtest.engine.desktop import LinuxChain
from kmrtest.engine.machine import PAGE
from kmrtest.engine.qtest import FIRMWARE, INCOMING
from kmrtest.wait import wait_for

WAIT_S = 600
# Those from "cryptomgr" on save the emulator work.
KERNEL_ARGS = ("console=ttyS0 quiet panic=-1 no_timer_check cryptomgr.notests "
               "mitigations=off init_on_alloc=0 "
               "initcall_blacklist=tracer_init_tracefs,trace_eval_init")
DISK_BYTES = 1 << 20
MODULES = ("virtio_pci virtio_blk virtio_scsi sd_mod ahci ata_piix "
           "crc32c_generic ext4").split()
# The devices of each disk bus. The last one is the disk.
BUSES = {"virtio": ["virtio-blk-pci"],
         "scsi": ["virtio-scsi-pci", "scsi-hd"],
         "sata": ["ich9-ahci,id=ahci", "ide-hd,bus=ahci.0"],
         "ide": ["ide-hd,bus=ide.0"]}


class VerificationError(AssertionError):
    """A workload has found wrong data."""


class Guest(LinuxChain):
    """A guest with the programs in /usr, and an empty disk on each bus.

    The disks are shared until replicate_disks().
    """

    def __init__(self, qemu, stack, rng, *arguments):
        self.rng = rng
        self._replicated = False
        self.takeovers = self.checkpoints = 0
        self._spare = None
        self.shared_disks = {
            bus: stack.enter_context(contextlib.closing(nbd.Server(
                qemu.directory, bus, "memory", str(DISK_BYTES)))).socket
            for bus in BUSES}
        super().__init__(
            qemu, MODULES, "-M", "pc", *kept.keep_for(),
            "-kernel", str(stress_disk.kernel()), "-append", KERNEL_ARGS,
            "-blockdev",
            f"file,node-name=usr,read-only=on,filename={stress_disk.image()},"
            "locking=off", "-device", "virtio-blk-pci,drive=usr", *arguments)
        self.run("mkdir -p /usr /tmp && mount -t ext4 -o ro /dev/vda /usr && "
                 "ln -s usr/lib /lib64 && cd /tmp")

    def _start(self, *more):
        if self._spare:
            machine, self._spare = self._spare, None
            return machine
        path = self._qemu.path(f"qemu{len(self._qemu.machines)}")
        arguments = [each.format(path=path) for each in self._arguments]
        for bus, devices in BUSES.items():
            node = f"nbd,server.type=unix,server.path={self.shared_disks[bus]}"
            if self._replicated:
                Path(f"{path}.{bus}").write_bytes(bytes(DISK_BYTES))
                node = f"file,filename={path}.{bus}"
            else:
                node += ",cache.direct=on"
            arguments += ["-blockdev", f"{node},node-name={bus}"]
            for device in devices:
                arguments += ["-device", device]
            arguments[-1] += f",drive={bus}"
        return self._qemu.start(*FIRMWARE, *arguments, *more)

    def replicate_disks(self):
        self._replicated = True
        if self._spare:
            self._spare.kill()
        self._spare = None

    def protect(self):
        # At the usual rate, an L1 host would have no time for the guest.
        interval_ms = 1000 if nested.is_inside() else 100
        Chain.protect(self, replicated=self._replicated,
                      interval_ms=interval_ms, trial_ms=20 * interval_ms)

    def kill(self):
        """Half of the next standbys reuse the memory of this primary."""
        # After these, the standby has all that the test has seen of the guest.
        self.primary.wait_committed()
        time.sleep(self.rng.uniform(0, 0.2))
        info = self.primary.kemari()
        assert info["state"] == "protected", info.get("reason")
        self.checkpoints += info["checkpoints"]
        with kept.open_ram(self.primary) as ram:
            super().kill()
            # The next standby starts faster while no guest is running.
            self._spare = self._start(*INCOMING)
            if self.rng.random() < 0.5:
                kept.reuse(self._spare, ram)

    def take_over(self):
        super().take_over()
        self.takeovers += 1

    def counters(self, command):
        """Sums up the lines of a command, which have a name and a number."""
        sums = collections.Counter()
        for name, number in map(str.split, self.run(command).splitlines()):
            sums[name] += int(number)
        return sums

    def assert_kernel_is_healthy(self):
        errors = [line for machine in self._qemu.machines
                  for line in machine.console_errors()]
        assert not errors, errors


class Workload:
    """Starts one process, which has to run until finish()."""

    COMMAND = None
    ERRORS = None  # matches the lines that report wrong data
    SUCCESS = None  # matches the summary at the end
    SIGNAL = "TERM"  # requests that summary
    STATUS = 0  # the exit status after that signal

    def __init__(self, guest):
        self.guest = guest
        # The shell must answer promptly.
        guest.run("rm -rf /tmp/*; : >log; (read p _ </proc/self/stat; "
                  f"renice 10 $p; {self.COMMAND} & echo $! >pid; "
                  "wait $!; echo $? >ended) >>log 2>&1 &")
        self.wait("to start", self.has_started)

    def has_started(self):
        raise NotImplementedError

    def progress(self):
        """Returns a counter for each part of the workload."""
        raise NotImplementedError

    def _log(self):
        return self.guest.run("tail -n 40 log")

    def _has_ended(self):
        """Raises VerificationError if the workload has reported one."""
        ended, _, errors = self.guest.run(
            f"[ ! -s ended ]; echo $?; grep -m 5 -E '{self.ERRORS}' log; :"
        ).partition("\n")
        if errors:
            raise VerificationError(errors)
        return ended == "1"

    def wait(self, what, condition):
        def is_true():
            began = time.monotonic()
            result = condition()
            assert not self._has_ended(), f"an early end:\n{self._log()}"
            if not result:
                # Polling must leave most of a slow guest to the workload.
                time.sleep(2 * (time.monotonic() - began))
            return result

        wait_for(f"{type(self).__name__} {what}", is_true, WAIT_S)

    def wait_progress(self, amount=1):
        def has_advanced():
            now = self.progress()
            return all(now.get(part, 0) >= count + amount
                       for part, count in before.items())

        before = self.progress()
        self.wait(f"to advance from {before}", has_advanced)
        assert before

    def survive(self, takeovers):
        """Each part must advance on each primary, while that is protected."""
        for _ in range(takeovers):
            self.guest.protect()
            self.wait_progress()
            self.guest.kill()
            self.guest.take_over()
        self.wait_progress()

    def stop(self):
        self.guest.run(f"kill -{self.SIGNAL} $(cat pid); :")
        wait_for("the end of the workload",
                 lambda: self.guest.run("[ ! -s ended ] || echo yes"), WAIT_S,
                 0.3)

    def finish(self):
        """Ends the workload, and asserts that it has found no error."""
        self.stop()
        assert self._has_ended()
        log = self._log()
        assert int(self.guest.run("cat ended")) == self.STATUS, log
        assert re.search(self.SUCCESS, log), log
        self.guest.assert_kernel_is_healthy()

    def _cpu_times(self):
        """Returns the nanoseconds of the workload's threads, by their names."""
        # A new process would cost more than all these shell builtins.
        return self.guest.counters(
            "walk() { for t in /proc/$1/task/*; do read name <$t/comm && "
            "read ns _ <$t/schedstat && echo $name $ns; read all <$t/children; "
            "for p in $all; do walk $p; done; done; }; "
            "{ read p <pid && walk $p; } 2>/dev/null; :")

    def data_page(self):
        """Returns a page frame amid the largest resident anonymous mapping."""
        path, begin, end = self.guest.run(
            "awk '/^[0-9a-f]+-/ { range = $1 } /^Anonymous:/ && $2 > most "
            '{ most = $2; best = FILENAME "-" range } END { print best }\' '
            "$(grep -l stress /proc/[0-9]*/comm | sed s/comm/smaps/)"
        ).split("-")
        page = (int(begin, 16) + int(end, 16)) // 2 // PAGE
        entry = int(self.guest.run(
            f"dd if={Path(path).with_name('pagemap')} bs=8 skip={page} count=1 "
            "2>/dev/null | od -An -tx8"), 16)
        assert entry >> 63, "the page is not present"
        return entry & ((1 << 55) - 1)


class StressNg(Workload):
    ERRORS = "fail:|error:"
    SUCCESS = r" successful run completed"
    SIGNAL = "INT"
    STRESSORS = {
        "vm": "--vm-bytes 1M --vm-keep", "mmap": "--mmap-bytes 1M",
        "memcpy": "", "cpu": "", "regs": "", "fp-error": "", "futex": "",
        "itimer": "--itimer-freq 100", "sigsegv": "", "pipe": ""}

    def __init__(self, guest, **stressors):
        self.stressors = stressors or self.STRESSORS
        self.COMMAND = "stress-ng --verify --metrics-brief " + " ".join(
            f"--{name} 1 {options}" for name, options in self.stressors.items())
        super().__init__(guest)

    def has_started(self):
        return len(self.progress()) == len(self.stressors)

    def progress(self):
        times = self._cpu_times()
        return {name: times[name] for name in times if "stress-ng-" in name}

    def finish(self):
        super().finish()
        log = self._log()
        for name in self.stressors:
            assert re.search(rf"\] {name} +[1-9]", log), \
                f"{name} has completed no operation:\n{log}"


class Stressapptest(Workload):
    """Copies and inverts patterns, and checks all of them at the end."""

    COMMAND = ("stressapptest -s 86400 --pause_delay 86400 -M 12 -m 2 -i 1 -W "
               "-v 12")
    ERRORS = "Hardware Error|miscompare|CRC mismatch"
    SUCCESS = "Status: PASS"

    def has_started(self):
        return self.guest.run("grep 'Starting countdown' log; :")

    def progress(self):
        # The main thread alone needs far less than this unit of 50 ms.
        return {"threads": self._cpu_times()["stressapptest"] // 50_000_000}


class Fio(Workload):
    """Writes each disk in a random order, verifies it, and begins again."""

    DISKS = "vdb", "sda", "sdb", "sdc"
    # fio checks a block's sequence number only with one block size, and without
    # --time_based. Otherwise it would accept the block of an earlier pass.
    COMMAND = ("fio --thread --ioengine=libaio --direct=1 --iodepth=8 "
               "--rw=randwrite --bs=64k --loops=1000000 --fsync=8 "
               "--verify=crc32c --verify_fatal=1 --group_reporting "
               "--gtod_reduce=1 " + " ".join(
                   f"--name={disk} --filename=/dev/{disk}" for disk in DISKS))
    ERRORS = "verify:|verify failed"
    SUCCESS = rf"jobs={len(BUSES)}\): err= 0"
    STATUS = 128

    def __init__(self, guest):
        self.guest = guest
        wait_for("all disks", lambda: len(self.progress()) == len(BUSES),
                 WAIT_S)
        super().__init__(guest)
        self.wait_progress()

    def has_started(self):
        return "Starting" in self._log()

    def progress(self):
        """Returns the sectors that were read from or written to each disk."""
        return self.guest.counters(
            f"awk '/ ({'|'.join(self.DISKS)}) / {{ print $3, $6 + $10 }}' "
            "/proc/diskstats")

    def wait_pass(self):
        """Waits until the present pass is verified on each disk."""
        self.wait_progress(3 * DISK_BYTES // 512)

    def finish(self):
        self.wait_pass()
        super().finish()


class Selftests(Workload):
    """Repeats those of the kernel's x86 selftests that pass unprotected."""

    ERRORS = "has failed"
    SUCCESS = "stopped"
    # Under emulation, each of these takes longer than all others together.
    SLOW = "ldt_gdt|syscall_numbering"

    def __init__(self, guest, *names):
        self.names, self.excluded = [], []
        # On the L1 host, some 32-bit tests hang even an unprotected kernel.
        omitted = self.SLOW + "|_32" * nested.is_inside()
        for name in names or guest.run(
                f"ls /usr/selftests | grep -vE '{omitted}'").split():
            status = guest.run(f"/usr/selftests/{name} >output 2>&1; echo $?")
            (self.names if status == "0" else self.excluded).append(name)
        assert len(self.names) > 3 * len(self.excluded), self.excluded
        self.COMMAND = (
            "sh -c 'trap \"echo stopped; exit 0\" TERM; while :; do "
            f"for name in {' '.join(self.names)}; do "
            "/usr/selftests/$name >output 2>&1 || "
            "echo $name has failed: $? $(grep FAIL output); "
            "echo >>runs; done; done'")
        super().__init__(guest)

    def has_started(self):
        return self.guest.run("[ -e runs ]; echo $?") == "0"

    def progress(self):
        return self.guest.counters("echo runs $(wc -l <runs)")

    def finish(self):
        # Each test runs once more under checkpoints, and after all takeovers.
        self.guest.protect()
        self.wait_progress(len(self.names) + 1)
        self.guest.kill()
        self.guest.take_over()
        self.wait_progress()
        super().finish()
