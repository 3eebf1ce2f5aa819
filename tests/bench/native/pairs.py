# SPDX-License-Identifier: GPL-2.0-or-later
"""Plays a trace in a QEMU that is unprotected, or has Kemari or COLO."""

import contextlib
import errno
import os
import re
import time
import uuid
import zlib
from pathlib import Path

from bench.common import use_tls
from bench.modes import wait_migration
from bench.native import traces
from kmrtest.engine import colo, network
from kmrtest.engine.machine import Machine
from kmrtest.engine.qtest import FIRMWARE, INCOMING
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

RAM_MIB = 2048
DISK_BYTES = 2 << 30
TIMEOUT_S = 120
POLL_S = 0.1  # Each poll costs the primary CPU time.
URI = "tcp:127.0.0.1:20000"


def numbers(value, name=""):
    """Returns the integers in a reply of QMP, by names like "hold-us.sum"."""
    if isinstance(value, dict):
        return {key: number for part, inner in value.items()
                for key, number in numbers(inner, f"{name}.{part}").items()}
    return {name[1:]: value} if type(value) is int else {}


def machine_busy_s():
    """Returns the time in which this machine's CPUs were busy or stolen."""
    with open("/proc/stat") as file:
        user, nice, system, _, _, *more = map(int, file.readline().split()[1:9])
    return (user + nice + system + sum(more)) / os.sysconf("SC_CLK_TCK")


def disk_digest(path):
    """Returns a checksum for each block that has more than zeros."""
    digests, zeros = {}, bytes(traces.PAGE)
    with open(path, "rb", buffering=0) as file:
        try:
            while True:
                begin = file.seek(file.tell(), os.SEEK_DATA)
                end = file.seek(begin, os.SEEK_HOLE)
                for at in range(begin, end, traces.PAGE):
                    block = os.pread(file.fileno(), traces.PAGE, at)
                    if block != zeros:
                        digests[at] = zlib.crc32(block)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
    return digests


class Unprotected:
    """One QEMU. `options` has vcpus and the arguments of x-replay-play."""

    uses_colo = False

    def __init__(self, emulator, directory, options):
        self.emulator = emulator
        self.directory = directory
        self.options = options
        self.machines = []
        self.disks = []
        self.peaks = {}

    @property
    def primary(self):
        return self.machines[0]

    def new_disk(self):
        path = self.directory / f"disk{len(self.disks)}"
        path.touch()
        os.truncate(path, DISK_BYTES)
        self.disks.append(path)
        return path

    def new_drive(self):
        return ["-blockdev", "file,node-name=disk,cache.direct=on,"
                f"filename={self.new_disk()}"]

    def start(self, *arguments):
        tap = f"tap{len(self.machines)}"
        self.machines.append(Machine(
            ("primary", "standby")[len(self.machines)], self.directory, [
                self.emulator, "-nodefaults", "-display", "none", *FIRMWARE,
                "-name", "native,debug-threads=on", "-M", "pc",
                "-accel", "qtest", "-smp", str(self.options.vcpus),
                "-m", str(RAM_MIB), "-mem-prealloc",
                "-device", "virtio-blk-pci,id=vda,drive=disk",
                "-device", "virtio-net-pci,netdev=net,romfile=", "-netdev",
                f"tap,id=net,ifname={tap},script=no,downscript=no",
                *arguments]))
        network.ip(f"link set {tap} up")
        return self.machines[-1]

    def start_primary(self):
        self.start(*self.new_drive())

    def protect(self):
        pass

    def check(self):
        """Raises an error if protection has ended."""

    def settle(self):
        """Waits until the standby has all that was played."""

    def engine_counters(self):
        return {}

    def counters(self):
        with open("/proc/thread-self/net/dev") as file:
            link_bytes = int(re.search(r"\blo: *(\d+)", file.read())[1])
        guest_s = self.primary.command("x-replay-query")["guest-ns"] / 1e9
        pid = self.primary.process.pid
        main_loop = Path(f"/proc/{pid}/task/{pid}/schedstat").read_text()
        return {**self.engine_counters(), "link-bytes": link_bytes,
                "guest-s": guest_s, "primary-s": self.primary.cpu_s() - guest_s,
                "machine-s": machine_busy_s(), "clock-s": time.monotonic(),
                "main-loop-s": int(main_loop.split()[0]) / 1e9,
                "standby-s": sum(each.cpu_s() for each in self.machines[1:])}

    def sample_memory(self):
        """VmHWM would include the trace, which the primary maps."""
        for machine in self.machines:
            name = f"{machine.name}-mib"
            kib = sum(map(machine.memory_kib, ("RssAnon", "RssShmem")))
            self.peaks[name] = max(self.peaks.get(name, 0),
                                   kib / 1024 - RAM_MIB)

    def play(self, trace, first, count):
        """Returns the results of x-replay-query."""
        options = self.options
        self.primary.command(
            "x-replay-play", path=str(trace.directory / "ticks"), first=first,
            count=count, clients=options.clients or trace.clients,
            busy_vcpus=options.busy_vcpus or options.vcpus,
            colo=self.uses_colo, fault_ns=options.fault_ns,
            instruction_ps=options.instruction_ps,
            round_trip_ns=options.round_trip_us * 1000)
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            time.sleep(POLL_S)
            self.sample_memory()
            results = self.primary.command("x-replay-query")
            if "wall-ns" in results:
                self.check()
                return results
        self.check()
        raise QemuError(f"{results['unfinished']} of {count} ticks are left "
                        f"after {TIMEOUT_S} s")

    def measure(self, trace, filler):
        """Returns the results, and what the counters have gained."""
        if (trace.directory / "memory").exists():
            self.primary.command("x-replay-load", TIMEOUT_S,
                                 path=str(trace.directory / "memory"))
        self.protect()
        first = int(trace.ticks * trace.warm_up)
        self.warm_up(filler)
        if first:
            self.play(trace, 0, first)
        before = self.counters()
        results = self.play(trace, first, trace.ticks - first)
        after = self.counters()
        gains = {name: after[name] - before.get(name, 0) for name in after}
        self.assert_equal()
        if not trace.replies or len(self.machines) == 1:
            results = {name: value for name, value in results.items()
                       if not name.startswith("hold-")}
        return {**gains, **results, **self.peaks,
                "operations": trace.count_operations(results)}

    def warm_up(self, filler):
        pass

    def assert_equal(self):
        self.settle()
        for machine in self.machines:
            machine.send("x-replay-digest")
        if len({machine.receive("x-replay-digest", TIMEOUT_S)
                for machine in self.machines}) > 1:
            raise QemuError("the standby's RAM differs")
        # The standby may acknowledge a write before it is on its disk.
        ours = disk_digest(self.disks[0])
        wait_for("equal disks", lambda: disk_digest(self.disks[-1]) == ours,
                 20, 0.2)


