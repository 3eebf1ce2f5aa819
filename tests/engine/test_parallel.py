# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills a guest whose two vCPUs run at once, under this machine's own KVM.

Only here do vCPUs, the disk and the engine's threads write and read the same
pages at native speed. The guest is parallel.c.
"""

import contextlib
import os
import random
import struct
import subprocess
import time
from pathlib import Path

import pytest

from kmrtest.engine import bare_metal, nbd
from kmrtest.engine.chain import Chain
from kmrtest.engine.kept import keep_for, open_ram
from kmrtest.engine.machine import PAGE, dirty_ring_sizes
from kmrtest.qmp import QemuError
from kmrtest.wait import Timeout, wait_for

pytestmark = pytest.mark.timeout(1800)

MIB = 1 << 20
MEMORY_MIB = 64
# These are as in parallel.c.
AREA, DISK_BYTES, DISK_SLOT = 8 * MIB, 64 * MIB, 5
COUNTERS = [4 * MIB + cpu * PAGE for cpu in range(2)]
READS, HAS_STARTED = 8, COUNTERS[0] + 12  # in struct counters
LOGS = {"bitmap": "kvm", "dirty_ring": "kvm,dirty-ring-size=16384"}
BOOT_S = 20


@pytest.fixture(scope="module")
def firmware(tmp_path_factory):
    path = tmp_path_factory.mktemp("parallel") / "firmware"
    subprocess.run(
        [os.environ.get("CC", "gcc"), "-O2", "-Wall", "-Werror", "-nostdlib",
         "-static", "-no-pie", "-fno-pie", "-ffreestanding",
         "-fno-stack-protector", "-fno-asynchronous-unwind-tables",
         "-mgeneral-regs-only", "-Wa,-mx86-used-note=no",
         "-Wl,--build-id=none,--oformat=binary,-N,-Ttext=0xf0000",
         "-Wl,--section-start=.reset=0xffff0", "-o", path,
         *(Path(__file__).with_name(f"parallel.{end}") for end in "Sc")],
        check=True)
    return path


@pytest.fixture
def boot(qemu, firmware, workdir):
    """Returns a function that starts the guest, or skips the test."""
    def start(log):
        if len(os.sched_getaffinity(0)) < 2:
            pytest.skip("this machine has one CPU")
        try:
            guest = Chain(
                qemu, "-accel", LOGS[log], "-cpu", "qemu64,-pni", "-smp", "2",
                "-m", str(MEMORY_MIB), "-bios", firmware, *keep_for(),
                "-global", "apic-common.vapic=off", "-blockdev",
                "nbd,node-name=disk,read-only=on,server.type=unix,"
                f"server.path={disk.socket}", "-device",
                f"virtio-blk-pci,drive=disk,addr={DISK_SLOT},"
                "disable-modern=on,num-queues=2,queue-size=1024")
            wait_for("the guest to reach ring 3",
                     lambda: any(guest.primary.memory(1, HAS_STARTED)), BOOT_S)
        except (QemuError, Timeout) as error:
            if isinstance(error, QemuError) and "kvm" not in str(error).lower():
                raise
            pytest.skip(f"this machine's KVM cannot run the guest: {error}")
        maps = Path(f"/proc/{guest.primary.process.pid}/maps").read_text()
        if log == "dirty_ring" and not dirty_ring_sizes(maps):
            pytest.skip("this machine's KVM has no dirty ring")
        assert_memory_is_right(guest)
        return guest

    # With this delay, reads are in flight in most checkpoints.
    with contextlib.closing(nbd.Server(
            workdir, "disk", "-r", "--filter=delay", "pattern",
            str(DISK_BYTES), "rdelay=1ms")) as disk:
        yield start


def assert_memory_is_right(guest):
    """The second check from now is the first one that reads all afresh."""
    def checks():
        counts = [bare_metal.counters(guest.primary, at) for at in COUNTERS]
        assert not any(errors for _, errors in counts), "the memory is wrong"
        return [done for done, _ in counts]

    before = checks()
    wait_for("both vCPUs to check their memory", lambda: all(
        now >= was + 2 for was, now in zip(before, checks())), 60, 0.02)


def disk_reads(guest):
    return [struct.unpack("<I", guest.primary.memory(4, at + READS))[0]
            for at in COUNTERS]


@pytest.mark.ci
@pytest.mark.parametrize("log", LOGS)
def test_takeovers_lose_nothing(boot, log, runs, seed, record_property):
    rng = random.Random(seed)
    guest = boot(log)
    for _ in range(runs or 3):
        reads = disk_reads(guest)
        guest.protect(interval_ms=rng.choice((1, 5, 20, 100)))
        time.sleep(rng.uniform(0.02, 0.4))
        info = guest.primary.kemari()
        assert info["state"] == "protected", info["reason"]
        guest.fail_over()
        assert_memory_is_right(guest)
        assert all(now > was for was, now in zip(reads, disk_reads(guest)))
    record_property("disk_reads", sum(disk_reads(guest)))


@pytest.mark.ci
def test_word_that_is_left_out_is_noticed(boot):
    """One word of the standby keeps its value from an earlier checkpoint."""
    def word():
        return os.pread(ram.fileno(), 8, AREA)

    guest = boot("bitmap")
    guest.protect()
    with open_ram(guest.standby) as ram:
        earlier = word()
        wait_for("the word to change", lambda: word() != earlier, 60)
        guest.kill()
        os.pwrite(ram.fileno(), earlier, AREA)
    guest.take_over()

    with pytest.raises(AssertionError, match="the memory is wrong"):
        assert_memory_is_right(guest)
