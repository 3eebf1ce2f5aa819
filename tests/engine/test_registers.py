# SPDX-License-Identifier: GPL-2.0-or-later
"""Registers, timers and IPIs survive takeovers. The guest is registers.S."""

import random
import re
import struct
import time
from pathlib import Path

import pytest

from kmrtest.engine import bare_metal, nested, trial
from kmrtest.engine.chain import Chain
from kmrtest.engine.qtest import TIMEOUT_S
from kmrtest.plugin.nested import on_hosts
from kmrtest.wait import wait_for

pytestmark = pytest.mark.timeout(1800)

AREA, AREA_SIZE, XSAVE_AREA, VALUES = 0x20000, 0x8000, 0x1000, 0x2000
# The error code of an MSR is its index.
ERRORS = {"BAD_REGISTER": 1, "BAD_VECTOR_REGISTER": 2, "BAD_DEBUG_REGISTER": 3,
          "BAD_VMCS": 4, "BAD_TSC": 5, "BAD_PAGE": 6, "BAD_IPI_COUNT": 7}
MSR_STAR = 0xc0000081
FEATURES = {"HAS_AVX": 4, "HAS_AVX512": 0xe0, "HAS_TSC_DEADLINE": 0x100,
            "HAS_VMX": 0x200, "HAS_SVM": 0x400}
HOST_FEATURES = {
    "amd": {"HAS_AVX", "HAS_TSC_DEADLINE", "HAS_SVM"},
    "intel": {"HAS_AVX", "HAS_AVX512", "HAS_TSC_DEADLINE", "HAS_VMX"}}
ROUND_MS = 40
TAKEOVERS = 20
LOGS = {"bitmap": "kvm", "dirty_ring": "kvm,dirty-ring-size=1024"}


def host_mhz():
    info = Path("/proc/cpuinfo").read_text()
    return int(re.search(r"cpu MHz\s*: (\d+)", info)[1])


@pytest.fixture(scope="module")
def arguments(tmp_path_factory):
    firmware = bare_metal.assemble(
        Path(__file__).with_name("registers.S"),
        tmp_path_factory.mktemp("registers") / "firmware", bare_metal.ROM,
        AREA=AREA, AREA_SIZE=AREA_SIZE, XSAVE_AREA=XSAVE_AREA, VALUES=VALUES,
        ROUND_NS=ROUND_MS * 10**6, ROUND_TICKS=ROUND_MS * 1000 * host_mhz(),
        **ERRORS, **FEATURES)
    return ("-bios", firmware, "-smp", "2", "-m", "12", "-no-reboot",
            "-cpu", "host", "-global", "apic-common.vapic=off")


def assert_runs(machine):
    for area in AREA, AREA + AREA_SIZE:
        bare_metal.assert_iterates(machine, 2, area, 60)


def start(qemu, arguments, log):
    guest = Chain(qemu, "-accel", LOGS[log], *arguments)
    assert_runs(guest.primary)
    found, = struct.unpack("<8xI", guest.primary.memory(12, AREA))
    assert {name for name, bits in FEATURES.items()
            if found & bits} == HOST_FEATURES[nested.vendor()]
    return guest


def registers(machine):
    return machine.hmp("info registers -a").splitlines()


def kill_running(guest, rng):
    guest.protect()
    guest.primary.wait_committed()
    time.sleep(rng.uniform(0, 0.2))
    guest.fail_over()
    assert_runs(guest.primary)


def kill_paused(guest, rng):
    """Only a paused primary has the state of its last checkpoint."""
    guest.protect()
    time.sleep(rng.uniform(0.2, 0.5))
    guest.primary.command("stop")
    guest.primary.wait_committed()
    memory, before = trial.ram_blocks(guest.primary), registers(guest.primary)
    guest.fail_over()
    assert not [name for name, data in trial.ram_blocks(guest.primary).items()
                if data != memory[name]]
    assert registers(guest.primary) == before
    guest.primary.command("cont")
    assert_runs(guest.primary)


@pytest.mark.nested_kvm
def test_guest_finds_a_changed_register(qemu, arguments, workdir):
    """One bit is flipped in a saved state."""
    source = start(qemu, arguments, "bitmap").primary

    def pause_in_sleep():
        source.command("cont")
        assert_runs(source)
        source.command("stop")
        return "HLT=1" in source.hmp("info registers")

    wait_for("the first vCPU to sleep", pause_in_sleep, TIMEOUT_S)
    path = workdir / "state"
    source.command("migrate", uri=f"file:{path}")
    wait_for("the saved state", lambda: source.command(
        "query-migrate")["status"] == "completed", TIMEOUT_S)
    state = path.read_bytes()
    for offset, error in ((XSAVE_AREA + 576, ERRORS["BAD_VECTOR_REGISTER"]),
                          (VALUES, ERRORS["BAD_DEBUG_REGISTER"]),
                          (VALUES + 4 * 8, MSR_STAR)):
        value = source.memory(8, AREA + offset)[::-1]  # The file is big-endian.
        assert value in state
        path.write_bytes(state.replace(value,
                                       value[:7] + bytes([value[7] ^ 1])))
        target = qemu.start("-accel", "kvm", *arguments,
                            "-incoming", f"file:{path}")
        wait_for("the load", lambda: target.run_state() == "paused", TIMEOUT_S)
        target.command("cont")
        with pytest.raises(AssertionError, match=rf"the error {error}\b"):
            assert_runs(target)
        target.kill()


@pytest.mark.parametrize("log", LOGS)
@pytest.mark.parametrize("kill", [kill_paused, kill_running])
@on_hosts("amd", "intel")
def test_takeovers(qemu, arguments, host, log, kill, runs, seed):
    guest, rng = start(qemu, arguments, log), random.Random(seed)
    for _ in range(runs or TAKEOVERS):
        kill(guest, rng)


def tsc_ratios(machine):
    """Returns the factor by which KVM scales each vCPU's TSC."""
    vcpus = Path("/sys/kernel/debug/kvm").glob(f"{machine.process.pid}-*/vcpu*")
    return [int((vcpu / "tsc-scaling-ratio").read_text()) / 2**48
            for vcpu in vcpus]


@pytest.mark.nested_kvm("intel")
def test_scaled_tsc(qemu, arguments, runs, seed):
    """The guest comes from a slower host. No standby is told its frequency."""
    guest, rng = start(qemu, arguments, "bitmap"), random.Random(seed)
    guest.primary.kill()
    guest.primary = qemu.start(
        "-accel", "kvm", *arguments,
        "-cpu", f"host,invtsc=off,tsc-frequency={host_mhz() * 750000}")
    assert_runs(guest.primary)
    for kill in (kill_running, kill_paused) * (runs or 2):
        kill(guest, rng)
        assert tsc_ratios(guest.primary) == pytest.approx([0.75] * 2, 0.01)


@pytest.mark.nested_kvm("intel,cpus=2")
@pytest.mark.parametrize("log", LOGS)
def test_pml_and_posted_interrupts(qemu, arguments, log, runs, seed):
    """KVM really uses both, and the vCPUs run at the same time."""
    guest, rng = start(qemu, arguments, log), random.Random(seed)
    guest.protect()
    for event in "kvm_pml_full", "kvm_apicv_accept_irq":
        with nested.trace(event) as trace:
            wait_for(event, lambda: event in trace(), 30, 0.5)
    guest.fail_over()
    for _ in range(runs or 3):
        kill_paused(guest, rng)
        kill_running(guest, rng)
