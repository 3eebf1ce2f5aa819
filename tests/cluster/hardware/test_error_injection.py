# SPDX-License-Identifier: GPL-2.0-or-later
"""Injects hardware errors into the kernel of the VM node that runs the guest.

Each record takes the whole way: tracefs, kemari-mced, kemarid, the engine.
"""

import re
import statistics
import time
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.lab import base, cluster, health, kemarid, nested, pair, vm
from kmrtest.wait import now_us, wait_for

HEALTHY, FAILING = nested.HOSTS
# With these settings the node is green again after seconds, not after hours.
FAST_RECOVERY = """
[health]
recover_ms = 2000
dimm_errors = 10 / 10s
page_errors = 10 / 10s
bank_errors = 10 / 10s
channel_errors = 10 / 10s
deferred_errors = 1 / 10s
pci_nonfatal_errors = 2 / 10s
disk_errors = 2 / 10s
node_moves = 16 / 1min
vm_moves_per_hour = 60
"""
TRACEPOINTS = ("mce:mce_record", "ras:mc_event", "ras:memory_failure_event",
               "ras:aer_event", "block:block_rq_error",
               "block:block_bio_complete")
NOTE_INTERVAL_S = 3.5  # kemari-mced sends at most 20 notes a minute.
CLOCK_SERVER = """
import sys, time
for line in sys.stdin:
    print(time.monotonic_ns() // 1000, flush=True)
"""
POISON_OWN_PAGE = """
import mmap
page = mmap.mmap(-1, mmap.PAGESIZE)
page[:] = b"x" * mmap.PAGESIZE
page.madvise(mmap.MADV_HWPOISON)
"""

pytestmark = [
    pytest.mark.timeout(1500),
    pytest.mark.lab(why="errors need a kernel of their own; emulation is slow",
                    vm_nodes=(FAILING,), token_ms=10000,
                    settings=nested.SETTINGS + FAST_RECOVERY),
]


def create_vm():
    """Boots the guest on the namespace node, where that takes only seconds."""
    nested.create(more_commands="CIB_file=$cib crm_resource --ban "
                  f"--resource vm0-clone --node {FAILING}")
    nested.wait_primary(HEALTHY, nested.TIMEOUT_S)
    pair.on(HEALTHY, "crm_resource", "--clear", "--resource", "vm0-clone")


def start_guest(lab, final_check):
    lab.once(create_vm)
    health.wait_status(FAILING, HEALTHY, 120, health="green")
    guest = nested.Guest()
    final_check(guest.verify)
    guest.move_to(FAILING)
    return guest


@pytest.fixture
def guest(lab, final_check):
    """A protected guest on the VM node, which is green."""
    return start_guest(lab, final_check)


def clock_offset_us():
    """Returns the lead of the VM node's CLOCK_MONOTONIC, and its error."""
    samples = []
    with cluster.spawn(FAILING, "/usr/bin/python3", "-ISc",
                       CLOCK_SERVER) as server:
        for _ in range(20):
            before = now_us()
            print(file=server.stdin, flush=True)
            remote = int(server.stdout.readline())
            error = (now_us() - before) // 2
            samples.append((remote - before - error, error))
    return min(samples, key=lambda sample: sample[1])


def measure_move():
    """Returns the figures of the last move, for the manual."""
    offset_us, error_us = clock_offset_us()
    events = pair.events()
    decided = max(event["mono_us"] for event in events
                  if event["node"] == FAILING
                  and event["to"] in ("handover", "takeover")) - offset_us
    resumed = max(event["mono_us"] for event in events
                  if (event["node"], event["from"]) == (HEALTHY, "TAKING_OVER"))
    # Code runs slowly the first time after a flush of the translation cache.
    flushes = re.search(r"TB flush count\s+(\d+)",
                        vm.monitor(FAILING, ["info jit"]))
    return {"decision_to_guest_ms": (resumed - decided) / 1000,
            "clock_error_ms": error_us / 1000,
            "emulator_flushes": flushes and int(flushes[1])}


def mce_inject(records):
    pair.shell(FAILING, f"modprobe mce-inject; echo '{records}' | "
               f"{build.TESTS}/tools/mce-inject")


def edac_inject(kind, count):
    script = Path(__file__).parent / "fake-mc/build"
    module = base.run([script]).stdout.split()[-1]
    pair.shell(FAILING, f"""
        [ -d /sys/module/fake_mc ] || insmod {module}
        for i in $(seq {count}); do
            echo {kind} 1 0 1 >/sys/module/fake_mc/parameters/inject
        done""")


def uncorrected_machine_check():
    mce_inject("CPU 0 BANK 9 STATUS srao 0x175 ADDR 0x1234000 MISC 0x8c")


def many_corrected_dimm_errors():
    edac_inject("corrected", 12)


def uncorrected_dimm_error():
    edac_inject("uncorrected", 1)


def broadcast_machine_check():
    # The broadcast leaves a record in the other CPU's banks. With its default
    # of 300 s, the kernel would find that during a later test.
    pair.shell(FAILING, "echo 1 >/sys/devices/system/machinecheck/"
               "machinecheck0/check_interval")
    vm.monitor(FAILING, ["mce -b 0 9 0xbd00000000000174 0x5 0x3f000000 0x8c"])


