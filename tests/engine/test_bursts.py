# SPDX-License-Identifier: GPL-2.0-or-later
"""A burst dirties more memory than the staging buffer holds.

qtest writes it with the BQL held, so no throttling can intervene.
"""

from pathlib import Path

import pytest

from kmrtest.engine.faulty_disk import HANG, ScriptedDisk
from kmrtest.engine.machine import PAGE, assert_same_memory
from kmrtest.engine.qtest import (BIOS_TICKS, FIRMWARE, INCOMING, QTEST, poll,
                                  synchronize)
from kmrtest.engine.recording import Recorder, replay
from kmrtest.engine.replicated import BLOCK, BUFFERS, MIB, OUT, Vm, two_nodes

pytestmark = pytest.mark.parallel

MEMORY_MIB, STAGING, BURST = 128, 64 * MIB, 112 * MIB
PART = b"KMRT\0\0\0\x80"  # the magic number and the flags of a part
PROGRESS = b"KMRB" + bytes(12)  # a heartbeat of a standby that is not blocked


@pytest.fixture
def nodes(qemu):
    a, b = two_nodes(qemu)
    a.memory_mib = b.memory_mib = MEMORY_MIB
    return a, b


def burst(node, byte):
    node.bus("memset", BUFFERS, BURST, byte)


@pytest.mark.ci
def test_pair_survives(nodes):
    a, b = nodes
    vm = Vm(a)
    vm.protect(b, staging=STAGING)
    resident_mib = []
    for byte in 1, 2:
        burst(a, byte)
        vm.wait_committed()
        resident_mib.append(b.machine.memory_kib("VmRSS") >> 10)
    overload = a.assert_state("protected")["overload"]
    assert overload["pauses"] >= 2
    assert overload["largest"] <= STAGING
    assert resident_mib[1] < resident_mib[0] + 32, "the parts were not freed"
    assert_same_memory(a.machine, b.machine, MEMORY_MIB)


@pytest.mark.ci
def test_standby_sends_heartbeats_during_a_large_checkpoint(nodes):
    a, b = nodes
    vm = Vm(a)
    vm.prepare(b, staging=MEMORY_MIB * MIB)
    recorder = Recorder()
    recorder.connect(a.machine, b.machine)
    vm.confirm()
    burst(a, 1)
    vm.wait_committed()
    recorder.finish()
    # One is due after decoding 32 MiB, and one after applying as much.
    assert recorder.replies.count(PROGRESS) >= 2 * (BURST // (32 * MIB))


def test_vcpus_run_again(qemu):
    bus = qemu.bus()
    common = ("-M", "pc", "-accel", "tcg", "-m", str(MEMORY_MIB), *FIRMWARE)
    primary = qemu.start(*common, *bus.arguments[len(QTEST):])
    standby = qemu.start(*common, *INCOMING)
    poll("the BIOS to start", lambda: bus("readl", BIOS_TICKS))
    synchronize(qemu, primary, standby, staging=STAGING)
    bus("memset", 16 * MIB, 80 * MIB, 1)
    primary.wait_committed()
    ticks = bus("readl", BIOS_TICKS)
    poll("the guest to run", lambda: bus("readl", BIOS_TICKS) != ticks)
    primary.command("stop")
    primary.wait_checkpoints(3)
    assert_same_memory(primary, standby, MEMORY_MIB)


def test_handover(nodes):
    a, b = nodes
    vm = Vm(a)
    vm.protect(b, staging=STAGING)
    b.machine.freeze()
    burst(a, 1)
    vm.command(a, "handover")
    b.machine.thaw()
    a.machine.wait_state("handed-over")
    vm.take_over()
    assert b.machine.run_state() == "running"
    assert_same_memory(a.machine, b.machine, MEMORY_MIB)


def test_part_overwrites_the_buffer_of_a_write_in_flight(nodes):
    a, b = nodes
    with ScriptedDisk.attach(a) as disk:
        vm = Vm(a)
        vm.protect(b, staging=STAGING)
        disk.set_rule(f"[ $1 = pwrite ] && {HANG}")
        vm.submit((OUT, 0, BLOCK))
        disk.wait_hung()
        burst(a, 0xee)
        vm.wait_committed()
        disk.set_rule("")
        vm.wait_done()
        vm.assert_in_sync()


@pytest.mark.parametrize("shortage", [
    pytest.param("echo MemAvailable: 1000 kB >meminfo; "
                 "mount --bind meminfo /proc/meminfo", id="host"),
    pytest.param(f"echo {1000 * MIB} >memory.max; "
                 f"echo {900 * MIB} >memory.current", id="cgroup")])
def test_standby_without_memory_refuses(qemu, nodes, shortage):
    """The standby runs in a mount namespace that shows the shortage."""
    a, b = nodes
    vm = Vm(a)
    wrapper = Path(qemu.path("short-of-memory"))
    wrapper.write_text(
        "#!/usr/bin/env -S unshare --mount sh -e\n"
        "mount -t tmpfs none /sys/fs/cgroup; cd /sys/fs/cgroup\n"
        f'{shortage}; exec {qemu.emulator} "$@"\n')
    wrapper.chmod(0o755)
    qemu.emulator = wrapper
    vm.protect(b, staging=STAGING)
    burst(a, 1)
    assert "lacks the memory" in a.machine.wait_state("holding")["reason"]
    vm.release()
    vm.complete((OUT, 0, BLOCK))


@pytest.mark.ci
def test_takeover_ignores_the_parts_of_an_incomplete_checkpoint(nodes):
    a, b = nodes
    vm = Vm(a)
    vm.prepare(b, staging=STAGING)
    recorder = Recorder()
    recorder.connect(a.machine, b.machine)
    vm.confirm()
    burst(a, 1)
    vm.wait_committed()
    stream = recorder.finish()
    b.kill()
    b.start(*INCOMING)
    replay(stream[:stream.rindex(PART)], b.machine, data_id=b.data_id)
    assert b.machine.kemari()["pages"] * PAGE >= 32 * MIB, "it got no part"
    vm.take_over()
    assert b.machine.memory(BURST, BUFFERS).count(0) == BURST
