# SPDX-License-Identifier: GPL-2.0-or-later
"""The modes that the overhead benchmark compares.

One Debian guest boots once and is saved. Each mode loads that state into its
own QEMU. Only one mode runs at a time.
"""

import contextlib
import os
import re
import shutil
import socket
import tempfile
import time
import uuid

from bench.common import run, use_tls
from kmrtest import build
from kmrtest.engine import colo
from kmrtest.engine.machine import Machine
from kmrtest.engine.network import CLIENT_IP, GUEST_IP
from kmrtest.engine.qtest import FIRMWARE
from kmrtest.engine.tls import Keys
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

SHELL_PORT = 7000  # see ../guest/debian
BOOT_S = 600  # enough for nested KVM under emulation
ANSWER_S = 120
PERIOD_MS = 25  # as in the paper on Remus
CMDLINE = ("root=/dev/vda rw console=ttyS0 quiet no_timer_check net.ifnames=0 "
           f"ip={GUEST_IP}::{CLIENT_IP}:255.255.255.0::eth0:none "
           "systemd.wants=shell.socket systemd.wants=nginx.service")
SOURCE = build.TESTS / "bench/workload.c"
SET_UP = """cd /var/tmp
cat >workload.c <<'END'
{source}
END
gcc -O2 -D_GNU_SOURCE -o workload workload.c &&
dd if=/dev/urandom of=/dev/shm/filled bs=1M count=128 status=none &&
systemd-run -r ./workload serve &&
dd if=/dev/urandom of=data bs=1M count=64 status=none &&
until /usr/lib/postgresql/*/bin/pg_isready -q; do sleep 1; done && sync"""


def make_network(link_mbit):
    """Only the streams use the loopback device."""
    with contextlib.suppress(FileNotFoundError), \
            open("/proc/sys/net/ipv6/conf/default/disable_ipv6", "w") as file:
        file.write("1")
    if link_mbit:
        run("tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate",
            f"{link_mbit}mbit", "burst", "128kb", "latency", "20ms")
    run("ip", "link", "add", "br0", "address", "52:54:00:00:00:01", "up",
        "type", "bridge", "forward_delay", "0")
    run("ip", "address", "add", CLIENT_IP + "/24", "dev", "br0")


def loopback_bytes():
    with open("/proc/thread-self/net/dev") as file:
        return int(re.search(r"\blo: *(\d+)", file.read())[1])


def wait_migration(machine, wanted):
    def is_there():
        answer = machine.command("query-migrate")
        if answer.get("status") == "failed":
            raise QemuError(f"{machine.name}: {answer.get('error-desc')}")
        return answer.get("status") == wanted
    wait_for("the migration", is_there, BOOT_S)


class Saved:
    """The guest after its boot: its disk and its state."""

    def __init__(self, directory, debian, emulator, accel, vcpus, gib):
        self.directory = directory
        self.arguments = [
            "-nodefaults", "-display", "none", "-msg", "timestamp=on",
            "-name", "overhead,debug-threads=on",  # for perf
            # with q35, COLO's secondary fails an assertion
            "-M", "pc", "-accel", accel, "-smp", str(vcpus), "-m", f"{gib}G",
            *(["-cpu", "host"] if accel.startswith("kvm") else []),
            *FIRMWARE,
            "-kernel", debian + "/vmlinuz", "-initrd", debian + "/initrd",
            "-append", CMDLINE, "-device", "virtio-blk-pci,id=vda,drive=disk",
            "-device", "virtio-net-pci,netdev=net,romfile="]
        self.disk = debian + "/disk"
        first = Unprotected(self, emulator)
        self.disk = first.copy_disk()
        self.state = first.directory + "/state"
        first.primary = first.start(first.drive(self.disk), "-S")
        try:
            with first.running(BOOT_S):
                first.execute(SET_UP.format(source=SOURCE.read_text()), BOOT_S)
            first.migrate("file:" + self.state)
            wait_migration(first.primary, "completed")
        finally:
            first.primary.kill()


