# SPDX-License-Identifier: GPL-2.0-or-later
"""A spare becomes the standby by a short log, and never harms the pair."""

import contextlib
import signal
import socket
import struct
from pathlib import Path

import pytest

from kmrtest.engine import bare_metal, qtest
from kmrtest.engine.kept import FREE, keep_for
from kmrtest.engine.qtest import TIMEOUT_S, poll
from kmrtest.engine.replicated import BLOCK, MIB, OUT, fill
from kmrtest.engine.spare import SpareVm
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.parallel

FAULTS = "lose_standby", "fail_over", "hand_over", "supersede"
SHORT = 4 * MIB  # The guest has 16 MiB of data in memory, and 64 on its disk.
MEMORY = {"kept": keep_for(), "plain": (), "numa": [
    word for name in "xy"
    for word in ("-object", f"memory-backend-ram,id={name},size=16M",
                 "-numa", f"node,memdev={name}")]}


@pytest.mark.ci
def test_next_stream_starts_right_after_the_release(qemu, runs):
    """A switch sends these commands while the last stream is still ending."""
    arguments = (*qtest.QTEST, "-m", "16")
    primary, standby = qemu.start(*arguments), None
    primary.enable_kemari()
    for generation in range(2, 2 * (runs or 10) + 2, 2):
        old, standby = standby, qemu.start(*arguments, *qtest.INCOMING)
        uri = "unix:" + qemu.path(f"stream{generation}")
        settings = {"generation": generation, "confirm": True}
        standby.command("x-kemari-prepare", instance=standby.instance,
                        peer=primary.instance, **settings)
        standby.enable_kemari()
        standby.command("migrate-incoming", uri=uri)
        if old:
            primary.send("x-kemari-release", instance=primary.instance,
                         generation=generation - 1)
        primary.send("x-kemari-prepare", instance=primary.instance,
                     peer=standby.instance, **settings)
        primary.send("migrate", uri=uri)
        for _ in range(3 if old else 2):
            primary.receive("the switch")
        poll("the new pair", lambda: primary.kemari()["state"] == "in-sync")
        if old:
            old.kill()


@pytest.mark.ci
def test_save_starts_right_after_the_release(qemu, runs):
    """Unlike a new stream, `virsh save` sends no x-kemari-prepare."""
    arguments = (*qtest.QTEST, "-m", "16")

    def try_to_save():
        for _ in range(20):
            primary.send("migrate-set-capabilities", capabilities=[
                {"capability": "x-kemari", "state": False}])
            primary.send("migrate", uri="file:" + qemu.path("state"))
        for _ in range(40):
            with contextlib.suppress(QemuError):
                primary.receive("the save")
        return primary.run_state() == "postmigrate"

    for _ in range(runs or 10):
        primary = qemu.start(*arguments)
        standby = qemu.start(*arguments, *qtest.INCOMING)
        qtest.synchronize(qemu, primary, standby)
        primary.command("x-kemari-release", instance=primary.instance,
                        generation=2)
        poll("the save", try_to_save)
        for machine in primary, standby:
            machine.kill()


@pytest.mark.ci
@pytest.mark.parametrize("memory", MEMORY)
def test_either_survivor_sends_only_the_log(qemu, memory):
    vm = SpareVm(qemu, arguments=MEMORY[memory])
    for fault in FAULTS:
        vm.add_spare()
        vm.scatter(10)
        getattr(vm, fault)()
        vm.scatter(10)
        assert vm.switch() < SHORT, fault
        assert vm.feed_status()["state"] == "none"
        vm.assert_equal()


@pytest.mark.parametrize("accel, memory", [
    pytest.param("tcg", "plain", marks=pytest.mark.ci),
    pytest.param("kvm", "numa", marks=pytest.mark.nested_kvm),
    pytest.param("kvm,dirty-ring-size=1024", "kept",
                 marks=pytest.mark.nested_kvm)], ids=["tcg", "kvm", "ring"])
def test_writes_of_a_vcpu_are_logged(qemu, accel, memory, monkeypatch):
    monkeypatch.setattr(qtest, "QTEST", ("-accel", accel))
    bios = bare_metal.assemble(Path(__file__).with_name("scribble.S"),
                               qemu.path("bios"), bare_metal.ROM, START=FREE)
    vm = SpareVm(qemu, size=MIB, arguments=[
        "-bios", bios, "-global", "apic-common.vapic=off", *MEMORY[memory]])
    for fault in vm.fail_over, vm.lose_standby:
        vm.add_spare()
        fault()
        before = vm.primary.machine.memory(4 * MIB, FREE)
        poll("the guest to write",
             lambda: vm.primary.machine.memory(4 * MIB, FREE) != before)
        vm.switch()
        # A full copy would send the zeroes below FREE, too.
        ram = vm.primary.machine.command("query-migrate")["ram"]
        assert ram["duplicate"] * ram["page-size"] < FREE / 4
        vm.assert_equal()


