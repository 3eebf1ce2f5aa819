# SPDX-License-Identifier: GPL-2.0-or-later
"""A primary with slow storage or a full TAP device is not taken for dead."""

import time
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.engine.pair import KEMARID_TIMEOUT_MS
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.wait import wait_for

STALL_S = 3 * KEMARID_TIMEOUT_MS / 1000
SAMPLE_S = 3
TX_QUEUE = 1  # the first transmit queue of virtio-net


@pytest.fixture(scope="module", params=["raw", "qcow2"])
def fmt(request):
    return request.param


@pytest.fixture
def pair(serving_guest, fmt):
    pair = serving_guest(VmConfig(load="writer", formats=(fmt,),
                                  storage_paths=True))
    pair.configure(timeout_ms=KEMARID_TIMEOUT_MS)
    return pair


def stall_storage(pair):
    pair.path(pair.primary).stall()
    time.sleep(0.2)  # The guest's next requests get stuck.


def block_main_loop(pair):
    stall_storage(pair)
    pair.primary.send("stop")  # This drains the disk.


def unblock_main_loop(pair):
    pair.path(pair.primary).restore()
    pair.primary.receive("stop")
    pair.primary.command("cont")


def test_busy_primary_is_not_lost(pair):
    pair.protect()
    block_main_loop(pair)
    info = pair.standby.assert_state_stays("synchronized", STALL_S)
    assert info["peer-busy-ms"] >= KEMARID_TIMEOUT_MS
    unblock_main_loop(pair)
    pair.primary.wait_checkpoints(3)
    pair.fail_over()


def test_busy_primary_is_lost_after_busy_timeout(pair):
    pair.protect(busy_timeout_ms=1500)
    block_main_loop(pair)
    assert "has been busy" in pair.standby.wait_state("primary-lost")["reason"]
    unblock_main_loop(pair)
    pair.release()


def test_stalled_disk_is_reported(pair):
    def progress():
        return pair.primary.command("query-kemari-progress")

    pair.protect()
    stall_storage(pair)
    wait_for("a stall", lambda: progress()["stalled-ms"] >= 1000, 20)
    assert progress()["stalled-disk"]
    pair.path(pair.primary).restore()
    wait_for("its end", lambda: "stalled-disk" not in progress(), 20)


def test_protection_starts_on_stalled_storage(serving_guest):
    """Earlier writes need a flush, but no monitor command waits for it."""
    pair = serving_guest(VmConfig(load="writer", formats=("qcow2",),
                                  storage_paths=True))
    stall_storage(pair)
    pair.start_sync(timeout_ms=KEMARID_TIMEOUT_MS)
    pair.primary.assert_state_stays("syncing", STALL_S)
    pair.path(pair.primary).restore()
    pair.wait_in_sync()
    pair.confirm()
    pair.fail_over()


@pytest.fixture
def slow_env(workdir):
    """The environment that preloads slow.c into QEMU."""
    library = build.shared_library(build.TESTS / "engine/slow.c", workdir)
    return {"LD_PRELOAD": library, "SLOW_TAP": workdir / "tap-is-full"}


def vcpu_ticks(machine):
    """Returns the CPU time that the first vCPU gets in the next SAMPLE_S."""
    def total():
        fields = stat.read_text().rpartition(")")[2].split()
        return int(fields[11]) + int(fields[12])  # utime and stime

    thread = machine.command("query-cpus-fast")[0]["thread-id"]
    stat = Path(f"/proc/{machine.process.pid}/task/{thread}/stat")
    before = total()
    time.sleep(SAMPLE_S)
    return total() - before


def test_blocked_iothread_does_not_starve_the_guest(serving_guest, slow_env):
    # slow.c recognizes an iothread by its name.
    pair = serving_guest(VmConfig(load="writer", extras=("iothread",),
                                  kernel_args="workload.load=full:2",
                                  qemu_args=("-name", "x,debug-threads=on")),
                         env=slow_env)
    unprotected = vcpu_ticks(pair.primary)
    pair.protect(timeout_ms=KEMARID_TIMEOUT_MS)
    pair.primary.wait_checkpoints(3)
    assert vcpu_ticks(pair.primary) >= unprotected / 4
    pair.primary.wait_checkpoints(3)
    pair.fail_over()


def pending_packets(machine):
    nic, = (device["path"] for device in machine.command("x-query-virtio")
            if device["name"] == "virtio-net")
    return machine.command("x-query-virtio-queue-status", path=nic,
                           queue=TX_QUEUE)["inuse"]


def test_packet_stuck_in_full_tap_completes(serving_guest, slow_env):
    """The packet is pending from before the protection until the kill."""
    pair = serving_guest(VmConfig(load="writer"), env=slow_env)
    slow_env["SLOW_TAP"].touch()
    wait_for("a packet to get stuck", lambda: pending_packets(pair.primary), 20)
    pair.protect(timeout_ms=KEMARID_TIMEOUT_MS)
    pair.primary.wait_checkpoints(3)
    pair.primary.kill()
    slow_env["SLOW_TAP"].unlink()
    pair.take_over()
    wait_for("the new primary to complete the packet",
             lambda: not pending_packets(pair.primary), 20)