def nonfatal_pcie_errors():
    """Poisons TLPs of the management NIC, which the guest does not use."""
    for _ in range(3):
        vm.monitor(FAILING, ["pcie_aer_inject_error nic9 POISON_TLP"])
        time.sleep(1)


def offlined_page():
    pair.on(FAILING, "/usr/bin/python3", "-ISc", POISON_OWN_PAGE)


@pytest.mark.ci
@pytest.mark.reuse_lab
def test_all_tracepoints_are_watched(lab):
    status = health.wait_status(FAILING, HEALTHY, 120, health="green")
    states = {source["name"]: source["state"] for source in status["sources"]}
    for name in TRACEPOINTS:
        assert states[name] == "ok", name


@pytest.mark.reuse_lab
def test_a_few_corrected_errors_move_nothing(guest):
    generation = nested.status()["generation"]
    logs = kemarid.Logs()
    edac_inject("corrected", 2)
    mce_inject(2 * "CPU 1 BANK 4 STATUS corrected 0x9f ADDR 0x1234000 "
               "MISC 0x8c\n")
    logs.wait(FAILING, ": note, ")
    assert health.status(FAILING)["health"] == "green"
    guest.wait_protected(on=FAILING)
    assert nested.status()["generation"] == generation


@pytest.mark.reuse_lab
def test_first_corrected_error_of_each_bank_is_noted(guest, record_property):
    banks = [(cpu, bank) for cpu in range(2) for bank in range(9)]
    logs = kemarid.Logs()
    for cpu, bank in banks:
        next_note = time.monotonic() + NOTE_INTERVAL_S
        mce_inject(f"CPU {cpu} BANK {bank} STATUS corrected 0x135 "
                   "ADDR 0x5678000 MISC 0x8c")
        time.sleep(max(0, next_note - time.monotonic()))
    wait_for("a decision on each record",
             lambda: len(logs.decision_times_us(FAILING)) >= len(banks), 60, 1)
    times = logs.decision_times_us(FAILING)
    assert len(times) == len(banks)
    assert health.status(FAILING)["health"] == "green"
    record_property("median_record_to_decision_us", statistics.median(times))


@pytest.mark.reuse_lab
@pytest.mark.parametrize("inject", [
    pytest.param(uncorrected_machine_check, marks=pytest.mark.ci),
    many_corrected_dimm_errors, uncorrected_dimm_error, broadcast_machine_check,
    nonfatal_pcie_errors, offlined_page])
def test_guest_leaves(guest, inject, runs, record_property):
    for run in range(runs or 1):
        if run:
            health.wait_status(FAILING, HEALTHY, 120, health="green")
            guest.wait_protected()
            guest.move_to(FAILING)
        generation = nested.status()["generation"]
        logs = kemarid.Logs()
        at_us = now_us()
        inject()
        nested.wait_primary(HEALTHY)
        blackout_ms = guest.wait_resumed(HEALTHY, at_us)
        times = logs.decision_times_us(FAILING)
        assert times, "the guest has moved, but not for a kernel record"
        assert nested.status()["generation"] > generation
        record_property(f"run{run + 1}", {
            "record_to_decision_us": times[0], "blackout_ms": blackout_ms,
            **measure_move()})


def route_disk_through_device_mapper():
    """Gives each host a local NBD server. The VM node's uses a dm device."""
    storage = base.address("storage", 100)
    pair.shell(FAILING, f"""
        modprobe nbd max_part=0
        modprobe dm-mod
        qemu-nbd --fork -c /dev/nbd0 -f raw --cache=none \\
            nbd://{storage}/vm0 &>/var/log/qemu-nbd-client.out
        dmsetup create vm0 --noudevrules --noudevsync \\
            --table "0 $(blockdev --getsz /dev/nbd0) linear /dev/nbd0 0"
        dmsetup mknodes
        qemu-nbd --fork -t -e 8 -f raw --cache=none -b 127.0.0.1 -x vm0 \\
            /dev/mapper/vm0 &>/var/log/qemu-nbd-server.out""")
    pair.shell(HEALTHY, f"nbdkit -t 1 -i 127.0.0.1 nbd hostname={storage} "
               "export=vm0 </dev/null >/dev/null 2>&1")
    nested.edit_domain(f"s/{storage}/127.0.0.1/")


def test_guest_leaves_a_failing_dm_device(lab, final_check, record_property):
    route_disk_through_device_mapper()
    guest = start_guest(lab, final_check)
    at_us = now_us()
    pair.shell(FAILING, """
        dmsetup load vm0 --table "0 $(blockdev --getsz /dev/nbd0) error"
        dmsetup suspend --noudevsync --nolockfs --noflush vm0
        dmsetup resume --noudevsync vm0""")
    record_property("blackout_ms", guest.wait_resumed(HEALTHY, at_us))
    assert FAILING in [event["node"] for event in
                       pair.transitions(0, reason="I/O error on")]