class Kemari(Unprotected):
    """Has TLS, replicated disks, and kemarid's `settings` for this guest."""

    def __init__(self, emulator, directory, options, settings):
        super().__init__(emulator, directory, options)
        self.settings = settings

    def protect(self):
        standby = self.start(*self.new_drive(), *INCOMING)
        for one, other in (standby, self.primary), (self.primary, standby):
            one.command("x-kemari-prepare", instance=one.instance, generation=1,
                        peer=other.instance, data_id=str(uuid.uuid4()),
                        **self.settings)
            one.enable_kemari()
        use_tls(self.directory, self.primary, standby)
        self.migrate()
        self.primary.wait_state("protected", "none", timeout=TIMEOUT_S)
        self.check()

    def migrate(self):
        self.machines[1].command("migrate-incoming", uri=URI)
        self.primary.command("migrate-set-parameters", max_bandwidth=1 << 40)
        self.primary.command("migrate", uri=URI)

    def warm_up(self, filler):
        """The caches of a pair that has run for long are full and resident."""
        self.play(filler, 0, filler.ticks)

    def check(self):
        info = self.primary.kemari()
        if info["state"] != "protected":
            raise QemuError(f"not protected: {info['reason']}")

    def settle(self):
        self.primary.wait_committed()

    def engine_counters(self):
        return numbers({**self.primary.kemari(),
                        "standby": self.machines[1].kemari()})


class Colo(Unprotected):
    """Each reply waits for a checkpoint. The secondary's guest is idle."""

    uses_colo = True
    migrate = Kemari.migrate

    def start_primary(self):
        self.setup = colo.Setup(self.directory, drive="disk", netdev="net")
        self.start(*self.setup.primary_arguments(self.new_disk()))

    def protect(self):
        secondary = self.start(*self.setup.secondary_arguments(self.new_disk()))
        self.setup.connect(self.primary, secondary)
        self.migrate()
        wait_migration(self.primary, "colo")
        self.settle()

    def check(self):
        if self.primary.command("query-colo-status")["mode"] != "primary":
            raise QemuError("COLO has ended")

    def settle(self):
        wait_for("both guests to run", lambda: all(
            each.run_state() == "running" for each in self.machines), TIMEOUT_S)


@contextlib.contextmanager
def started(pair):
    """Runs the primary of `pair`, in a network namespace of its own."""
    with network.namespace():
        Path("/proc/sys/net/ipv6/conf/default/disable_ipv6").write_text("1")
        try:
            pair.start_primary()
            yield pair
        except Exception:
            for machine in pair.machines:
                print(machine.summary())
            raise
        finally:
            for machine in pair.machines:
                machine.close()
