# SPDX-License-Identifier: GPL-2.0-or-later
"""A bad sector fails one request, and only a failed disk stops the guest.

Node a is the first primary. The error policy is "stop", as under kemarid.
"""

import itertools
import os
import struct

import pytest

from kmrtest.engine.ata import ERR, IdeVm, SataVm
from kmrtest.engine.faulty_disk import FAIL, FailingDisk, ScriptedDisk
from kmrtest.engine.qtest import NEXT, PORT, RING, WRITE, poll, submit
from kmrtest.engine.replicated import (BLOCK, BUFFERS, HEADERS, IN, MIB, OUT,
                                       SECTOR, Node, Vm, fill)

pytestmark = pytest.mark.parallel

SIZE = 2 * MIB
BAD, SECOND = MIB + 3 * SECTOR, MIB // 2
OPERATIONS = {IN: "read", OUT: "write"}

each_kind = pytest.mark.parametrize("kind", OPERATIONS, ids=OPERATIONS.get)


def nodes(qemu, fmt="raw"):
    both = [Node(qemu, name, SIZE, fmt) for name in "ab"]
    for node in both:
        node.device = ",rerror=stop"
        node.arguments = ["-global", "migration.x-kemari-pin-disks=on"]
    if fmt == "raw":
        fill(both[0], 0, SIZE)
    return both


def spoil(node, kind, *offsets, more=""):
    operation = OPERATIONS[kind]
    node.use_blkdebug(",".join(
        f"inject-error.{number}.{option}"
        for number, offset in enumerate(offsets)
        for option in (f"event={operation}_aio", f"iotype={operation}",
                       f"sector={offset // SECTOR}", *more.split())))


def outcome(vm):
    """Waits for the last request. Returns "done", "failed" or "stopped"."""
    def find():
        if vm.is_done():
            return "failed" if vm.primary.bus("readb", HEADERS + 32) else "done"
        return vm.primary.machine.run_state() == "io-error" and "stopped"

    return poll("the request to end", find)


def request(vm, kind, offset, size=SECTOR):
    vm.submit((kind, offset, size))
    return outcome(vm)


def announced(node):
    node.machine.run_state()  # This reads the pending events.
    return [(each["offset"], each["stops"])
            for each in node.machine.bad_sectors]


