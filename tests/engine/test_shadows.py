# SPDX-License-Identifier: GPL-2.0-or-later
"""The standby's RAM stays equal, although it gets only the changed words.

The guest is tally.S, whose memory shows at any checkpoint if a word is missing.
"""

import array
import random
import time
from pathlib import Path

import pytest

from kmrtest.engine import balloon, bare_metal, qtest, series
from kmrtest.engine.chain import Chain
from kmrtest.engine.kept import FREE, keep_for
from kmrtest.engine.machine import PAGE, assert_same_memory
from kmrtest.engine.qtest import INCOMING, poll
from kmrtest.engine.recording import CHECK_BYTES, Recorder, replay
from kmrtest.engine.replicated import BLOCK, IN, MIB, OUT, Vm, two_nodes
from kmrtest.engine.spare import SpareVm
from kmrtest.plugin.nested import on_hosts
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.parallel

AREAS, AREA_BYTES, COUNTS, HOT_PAGES = 8 * MIB, 2 * MIB, 15 * MIB, 32
VCPUS, MEMORY_MIB = 3, 64
LOGS = {"bitmap": "kvm", "ring": "kvm,dirty-ring-size=4096"}


def guest_arguments(qemu, vcpus, stores=256, tick_ms=1, cold_percent=6,
                    areas=AREAS):
    bios = bare_metal.assemble(
        Path(__file__).with_name("tally.S"), qemu.path("bios"), bare_metal.ROM,
        AREAS=areas, AREA_BYTES=AREA_BYTES, COUNTS=COUNTS, STORES=stores,
        HOT_BYTES=HOT_PAGES * PAGE, TICK_NS=tick_ms * 10**6,
        COLD_SHARE=(cold_percent << 32) // 100)
    return ["-bios", bios, "-smp", str(vcpus),
            "-global", "apic-common.vapic=off"]


def counts(machine, vcpus):
    return array.array("I", machine.memory(4 * vcpus, COUNTS))


def wait_for_stores(machine, vcpus):
    before = counts(machine, vcpus)
    poll("each vCPU to write",
         lambda: all(map(int.__ne__, counts(machine, vcpus), before)))


def assert_tallies(machine, vcpus):
    """The guest does not run. A vCPU may be between its two increments."""
    for cpu, count in enumerate(counts(machine, vcpus)):
        area = machine.memory(AREA_BYTES, AREAS + cpu * AREA_BYTES)
        lost = count - sum(array.array("I", area))
        assert lost in (0, -1), f"vCPU {cpu} has lost {lost} increments"


class BusyVm(SpareVm):
    """Has a balloon, and a trial load every 100 ms."""

    def __init__(self, qemu, seed):
        super().__init__(qemu, 4 * MIB, MEMORY_MIB, seed=seed, arguments=[
            *guest_arguments(qemu, VCPUS), *keep_for(), *balloon.DEVICE])

    def prepare(self, node, **settings):
        super().prepare(node, trial_ms=100, staging=64 * MIB, **settings)

    def free_range(self, max_mib):
        size = self.rng.randrange(PAGE, max_mib * MIB, PAGE)
        return self.rng.randrange(FREE, MEMORY_MIB * MIB - size, PAGE), size

    def burst(self):
        """This replaces shadows, and may need a scan while the guest runs."""
        at, size = self.free_range(self.rng.choice((1, 1, 4, 44)))
        self.primary.bus("memset", at, size, self.rng.randrange(3))

    def dma(self):
        self.complete((IN, self.rng.randrange(0, 3 * MIB, BLOCK), MIB))
        # The guest changes the source of this write all the time.
        self.submit((OUT, self.rng.randrange(0, 3 * MIB, BLOCK), 4 * BLOCK),
                    source=AREAS + self.rng.randrange(HOT_PAGES) * PAGE)
        self.wait_done()

    def inflate(self):
        """The balloon takes pages that have shadows, and zeroes them."""
        bus, (at, _) = self.primary.bus, self.free_range(1)
        bus("memset", at, PAGE, 7)
        self.wait_committed()
        balloon.inflate(bus, [at])

    def work(self):
        for _ in range(3):
            self.rng.choice((self.burst, self.dma, self.inflate))()

    def assert_same_ram(self):
        primary = self.primary.machine
        primary.command("stop")
        primary.wait_checkpoints(3)
        # A trial load changes the standby's RAM only within its main loop.
        assert_same_memory(primary, self.standby.machine, MEMORY_MIB)
        primary.command("cont")
        self.wait_committed()


def kill_repeatedly(qemu, seed, kills, before_work=lambda: None):
    vm = BusyVm(qemu, seed)
    for _ in range(kills):
        vm.add_spare()
        wait_for_stores(vm.primary.machine, VCPUS)
        before_work()
        vm.work()
        vm.assert_same_ram()
        vm.burst()
        time.sleep(vm.rng.uniform(0, 0.02))
        vm.primary.kill()
        standby = vm.standby.machine
        event = standby.wait_state("primary-lost", "failed")
        assert event["state"] == "primary-lost", event["reason"]
        assert_tallies(standby, VCPUS)
        vm.take_over()
        vm.swap_roles()
        vm.switch()


@pytest.fixture
def tcg(monkeypatch):
    monkeypatch.setattr(qtest, "QTEST", ("-accel", "tcg"))


@pytest.mark.ci
@pytest.mark.timeout(3600)
def test_random_kills(qemu, tcg, seed, runs):
    kill_repeatedly(qemu, seed, runs or 3)


def take_over_repeatedly(qemu, accel, seed, count, before_work=lambda: None):
    stores = 4096 if accel == "tcg" else 32
    guest = Chain(qemu, "-accel", accel, "-m", "16",
                  *guest_arguments(qemu, 2, stores, tick_ms=20))
    rng = random.Random(seed)
    for _ in range(count):
        guest.protect(interval_ms=10)
        guest.primary.wait_checkpoints(2)
        before_work()
        guest.primary.wait_checkpoints(rng.randrange(2, 20))
        wait_for_stores(guest.primary, 2)
        if rng.random() < 0.5:
            guest.primary.command("stop")
            guest.primary.wait_checkpoints(3)
            assert_same_memory(guest.primary, guest.standby, 16)
            guest.primary.command("cont")
            guest.primary.wait_checkpoints(3)
        guest.kill()
        assert_tallies(guest.standby, 2)
        guest.take_over()


@on_hosts("amd", "intel")
@pytest.mark.parametrize("log", LOGS)
@pytest.mark.timeout(1800)
def test_takeovers_under_kvm(qemu, host, log, seed, runs):
    take_over_repeatedly(qemu, LOGS[log], seed, runs or 3)


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("campaign", ["kills", "takeovers"])
def test_omitted_word_is_noticed(qemu, tcg, workdir, monkeypatch, campaign):
    """The tests above fail if one word of a rarely changed page is missing."""
    qemu.emulator = series.run_build(
        "--patch", series.DIRECTORY / "debug/omissions.patch")
    omit = workdir / "omit"
    monkeypatch.setenv("KEMARI_OMIT", str(omit))

    def arm():
        omit.write_text(f"word {AREAS // PAGE + HOT_PAGES}")

    with pytest.raises((AssertionError, QemuError),
                       match="differ|increments|wrong checksum"):
        if campaign == "kills":
            kill_repeatedly(qemu, 1, 5, arm)
        else:
            take_over_repeatedly(qemu, "tcg", 1, 5, arm)


def faults(machine):
    return sum(each["value"]
               for vcpu in machine.command("query-stats", target="vcpu")
               for each in vcpu["stats"] if each["name"] == "pf_fixed")


@pytest.mark.nested_kvm("amd")
@pytest.mark.parametrize("log", LOGS)
def test_hot_pages_stay_writable(qemu, log, record_property):
    """Intel's PML would log the writes without a fault."""
    guest = Chain(qemu, "-accel", LOGS[log], "-m", "16",
                  *guest_arguments(qemu, 2, tick_ms=20, cold_percent=1))
    guest.protect(interval_ms=20)
    primary = guest.primary
    wait_for_stores(primary, 2)
    before = faults(primary), primary.kemari()["pages"], sum(counts(primary, 2))
    primary.wait_checkpoints(100, timeout=qtest.TIMEOUT_S)
    now = faults(primary), primary.kemari()["pages"], sum(counts(primary, 2))
    n_faults, pages, stores = map(int.__sub__, now, before)
    record_property("faults_per_1000_stores", 1000 * n_faults // stores)
    assert n_faults < 0.3 * pages


@pytest.mark.nested_kvm("amd")
def test_display_leaves_the_rings_alone(qemu, monkeypatch, record_property):
    """It still shows each write. This guest's area is its video memory."""
    monkeypatch.setattr(qtest, "QTEST", ())
    vram, refreshes, bus = 0xe0000000, 100, qemu.bus()
    arguments = ["-accel", LOGS["ring"], "-m", "16", "-device",
                 "VGA,addr=5,romfile=,vgamem_mb=2",
                 *guest_arguments(qemu, 1, tick_ms=5, areas=vram)]
    primary = qemu.start(*arguments, *bus.arguments, "-S")
    bus.write_config(5, 0, {0x10: vram, 0x04: 3})
    # The screen has a copy of the pixels only if it converts them.
    qtest.enable_vbe(bus, bits=8)
    bus("outb", 0x3c0, 0x20)
    for value in range(3 * 256):
        bus("outb", 0x3c9, value // 3 % 2 * 63)
    primary.command("cont")
    qtest.synchronize(qemu, primary, qemu.start(*arguments, *INCOMING))
    picture = Path(qemu.path("screen.ppm"))

    def protections():
        return primary.kemari()["shadows"]["protections"]

    primary.command("trace-event-set-state", name="kvm_dirty_ring_reap",
                    enable=True)
    began, before = time.monotonic(), protections()
    for _ in range(refreshes):
        wait_for_stores(primary, 1)
        primary.command("screendump", filename=picture)
    primary.command("stop")
    primary.command("screendump", filename=picture)

    resets = primary.stderr_text().count("kvm_dirty_ring_reap ")
    record_property("resets", resets)
    # QEMU's reaper resets the rings once per second.
    assert resets <= protections() - before + time.monotonic() - began + 3
    pixels = primary.memory(640 * 400, vram)
    shown = picture.read_bytes()[-3 * len(pixels)::3]
    assert any(shown)
    assert bytes(map(bool, shown)) == bytes(each % 2 for each in pixels)


@pytest.mark.ci
def test_damaged_change_never_reaches_ram(qemu):
    a, b = two_nodes(qemu)
    vm, recorder, data = Vm(a), Recorder(), b"a changed word, and another"
    vm.prepare(b)
    recorder.connect(a.machine, b.machine)
    vm.confirm()
    a.bus.write(8 * MIB, data)
    vm.wait_committed()
    stream = recorder.finish()
    b.kill()
    b.start(*INCOMING)

    event = replay(stream.replace(data, data.upper()), b.machine,
                   data_id=b.data_id)

    assert "CRC mismatch" in event["reason"]
    assert b.machine.memory(PAGE, 8 * MIB) == bytes(PAGE)


@pytest.mark.ci
def test_only_changed_words_are_sent(qemu):
    a, b = two_nodes(qemu)
    vm, pages = Vm(a), 300
    vm.protect(b, interval_ms=100)
    a.bus("memset", 8 * MIB, pages * PAGE, 1)
    vm.wait_committed()
    before = a.machine.kemari()
    for page in range(pages):
        a.bus("writeb", 8 * MIB + page * PAGE + page, 2)
    vm.wait_committed()
    after = a.machine.kemari()
    checkpoints = after["checkpoints"] - before["checkpoints"]
    assert after["pages"] - before["pages"] == pages
    checks = CHECK_BYTES * b.machine.kemari()["shadows"]["checked"]
    assert (after["bytes"] - before["bytes"]
            < 22 * pages + 1000 * checkpoints + checks)
    assert_same_memory(a.machine, b.machine, a.memory_mib)