@pytest.mark.ci
def test_new_standby_gets_the_log(qemu):
    vm = SpareVm(qemu)
    vm.add_spare()
    vm.fail_over()
    vm.scatter(10)
    vm.protect(vm.free_node())
    vm.feed()
    assert "lost" in vm.wait_feed("disconnected")  # It expects another source.
    vm.listen()
    vm.feed()
    vm.wait_rounds()
    vm.scatter(10)
    vm.fail_over()
    assert vm.switch() < SHORT
    vm.assert_equal()


@pytest.mark.ci
def test_uncommitted_writes_on_the_spare_are_undone(qemu):
    vm = SpareVm(qemu, size=12 * MIB)
    vm.complete((OUT, 11 * MIB, BLOCK))
    vm.start_spare()
    vm.feed(max_bandwidth=MIB)
    poll("the first round", lambda: vm.feed_status()["sent"] > MIB / 4)
    vm.standby.machine.process.send_signal(signal.SIGSTOP)
    poll("a stalled stream",
         lambda: vm.primary.machine.kemari()["lag-ms"] > 100)
    vm.complete((OUT, 11 * MIB, BLOCK))
    vm.primary.bus("memset", 31 * MIB, MIB, 9)
    vm.feed()
    vm.wait_feed("following")
    vm.primary.kill()
    vm.standby.machine.process.send_signal(signal.SIGCONT)
    vm.take_over()
    vm.swap_roles()
    assert vm.spare.read(11 * MIB, BLOCK) != vm.primary.read(11 * MIB, BLOCK)
    vm.switch()
    vm.assert_equal()


@pytest.mark.ci
def test_spare_has_no_authority(qemu):
    vm = SpareVm(qemu, size=MIB)
    vm.add_spare()
    with pytest.raises(QemuError, match="takeover is not possible"):
        vm.command(vm.spare, "takeover")
    vm.spare.machine.enable_kemari()
    with pytest.raises(QemuError, match="x-kemari-prepare first"):
        vm.spare.machine.command("migrate-incoming", uri="tcp:127.0.0.1:0")
    vm.spare.machine.command("cont")
    assert vm.spare.machine.run_state() == "inmigrate"


@pytest.mark.ci
def test_other_machine_is_refused_while_protected(qemu):
    vm = SpareVm(qemu, size=MIB)
    vm.free_node().arguments = "-device", "virtio-rng-pci,id=rng"
    vm.start_spare()
    vm.feed()
    assert "missing in the primary" in vm.wait_feed("refused")
    assert not any(vm.spare.content())
    vm.assert_equal()


@pytest.mark.ci
def test_failed_flush_ends_both_logs(qemu):
    vm = SpareVm(qemu, size=MIB, blkdebug=(
        "set-state.0.event=pwritev,set-state.0.state=1,set-state.0.new_state=2,"
        "inject-error.0.event=flush_to_disk,inject-error.0.iotype=flush,"
        "inject-error.0.state=2"))
    vm.add_spare()
    vm.complete((OUT, 0, BLOCK))
    vm.flush()
    assert "a flush" in vm.wait_feed("refused")
    with pytest.raises(QemuError, match="a flush"):
        vm.feed()
    vm.wait_committed()
    fill(vm.spare, 0, MIB)  # It may have got what the lost cache has left.
    vm.fail_over()
    vm.switch()
    vm.assert_equal()


def test_unreadable_sector_is_not_retried(qemu):
    vm = SpareVm(qemu, size=MIB, blkdebug=(
        "inject-error.0.event=read_aio,inject-error.0.iotype=read,"
        "inject-error.0.sector=900"))
    vm.start_spare()
    vm.feed()
    assert "can't be read" in vm.wait_feed("refused")


def stop_spare(vm):
    vm.spare.machine.process.send_signal(signal.SIGSTOP)


def kill_spare(vm):
    vm.spare.kill()


