# SPDX-License-Identifier: GPL-2.0-or-later
"""A standby reuses the memory of the previous QEMU on its node."""

import random
import struct
import threading
import time
from pathlib import Path

import pytest

from kmrtest.engine import bare_metal, qtest
from kmrtest.engine.kept import (FREE, KeepingNode, KeepingVm, keep_for,
                                 open_ram, reuse)
from kmrtest.engine.machine import PAGE, assert_same_memory
from kmrtest.engine.qtest import INCOMING, QTEST, poll
from kmrtest.engine.replicated import BLOCK, IN, MIB, OUT
from kmrtest.engine.tls import Keys
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.parallel

TWO_BATCHES_MIB = 150
SAMPLES = 1024 * PAGE


def protected(qemu, mib, *arguments):
    """Returns a VM whose memory is full, and its two nodes."""
    a, b = (KeepingNode(qemu, name, mib, *arguments) for name in "ab")
    vm = KeepingVm(a)
    a.fill_memory()
    vm.protect(b)
    return vm, a, b


def differing_bytes(vm):
    return vm.primary.machine.compared["differing"]


def scope(vm):
    return vm.primary.machine.compared["scope"]


@pytest.mark.ci
def test_only_changed_pages_are_sent(qemu, workdir):
    vm, a, b = protected(qemu, TWO_BATCHES_MIB)
    vm.keys = Keys("psk", workdir / "psk")
    whole = vm.sent_bytes()
    for byte, fault in enumerate((vm.hand_over, vm.lose_standby, vm.supersede,
                                  vm.fail_over), 1):
        fault()
        for at in FREE, 128 * MIB - PAGE, TWO_BATCHES_MIB * MIB - 2 * PAGE:
            vm.primary.bus("memset", at, 2 * PAGE, byte)
        vm.protect(a if vm.primary is b else b, interval_ms=50)
        assert differing_bytes(vm) == 6 * PAGE
        assert vm.sent_bytes() < whole * 0.02
        if fault == vm.fail_over:
            assert scope(vm) == "unlogged"
        else:
            assert scope(vm) == "logged"
            assert vm.primary.machine.compared["compared"] < SAMPLES + MIB
        vm.assert_equal()


@pytest.mark.ci
def test_damage_to_kept_memory_is_repaired(qemu):
    vm, a, b = protected(qemu, 32)
    vm.lose_standby()
    b.poke(FREE, bytes(MIB))
    b.poke(77, b"x")
    vm.protect(b)
    assert scope(vm) == "suspect"
    assert differing_bytes(vm) == MIB + PAGE
    vm.assert_equal()
    assert_same_memory(a.machine, b.machine, 32)


def test_holes_stay_holes(qemu):
    a, b = (KeepingNode(qemu, name, 1024) for name in "ab")
    vm = KeepingVm(a)
    a.bus("memset", 500 * MIB, MIB, 1)
    vm.protect(b)
    assert scope(vm) == "empty"
    assert vm.sent_bytes() < 4 * MIB
    vm.fail_over()
    vm.protect(a)
    assert scope(vm) == "unlogged"
    assert max(a.resident_bytes(), b.resident_bytes()) < 4 * MIB
    assert a.peek(500 * MIB, MIB) == b.peek(500 * MIB, MIB) == b"\1" * MIB


def test_holes_stay_holes_without_a_comparison(qemu):
    a, b = (KeepingNode(qemu, name, 256) for name in "ab")
    vm = KeepingVm(a)
    vm.compares = False  # as with an older peer
    vm.protect(b)
    vm.lose_standby()
    b.poke(FREE, b"stale")
    vm.protect(b)
    assert max(a.resident_bytes(), b.resident_bytes()) < 4 * MIB
    assert b.peek(FREE, PAGE) == bytes(PAGE)


def test_acknowledged_pages_leave_the_log(qemu):
    vm, a, b = protected(qemu, 64)
    a.bus("memset", FREE, 32 * MIB, 1)
    time.sleep(3.5)  # The log is rotated each second.
    vm.wait_committed()
    vm.lose_standby()
    vm.protect(b)
    assert a.machine.compared["compared"] <= SAMPLES
    vm.assert_equal()


def test_pages_in_flight_stay_in_the_log(qemu):
    vm, a, b = protected(qemu, 32)
    b.machine.freeze()
    a.bus("memset", FREE, PAGE, 1)
    time.sleep(2.5)  # more than two rotations
    vm.lose_standby()
    vm.protect(b)
    assert (scope(vm), differing_bytes(vm)) == ("logged", PAGE)
    vm.assert_equal()