class Unprotected:
    """Runs the guest in one QEMU. All other modes derive from this one."""

    taps = 0
    answer_s = ANSWER_S
    stops_clock = False  # whether a checkpoint stops the guest's clock
    trace = ()  # the trace points that measure a freeze
    unprotected_s = None  # from the standby's start until it is in sync

    def __init__(self, saved, emulator):
        self.saved = saved
        self.emulator = emulator
        self.directory = tempfile.mkdtemp(dir=saved.directory)
        self.machines = []
        self.primary = self.shell = self.answers = None

    def copy_disk(self, directory=None):
        path = f"{directory or self.directory}/disk{len(self.machines)}"
        run("cp", "--sparse=always", self.saved.disk, path)
        run("sync", path)
        return path

    @staticmethod
    def drive(path):
        return ["-blockdev",
                f"file,node-name=disk,filename={path},cache.direct=on"]

    def start(self, drive, *more):
        Unprotected.taps += 1
        tap = f"tap{self.taps}"
        machine = Machine(f"qemu{len(self.machines)}", self.directory, [
            self.emulator, *self.saved.arguments, *drive, "-netdev",
            f"tap,id=net,ifname={tap},script=no,downscript=no", *more])
        machine.tap = tap
        run("ip", "link", "set", tap, "up")
        self.machines.append(machine)
        return machine

    def load(self, drive, *more):
        self.primary = self.start(drive, *more, "-S", "-incoming",
                                  "file:" + self.saved.state)
        wait_migration(self.primary, "completed")

    def migrate(self, uri):
        self.primary.command("migrate-set-parameters", max_bandwidth=1 << 40)
        self.primary.command("migrate", uri=uri)

    def migrate_to(self, other):
        uri = f"tcp:127.0.0.1:{20000 + self.taps}"
        other.command("migrate-incoming", uri=uri)
        self.migrate(uri)

    def begin(self):
        self.load(self.drive(self.copy_disk()))

    def resume(self):
        self.primary.command("cont")

    def pause(self):
        self.primary.command("stop")

    def _connect(self):
        try:
            self.shell = socket.create_connection((GUEST_IP, SHELL_PORT), 5)
        except OSError:
            return False
        self.answers = self.shell.makefile()
        return True

    @contextlib.contextmanager
    def running(self, seconds=20):
        """All guests have one address: only this one is on the bridge."""
        run("ip", "link", "set", self.primary.tap, "master", "br0")
        try:
            self.resume()
            if not self.shell:
                wait_for("the guest's first answer", self._connect, seconds)
            self.execute("cd /var/tmp", seconds)
            yield
            # A late acknowledgement would reach the next guest.
            self.shell.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
            self.pause()
        finally:
            run("ip", "link", "set", self.primary.tap, "nomaster")

    def execute(self, command, seconds=None):
        """Returns a command's output, and the guest's seconds per ours."""
        self.shell.settimeout(seconds or self.answer_s)
        began = time.monotonic()
        self.shell.sendall(
            f"t=$EPOCHREALTIME; {{ {command}\n}} &>/run/out; code=$?; "
            "mapfile -t o </run/out; "
            'printf "%s\\n" "${o[@]}" "end $code $t $EPOCHREALTIME"\n'.encode())
        text = ""
        for line in self.answers:
            if end := re.match(r"end (\d+) (\S+) (\S+)$", line):
                if end[1] != "0":
                    break
                return text, ((float(end[3]) - float(end[2])) /
                              (time.monotonic() - began))
            text += line
        raise QemuError(f"in the guest, {command[:40]!r} failed: {text}")

    def counts(self):
        """Returns the totals of checkpoints, pages and bytes, if known."""
        return None

    def link_bytes(self):
        return (self.counts() or [0])[-1]

    def packet_bytes(self, action):
        """Runs `action`, and returns the bytes of packets in checkpoints."""
        action()

    def _set_trace(self, enable):
        for name in self.trace:
            self.primary.command("trace-event-set-state", name=name,
                                 enable=enable)

    def traced(self, action):
        """Returns [{step: microseconds}] for the checkpoints of `action`."""
        with open(f"{self.directory}/{self.primary.name}.stderr") as file:
            file.seek(0, os.SEEK_END)
            self._set_trace(True)
            action()
            self._set_trace(False)
            return self.read_trace(file.read())

    def cpu_s(self):
        return [machine.cpu_s() for machine in self.machines]

    def last_errors(self):
        prefix = os.path.basename(self.emulator) + ": "
        return [line.partition(prefix)[2] for machine in self.machines
                for line in machine.stderr_text().splitlines()[-2:]
                if prefix in line]

    def end(self):
        for machine in self.machines:
            machine.kill()
        shutil.rmtree(self.directory)