@pytest.mark.ci
@each_kind
@pytest.mark.parametrize("thread", ["", ",iothread=io"], ids=["main", "io"])
def test_only_its_request_fails(qemu, thread, kind):
    a, _ = nodes(qemu)
    spoil(a, kind, BAD, SECOND)
    a.device += thread
    before = a.content()
    vm = Vm(a)
    assert request(vm, kind, MIB, MIB // 4) == "failed"
    assert request(vm, kind, BAD + SECTOR) == "done"
    assert request(vm, kind, SECOND) == "failed"
    assert request(vm, kind, BAD) == "failed"
    assert announced(a) == [(BAD, False), (SECOND, False)]
    assert a.read(0, MIB) == before[:MIB], "a test has changed the disk"


@each_kind
def test_guest_on_a_shared_disk_is_not_stopped(qemu, kind):
    a, b = nodes(qemu)
    with ScriptedDisk.attach(a) as disk:
        a.data_id = b.data_id = None
        b.path, b.protocol = a.path, a.protocol
        vm = Vm(a)
        vm.protect(b)
        disk.set_rule(f"[ $1 = p{OPERATIONS[kind]} -a $at = {BAD} ] && {FAIL}")
        assert request(vm, kind, BAD) == "failed"
        assert request(vm, kind, SECOND) == "done"
        assert announced(a) == [(BAD, False)]


@pytest.mark.parametrize("driver, name", [
    (SataVm, "read_ncq"), (SataVm, "write_dma"), (IdeVm, "read_pio"),
    (IdeVm, "write_dma")])
def test_ata_command_fails(qemu, driver, name):
    a, _ = nodes(qemu)
    driver.equip(a)
    a.device = ""
    writes = name.startswith("write")
    spoil(a, OUT if writes else IN, BAD)
    vm = driver(a)
    vm.run("set_multiple", count=2)
    vm.issue(name, BAD // SECTOR - 1, 2, bytes(2 * SECTOR * writes))
    poll("the command to fail",
         lambda: vm.status() & ERR or a.machine.run_state() != "running")
    assert announced(a) == [(BAD, False)]
    assert a.machine.run_state() == "running"


def test_scsi_command_fails(qemu):
    request_queue, check_condition, unanswered = 2, 2, 0xff
    a, _ = nodes(qemu)
    a.arguments += "-device", "virtio-scsi-pci,addr=5,disable-modern=on"
    a.disk_device = "scsi-hd,id=sda"
    spoil(a, IN, BAD)
    a.start()
    submit(a.bus, request_queue)
    entries, count = a.bus("inw", PORT + 12), itertools.count(1)
    a.bus.write(RING, struct.pack(
        "<" + 3 * "QIHH", HEADERS, 51, NEXT, 1,
        HEADERS + 64, 108, NEXT | WRITE, 2, BUFFERS, SECTOR, WRITE, 0))

    def read(offset):
        """Returns the SCSI status of a READ(10)."""
        status = HEADERS + 64 + 10
        cdb = struct.pack(">BxIxH", 0x28, offset // SECTOR, 1)
        a.bus.write(HEADERS, struct.pack("B18x32s", 1, cdb))
        a.bus("writeb", status, unanswered)
        a.bus("writew", RING + 16 * entries + 2, next(count))
        a.bus("outw", PORT + 16, request_queue)
        poll("the command to end", lambda: a.bus("readb", status) != unanswered
             or a.machine.run_state() != "running")
        return a.bus("readb", status)

    read(0)  # This collects the unit attention.
    assert read(0) == 0
    assert read(BAD) == check_condition
    assert announced(a) == [(BAD, False)]


def test_single_error_is_no_bad_sector(qemu):
    a, _ = nodes(qemu)
    spoil(a, IN, BAD, more="once=on")
    vm = Vm(a)
    assert request(vm, IN, MIB, BLOCK) == "done"
    assert a.machine.memory(BLOCK, BUFFERS) == a.read(MIB, BLOCK)
    assert announced(a) == []


@each_kind
def test_random_errors_never_reach_the_guest(qemu, kind):
    """With a bad cable, one of a request's many parts is likely to fail."""
    a, _ = nodes(qemu)
    with FailingDisk.attach(a, "p" + OPERATIONS[kind], "EIO", 0.1) as disk:
        vm = Vm(a)
        disk.fail()
        for _ in range(150):
            result = request(vm, kind, 0, MIB // 4)
            while result == "stopped":
                vm.command(a, "retry", report=False)
                result = outcome(vm)
            assert result == "done"
        assert announced(a) == []


@pytest.mark.ci
@pytest.mark.parametrize("kind, error", [
    pytest.param(IN, "EIO", id="dead"),
    pytest.param(OUT, "EIO", id="only_readable"),
    pytest.param(OUT, "EPERM", id="fenced"),
    pytest.param(OUT, "ENOSPC", id="full")])
def test_failed_disk_stops_the_guest(qemu, kind, error):
    """QEMU answers for most of this image without reading it."""
    a, _ = nodes(qemu, "qcow2")
    os.truncate(a.path, 2 * SIZE)  # An NBD export cannot grow.
    with FailingDisk.attach(a, "p" + OPERATIONS[kind], error) as disk:
        vm = Vm(a)
        vm.complete((OUT, 0, BLOCK))
        disk.fail()
        assert request(vm, kind, 0) == "stopped"
        assert announced(a) == []


def test_volume_that_has_lost_a_part_stops_the_guest(qemu):
    a, _ = nodes(qemu)
    with ScriptedDisk.attach(a) as disk:
        vm = Vm(a)
        disk.set_rule(f"[ $at -lt {SIZE // 4} ] && {FAIL}")
        assert request(vm, IN, 0) == "stopped"


@pytest.mark.parametrize("dead", [True, False], ids=["dead", "bad_sector"])
def test_zeroes_of_a_thin_volume_prove_nothing(qemu, dead):
    """Like a thin pool, the server answers for a hole without its disk."""
    a, _ = nodes(qemu)
    os.truncate(a.path, 0)
    os.truncate(a.path, 1024 * MIB)
    fill(a, 0, SIZE)
    with ScriptedDisk.attach(a) as disk:
        vm = Vm(a)
        disk.set_rule(f"[ $at {f'-lt {SIZE}' if dead else f'= {BAD}'} ] && "
                      + FAIL)
        assert request(vm, IN, BAD) == ("stopped" if dead else "failed")


def test_no_test_writes_to_a_shareable_disk(qemu):
    """Another guest may write to that sector between the read and the write."""
    a, _ = nodes(qemu)
    a.device += ",share-rw=on"
    with ScriptedDisk.attach(a) as disk:
        vm = Vm(a)
        disk.set_rule(f"[ $at = {BAD} ] && {FAIL}; "
                      "[ $1 = pwrite ] && touch $f.written")
        assert request(vm, IN, BAD) == "failed"
        result = request(vm, OUT, BAD)
        assert not os.path.exists(f"{a.path}.written")
        assert result == "stopped"


@pytest.mark.ci
def test_good_replica_answers_and_repairs_the_sector(qemu):
    a, b = nodes(qemu)
    hits = f"[ $at -le {BAD} -a $end -gt {BAD} ]"
    with ScriptedDisk.attach(a) as disk:
        vm = Vm(a)
        vm.protect(b, clean_ms=10)
        poll("a clean bitmap", lambda: a.disk()["dirty"] == 0)
        disk.set_rule(f"if {hits}; then [ $1 = pwrite ] || {FAIL}; "
                      ": >$f.rule; fi")
        assert request(vm, IN, BAD) == "stopped"
        assert announced(a) == [(BAD, True)]
        vm.hand_over()
        assert outcome(vm) == "done"
        assert b.machine.memory(SECTOR, BUFFERS) == a.read(BAD, SECTOR)
        vm.protect(a)
        vm.hand_over()
        assert request(vm, IN, BAD) == "done"


@each_kind
def test_retry_gives_up_only_that_sector(qemu, kind):
    a, b = nodes(qemu)
    with ScriptedDisk.attach(a) as disk:
        vm = Vm(a)
        vm.protect(b)
        disk.set_rule(f"[ $1 = p{OPERATIONS[kind]} ] && "
                      f"[ $at = {BAD} -o $at = {SECOND} ] && {FAIL}")
        assert request(vm, kind, BAD) == "stopped"
        vm.command(a, "retry", report=False)
        assert outcome(vm) == "failed"
        assert request(vm, kind, SECOND) == "stopped"
        vm.hand_over()
        assert outcome(vm) == "done"


def test_sector_that_is_bad_in_both_replicas_moves_the_guest_once(qemu):
    a, b = nodes(qemu)
    bad = f"[ $1 = pread -a $at -le {BAD} -a $end -gt {BAD} ] && {FAIL}"
    spoil(b, IN, BAD)
    with ScriptedDisk.attach(a) as disk:
        vm = Vm(a)
        vm.protect(b)
        disk.set_rule(bad)
        assert request(vm, IN, BAD) == "stopped"
        vm.hand_over()
        assert outcome(vm) == "failed"
    a.protocol = f"file,filename={a.path}"
    vm.protect(a)
    assert request(vm, IN, BAD) == "failed"
    assert b.disk()["unreadable"] == SECTOR