@pytest.mark.parametrize("runs", [pytest.param(4, marks=pytest.mark.ci), 52])
def test_sick_spare_never_costs_the_standby(qemu, runs):
    vm = SpareVm(qemu, size=16 * MIB)
    node = vm.free_node()
    healthy = node.protocol
    for fault in [stop_spare, kill_spare, SpareVm.listen, None] * (runs // 4):
        fill(node, 0, MIB)
        if not fault:
            node.use_blkdebug("inject-error.0.event=write_aio,"
                              "inject-error.0.errno=28")
        vm.start_spare()
        vm.feed()
        vm.scatter(vm.rng.randrange(40))
        if fault:
            fault(vm)
        else:
            assert "No space left" in vm.wait_feed("refused")
            with pytest.raises(QemuError, match="this spare has failed"):
                vm.listen()
        vm.scatter(10)
        vm.assert_in_sync()
        vm.primary.assert_state("protected")
        node.kill()
        node.protocol, vm.spare = healthy, None


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("runs", [pytest.param(8, marks=pytest.mark.ci), 200])
def test_kills_in_each_stage(qemu, runs):
    """The stage depends on how long the guest writes before the kill."""
    vm = SpareVm(qemu, size=16 * MIB, memory_mib=24, seed=runs)
    rng = vm.rng
    stages = set()
    for _ in range(runs):
        fill(vm.free_node(), rng.randrange(16) * MIB, MIB)
        vm.start_spare()
        vm.feed(interval_ms=rng.choice((0, 10, 100)))
        vm.scatter(rng.choice((0, 3, 10, 60)))
        if rng.randrange(2):
            vm.wait_rounds(rng.randint(1, 3))
            vm.scatter(rng.randrange(20))
        vm.flush()
        vm.wait_committed()
        seen = len(vm.requests)
        vm.scatter(rng.randrange(5))
        stages.add(vm.feed_status()["state"])
        vm.submit((OUT, rng.randrange(16) * MIB, MIB))
        getattr(vm, rng.choice(FAULTS))()
        vm.wait_done()
        assert len(vm.requests) >= seen
        old = vm.free_node()
        vm.start_sync(vm.spare)
        if not rng.randrange(5):  # The switch fails, and goes back.
            vm.lose_standby()
            vm.start_sync(old)
        vm.confirm()
        vm.assert_equal()
    assert runs < 100 or stages >= {"copying", "following"}


@pytest.mark.ci
def test_malformed_feed_ends_only_the_connection(qemu):
    vm = SpareVm(qemu, size=MIB)
    vm.keys = None
    vm.start_spare()
    with socket.socket(socket.AF_UNIX) as trap:
        trap.bind(qemu.path("trap"))
        trap.listen()
        vm.primary.machine.command("x-kemari-feed",
                                   uri=f"unix:{qemu.path('trap')}",
                                   spare=vm.spare.machine.instance)
        with trap.accept()[0] as source:
            hello = source.recv(92, socket.MSG_WAITALL)
            hello += source.recv(int.from_bytes(hello[-4:], "big"),
                                 socket.MSG_WAITALL)
            source.sendall(b"\xff" * 256)
            assert "???" in vm.wait_feed("refused")
    edges = [n + step for n in (1, 1 << 16, MIB, 4 * MIB, 32 * MIB)
             for step in (-1, 0, 1)]
    for _ in range(500):
        with socket.socket(socket.AF_UNIX) as feed:
            feed.settimeout(TIMEOUT_S)
            feed.connect(vm.feed_path())
            feed.sendall(hello)
            answer = feed.recv(256)
            assert answer and not answer[0]  # no refusal
            with contextlib.suppress(ConnectionError):
                feed.sendall(struct.pack(
                    ">HHIQ", vm.rng.randrange(6), vm.rng.randrange(3),
                    vm.rng.choice([*edges, 2**32 - 1]),
                    vm.rng.choice([*edges, 2**63, 2**64 - 1])) +
                    vm.rng.randbytes(1 << 17))
    vm.feed()
    vm.wait_rounds()
    vm.lose_standby()
    vm.switch()
    vm.assert_equal()


@pytest.mark.ci
def test_handover_reads_only_samples(qemu, record_property):
    vm = SpareVm(qemu, size=256 * MIB)
    old = vm.primary
    vm.scatter(1000)
    vm.hand_over()
    vm.scatter(100)
    before = vm.primary.bytes_read()
    vm.protect(old)
    read = vm.primary.bytes_read() - before, old.bytes_read()
    record_property("read", read)
    assert max(read) <= 64 * MIB
    vm.assert_equal()


@pytest.mark.ci
def test_handover_detects_a_rollback_of_the_last_write(qemu):
    vm = SpareVm(qemu)
    old = vm.primary
    image = old.content()
    vm.scatter(50)
    vm.hand_over()
    with open(old.path, "r+b") as file:
        file.write(image)
    vm.protect(old)
    vm.assert_equal()