class Shared(Unprotected):
    """Protects the guest. Both QEMUs use the same image."""

    trace = "kemari_checkpoint", "kemari_acknowledged", "kemari_released"
    replicated = False
    compressed = False
    settings = {}

    def standby_disk(self, disk):
        return self.copy_disk() if self.replicated else disk

    def begin(self):
        disk = self.copy_disk()
        self.load(self.drive(disk))
        drive = self.drive(self.standby_disk(disk))
        began = time.monotonic()
        standby = self.start(drive, "-incoming", "defer")
        self.primary.command("cont")
        for one, other in (standby, self.primary), (self.primary, standby):
            disks = {"data_id": str(uuid.uuid4())} if self.replicated else {}
            one.command("x-kemari-prepare", instance=one.instance, generation=1,
                        peer=other.instance, **disks, **self.settings)
            one.enable_kemari()
        if self.compressed:
            self.primary.command("x-kemari-compress")
        use_tls(self.directory, self.primary, standby)
        self.migrate_to(standby)
        self.primary.wait_state("protected", "none", timeout=BOOT_S)
        self.unprotected_s = time.monotonic() - began
        self.pause()

    def pause(self):
        self.counts()  # This rejects a sample in which protection was lost.
        super().pause()

    def counts(self):
        now = self.primary.kemari()
        if now["state"] != "protected":
            raise QemuError(f"not protected: {now.get('reason')}")
        return now["checkpoints"], now["pages"], now["bytes"]

    def packet_bytes(self, action):
        standby = self.machines[1]
        start = len(standby.stderr_text())
        standby.command("trace-event-set-state", name="kemari_received",
                        enable=True)
        action()
        standby.command("trace-event-set-state", name="kemari_received",
                        enable=False)
        return sum(map(int, re.findall(r"(?m)kemari_received .*?(\d+)\D*$",
                                       standby.stderr_text()[start:])))

    @staticmethod
    def read_trace(text):
        found = []
        for steps in re.findall(r"in (\d+) us, pause (\d+) copy (\d+) "
                                r"devices (\d+) resume (\d+) us", text):
            before, pause, copy, devices, resume = map(int, steps)
            found.append({"freeze": before + pause + copy + devices + resume,
                          "pause": pause, "copy": copy, "devices": devices,
                          "resume": resume})
        for step, point in (("acknowledgement", "kemari_acknowledged"),
                            ("output held", "kemari_released")):
            found += [{step: int(us)}
                      for us in re.findall(point + r" .* (\d+) us", text)]
        return found


class Replicated(Shared):
    replicated = True


class Compressed(Replicated):
    compressed = True


class Spare(Replicated):
    """Also feeds a permanent spare, at kemarid's default rate."""

    def begin(self):
        super().begin()
        spare = self.start(self.drive(self.copy_disk()), "-incoming", "defer")
        keys = Keys("psk", self.directory + "/feed")
        uri = f"tcp:127.0.0.1:{20000 + self.taps}"
        spare.command("x-kemari-prepare", instance=spare.instance, generation=1,
                      peer=self.primary.instance, data_id=str(uuid.uuid4()))
        spare.command("x-kemari-spare", uri=uri,
                      tls_creds=keys.add(spare, "server"))
        self.primary.command("x-kemari-feed", spare=spare.instance, uri=uri,
                             tls_creds=keys.add(self.primary, "client"),
                             max_bandwidth=200 << 20)
        wait_for("the first round", self._is_following, BOOT_S)

    def _is_following(self):
        return self.primary.kemari()["spare"]["state"] == "following"

    def resume(self):
        if not self._is_following():
            raise QemuError("the spare was lost")
        super().resume()


class ReplicatedTmpfs(Replicated):
    """The standby's image is in memory. So it leaves the primary's disk alone,
    as on two hosts. O_DIRECT on tmpfs needs Linux 6.6."""

    tmpfs = None

    def standby_disk(self, _):
        directory = tempfile.mkdtemp(dir=self.saved.directory)
        run("mount", "-t", "tmpfs", "standby", directory)
        self.tmpfs = directory
        return self.copy_disk(directory)

    def end(self):
        super().end()
        if self.tmpfs:
            run("umount", self.tmpfs)


class Period(Shared):
    settings = {"interval_ms": PERIOD_MS, "min_interval_ms": PERIOD_MS}


class Colo(Unprotected):
    """As in QEMU's docs/COLO-FT.txt. Both guests run. COLO starts a guest that
    was stopped, so its processes are stopped instead."""

    answer_s = 40  # Without our fix, COLO hangs.
    stops_clock = True
    trace = ("colo_vm_state_change",)

    def begin(self):
        setup = colo.Setup(self.directory, drive="disk", netdev="net")
        self.load(setup.primary_arguments(self.copy_disk()))
        secondary = self.start(setup.secondary_arguments(self.copy_disk()))
        setup.connect(self.primary, secondary)
        self.primary.command("cont")
        self.migrate_to(secondary)
        wait_migration(self.primary, "colo")
        self.pause()

    def link_bytes(self):
        """This includes the few idle checkpoints of the other modes."""
        return loopback_bytes()

    def resume(self):
        for machine in self.machines:
            machine.thaw()

    def pause(self):
        if self.primary.command("query-colo-status")["mode"] != "primary":
            raise QemuError("COLO has ended")
        for machine in self.machines:
            machine.freeze()

    def traced(self, action):
        """A writer causes no checkpoints here. Rare ones would be large, and
        so their freeze would be unfairly long."""
        before = self.primary.command("query-migrate-parameters")
        self.primary.command("migrate-set-parameters", x_checkpoint_delay=5)
        found = super().traced(action)
        self.primary.command("migrate-set-parameters",
                             x_checkpoint_delay=before["x-checkpoint-delay"])
        return found

    @staticmethod
    def read_trace(text):
        return [{"freeze": round((float(end) - float(begin)) * 1e6)}
                for begin, end in re.findall(
                    r"@([\d.]+):.*'run' => 'stop'\n\d+@([\d.]+):.*'run'", text)]