def test_diverged_primary_has_logged_its_writes(qemu):
    vm, a, b = protected(qemu, 32)
    vm.take_over()
    a.bus("memset", FREE, PAGE, 1)
    a.retire()
    vm.swap_roles()
    vm.protect(a)
    assert (scope(vm), differing_bytes(vm)) == ("logged", PAGE)
    vm.assert_equal()


def test_ballooned_page_is_freed_and_logged(qemu):
    vm, a, b = protected(qemu, 32, "-device", "virtio-balloon,addr=6")
    vm.lose_standby()
    a.bus.write(FREE - PAGE, struct.pack("<I", FREE // PAGE))
    # The balloon borrows the disk's ports and its queue.
    a.bus.write_config(5, 0, {0x04: 0})
    qtest.submit(a.bus, 0, (FREE - PAGE, 4, 0, 0), slot=6)
    poll("the page to be freed", lambda: a.peek(FREE, PAGE) == bytes(PAGE))
    a.bus("outb", qtest.PORT + 18, 0)
    a.bus.write_config(6, 0, {0x04: 0})
    vm.reset()
    vm.protect(b)
    assert scope(vm) == "logged"
    vm.assert_equal()


def expire(vm):
    time.sleep(1.5)


def pair_with_third_node(vm):
    vm.protect(KeepingNode(vm.primary.qemu, "c", 32))
    vm.lose_standby()


def save_state(vm):
    machine = vm.primary.machine
    vm.wait_unpaired()
    machine.command("migrate-set-capabilities", capabilities=[
        {"capability": "x-kemari", "state": False}])
    machine.command("migrate", uri="file:" + vm.primary.qemu.path("state"))
    poll("the save", lambda: machine.run_state() == "postmigrate")
    machine.command("cont")


@pytest.mark.parametrize("event, keep_ms", [
    (expire, 500), (pair_with_third_node, 600000), (save_state, 600000)])
def test_no_write_is_lost_with_the_log(qemu, event, keep_ms):
    vm, a, b = protected(qemu, 32, *keep_for(keep_ms))
    vm.lose_standby()
    a.bus("memset", FREE, PAGE, 1)
    event(vm)
    a.bus("memset", FREE + MIB, PAGE, 1)
    vm.protect(b)
    assert a.machine.compared["compared"] >= 16 * MIB
    assert differing_bytes(vm) == 2 * PAGE
    vm.assert_equal()


@pytest.mark.parametrize("compares", (True, False))
def test_useless_memory_is_overwritten(qemu, compares):
    """More than a checkpoint differs. An older primary does not compare."""
    vm, _, b = protected(qemu, 96)
    vm.lose_standby()
    b.poke(0, b"x" * 96 * MIB)
    vm.compares = compares
    vm.protect(b, staging=64 * MIB)
    vm.assert_equal()


def test_older_standby_is_not_asked(qemu):
    vm, a, b = protected(qemu, 32)
    vm.lose_standby()
    vm.compares = False
    vm.protect(KeepingNode(qemu, "c", 32))
    assert not a.machine.compared
    vm.assert_equal()


def stall_comparison(vm, node, **settings):
    """Makes the primary wait for the digests of a frozen standby."""
    primary = vm.primary.machine
    vm.lose_standby()
    vm.prepare(node, **settings)
    uri = "unix:" + node.qemu.path("stalled")
    primary.command("x-kemari-compare-ram", peer=node.machine.instance)
    node.machine.command("migrate-incoming", uri=uri)
    node.machine.freeze()
    primary.command("migrate", uri=uri)
    tasks = Path(f"/proc/{primary.process.pid}/task")

    def is_polling(task):
        try:
            return ((task / "comm").read_text() == "mig/src/main\n" and
                    "poll" in (task / "wchan").read_text())
        except OSError:
            return False

    poll("the primary to wait for digests",
         lambda: any(map(is_polling, tasks.iterdir())) or
         primary.kemari()["state"] == "none", 20)


def test_write_during_the_comparison_is_sent(qemu):
    vm, a, b = protected(qemu, 32, "-name", "debug-threads=on")
    stall_comparison(vm, b)
    a.bus("memset", FREE, PAGE, 1)
    b.machine.thaw()
    vm.confirm()
    assert scope(vm) == "logged"
    vm.assert_equal()


@pytest.mark.parametrize("end", ("timeout", "release", "kill"))
def test_stalled_comparison_ends(qemu, end):
    vm, a, b = protected(qemu, 32, "-name", "debug-threads=on")
    stall_comparison(vm, b, busy_timeout_ms=0,
                     timeout_ms=200 if end == "timeout" else 600000)
    if end == "release":
        vm.command(a, "release")
    elif end == "kill":
        b.kill()
    assert "cannot compare" in a.machine.wait_state("none")["reason"]
    assert a.machine.run_state() == "running"
    b.kill()
    vm.protect(b)
    assert scope(vm) == "logged"
    vm.assert_equal()


def start(qemu, backend, *more):
    return qemu.start(*QTEST, "-M", "pc,memory-backend=ram", "-object",
                      f"memory-backend-{backend},id=ram", *keep_for(), *more)


@pytest.mark.ci
def test_memory_of_a_living_qemu_is_refused(qemu):
    vm, a, b = protected(qemu, 32)
    vm.lose_standby()
    vm.protect(b)
    third = start(qemu, "ram,size=32M", *INCOMING)
    for node in a, b:
        with pytest.raises(QemuError, match="can still write"):
            reuse(third, node.ram)
        with open_ram(third) as ram, \
                pytest.raises(QemuError, match="only before migrate-incoming"):
            reuse(node.machine, ram)
    vm.assert_equal()


def test_standby_waits_for_the_lock(qemu):
    old, new = (start(qemu, "ram,size=32M", *INCOMING) for _ in range(2))
    with open_ram(old) as ram:
        threading.Timer(0.5, old.process.kill).start()
        reuse(new, ram, timeout_ms=60000)


@pytest.mark.parametrize("backend, disk, reason", [
    ("ram,size=16M", "", "another size"),
    ("file,size=32M,mem-path={directory}", "", "does not keep"),
    ("memfd,size=32M,prealloc=on", "", "does not keep"),
    ("ram,size=32M", ",aio=io_uring", "does not keep"),
    ("ram,size=32M", ",cache.direct=on", "does not keep"),
], ids="size file prealloc io_uring threads".split())
def test_unfit_qemu_refuses(qemu, backend, disk, reason):
    standby = start(qemu, backend.format(directory=qemu.directory), *INCOMING,
                    "-blockdev",
                    f"file,node-name=f,filename={qemu.image('d', MIB)}{disk}")
    with open_ram(start(qemu, "ram,size=32M")) as ram, \
            pytest.raises(QemuError, match=reason):
        reuse(standby, ram)


def test_unfit_disk_is_hotplugged(qemu):
    vm, a, b = protected(qemu, 32)
    vm.lose_standby()
    a.machine.command("blockdev-add", driver="file", node_name="late",
                      filename=qemu.image("late", MIB), aio="io_uring")
    vm.protect(b)
    vm.hand_over()
    with pytest.raises(QemuError, match="can still write"):
        vm.protect(a)


def diverge(vm):
    """The old primary runs on, as after a pause of its host."""
    vm.take_over()
    before = vm.primary.peek(FREE, MIB)
    poll("the old primary to diverge",
         lambda: vm.primary.peek(FREE, MIB) != before, 20)
    vm.primary.retire()
    vm.swap_roles()


def link_cut(vm):
    vm.primary.machine.yank()
    vm.standby.machine.wait_state("primary-lost")
    vm.lose_standby()


@pytest.mark.seeds(full=10)
def test_thirty_random_joins(qemu, seed, monkeypatch, workdir):
    """A vCPU and the disk write to memory during all faults and joins."""
    rng = random.Random(seed)
    monkeypatch.setattr(qtest, "QTEST", ("-accel", "tcg"))
    bios = bare_metal.assemble(Path(__file__).with_name("scribble.S"),
                               qemu.path("bios"), bare_metal.ROM, START=FREE)
    vm, a, b = protected(qemu, 32, "-bios", bios)
    if seed % 2:
        vm.keys = Keys("psk", workdir / "psk")

    def use_disk():
        vm.wait_done()
        vm.submit(*((rng.choice((IN, OUT)), at * MIB, rng.randint(1, 8) * BLOCK)
                    for at in rng.sample(range(8), 3)))

    scopes = []
    for _ in range(30):
        use_disk()
        time.sleep(rng.random() * 0.005)
        rng.choice((KeepingVm.hand_over, KeepingVm.fail_over, diverge,
                    KeepingVm.lose_standby, link_cut))(vm)
        other = a if vm.primary is b else b
        while rng.randrange(3) == 0:
            vm.start_sync(other, sync_channels=rng.randint(1, 3))
            use_disk()
            time.sleep(rng.random() ** 2 * 0.15)
            vm.lose_standby()
        vm.start_sync(other, sync_channels=rng.randint(1, 3))
        use_disk()
        vm.confirm()
        vm.wait_done()
        assert 0 < differing_bytes(vm) < 32 * MIB
        scopes.append(scope(vm))
        vm.assert_equal()
    assert "suspect" not in scopes
    assert scopes.count("logged") >= 10
