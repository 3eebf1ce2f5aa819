# SPDX-License-Identifier: GPL-2.0-or-later
"""Backup jobs and dirty bitmaps of a pair, used as libvirt uses them."""

import nbd
import pytest

from kmrtest.engine import image
from kmrtest.engine.ata import SataVm
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import (BLOCK, DISCARD, KIB, MIB, OUT, SIZE,
                                       Node, Vm)
from kmrtest.qmp import QemuError

pytestmark = [pytest.mark.parallel, pytest.mark.quick]

CLUSTER = 64 * KIB
ENOSPC_FOR_DATA = [{"event": "write_aio", "errno": 28}]
each_storage = pytest.mark.parametrize("storage", ["replicated", "shared"])


def nodes(qemu, storage="replicated"):
    a, b = (Node(qemu, name, SIZE, "qcow2") for name in "ab")
    for node in a, b:
        node.arguments = ["-global", "migration.x-kemari-pin-disks=on"]
        if storage == "shared":
            # Like a reserved disk, this one has no lock to delay a takeover.
            node.protocol = (f"file,filename={a.path},cache.direct=on,"
                             "locking=off")
            node.path, node.data_id, node.features = a.path, None, 0
    return a, b


def protected(qemu, storage="replicated"):
    a, b = nodes(qemu, storage)
    vm = Vm(a)
    vm.protect(b)
    vm.complete((OUT, 0, MIB))
    return vm


def fail_over(vm):
    vm.wait_committed()
    vm.primary.kill()
    vm.take_over()
    vm.swap_roles()


def add_bitmap(node, name):
    node.machine.command("block-dirty-bitmap-add", node="d", name=name,
                         persistent=True)


def dirty_bytes(node):
    """Returns the dirty bytes of each bitmap that libvirt would accept."""
    disk, = (each for each in node.machine.command("query-named-block-nodes")
             if each["node-name"] == "d")
    return {each["name"]: each["count"]
            for each in disk.get("dirty-bitmaps", [])
            if each["persistent"] and each["recording"]}


class Backup:
    """A job with an NBD export of its target. sync="none" is pull mode."""

    def __init__(self, node, sync="none", errors=(), **job):
        self.command = node.machine.command
        socket = node.qemu.path("export")
        file = {"driver": "file",
                "filename": node.qemu.image("target", SIZE, "qcow2")}
        if errors:
            file = {"driver": "blkdebug", "inject-error": errors, "image": file}
        self.command("blockdev-add", driver="qcow2", node_name="t", backing="d",
                     file=file)
        self.command("blockdev-backup", job_id="j", device="d", target="t",
                     sync=sync, auto_dismiss=False, **job)
        self.command("nbd-server-start",
                     addr={"type": "unix", "data": {"path": socket}})
        self.command("block-export-add", type="nbd", id="e", node_name="t",
                     name="")
        self.client = nbd.NBD()
        self.client.connect_unix(socket)

    def job(self):
        return self.command("query-jobs")[0]

    def wait_error(self):
        """Waits for the end of the job, and returns its error or None."""
        poll("the job to end", lambda: self.job()["status"] == "concluded", 20)
        return self.job().get("error")

    def assert_unreadable(self):
        with pytest.raises(nbd.Error):
            self.client.pread(BLOCK, 0)


@each_storage
@pytest.mark.parametrize("device", ["", ",iothread=io"],
                         ids=["main_loop", "iothread"])
def test_standby_leaves_and_joins_during_a_backup(qemu, storage, device):
    a, b = nodes(qemu, storage)
    a.device = b.device = a.device + device
    vm = Vm(a)
    vm.protect(b)
    vm.complete((OUT, 0, MIB), (OUT, MIB, MIB))
    vm.flush()
    before = a.content()
    add_bitmap(a, "one")
    backup = Backup(a)
    vm.complete((OUT, 0, BLOCK))
    vm.lose_standby()
    vm.complete((OUT, CLUSTER, BLOCK))
    vm.protect(b)
    vm.complete((OUT, 4 * MIB, BLOCK))
    assert dirty_bytes(a) == {"one": 3 * CLUSTER}
    vm.complete((DISCARD, 0, MIB))
    assert backup.client.pread(SIZE, 0) == before

    backup.command("job-cancel", id="j")
    backup.wait_error()
    backup.assert_unreadable()
    backup.command("job-dismiss", id="j")
    backup.command("nbd-server-stop")
    backup.command("blockdev-del", node_name="t")
    vm.complete((DISCARD, MIB, MIB))
    vm.assert_in_sync()
    assert b.read(MIB, MIB) == bytes(MIB), "the pair ignores discards"


@each_storage
def test_takeovers_keep_each_bitmap_with_all_bits_set(qemu, storage):
    vm = protected(qemu, storage)
    a, b = vm.primary, vm.standby
    for name in "kept", "reused", "removed":
        add_bitmap(a, name)
    vm.wait_committed()
    a.machine.command("block-dirty-bitmap-remove", node="d", name="removed")
    fail_over(vm)
    assert dirty_bytes(b) == {"kept": SIZE, "reused": SIZE}

    add_bitmap(b, "reused")
    with pytest.raises(QemuError, match="already exists"):
        add_bitmap(b, "reused")
    assert dirty_bytes(b) == {"kept": SIZE, "reused": 0}
    vm.protect(a)
    fail_over(vm)
    assert dirty_bytes(a) == {"kept": SIZE, "reused": SIZE}


@each_storage
def test_handover_during_a_backup(qemu, storage):
    vm = protected(qemu, storage)
    Backup(vm.primary).client.pread(BLOCK, 0)
    vm.complete((OUT, 0, BLOCK))
    vm.command(vm.primary, "handover")
    vm.primary.machine.wait_state("handed-over")
    vm.take_over()
    vm.swap_roles()
    vm.flush()
    assert vm.primary.read(0, BLOCK) == vm.requests[1][1]


def test_bitmap_is_never_stored(qemu):
    node, _ = nodes(qemu)
    machine = node.start()
    add_bitmap(node, "volatile")
    # An aborted removal would clear QEMU's own flag, skip_store.
    with pytest.raises(QemuError, match="aborted"):
        machine.command("transaction", actions=[
            {"type": "block-dirty-bitmap-remove",
             "data": {"node": "d", "name": "volatile"}},
            {"type": "abort", "data": {}}])
    assert dirty_bytes(node) == {"volatile": 0}
    machine.send("quit")
    assert machine.process.wait(20) == 0
    assert "bitmaps:" not in image.run("qemu-img", "info", node.path)


def test_bitmap_in_a_replica_is_not_trusted(qemu):
    a, b = nodes(qemu)
    for node in a, b:
        image.run("qemu-img", "bitmap", "--add", node.path, "old")
    Vm(a).protect(b)
    assert dirty_bytes(a) == dirty_bytes(b) == {"old": SIZE}


def test_only_a_current_primary_starts_a_backup(qemu):
    vm = protected(qemu)
    with pytest.raises(QemuError, match="this is its standby"):
        add_bitmap(vm.standby, "one")
    vm.standby.kill()
    vm.primary.machine.wait_state("holding")
    with pytest.raises(QemuError, match="may have taken over"):
        Backup(vm.primary)


@each_storage
def test_full_scratch_file_fails_the_backup_and_not_the_guest(qemu, storage):
    vm = protected(qemu, storage)
    backup = Backup(vm.primary, errors=ENOSPC_FOR_DATA)
    backup.client.pread(BLOCK, 0)
    vm.complete((OUT, 0, BLOCK))
    backup.assert_unreadable()
    assert "No space left" in backup.wait_error()
    assert "BLOCK_IO_ERROR" not in vm.primary.machine.event_names
    vm.assert_in_sync()
    assert vm.standby.read(0, BLOCK) == vm.requests[1][1]


def test_push_backup_of_a_shared_disk_completes(qemu):
    assert not Backup(protected(qemu, "shared").primary, "full").wait_error()


def test_old_primary_delivers_nothing_of_a_shared_disk(qemu):
    vm = protected(qemu, "shared")
    vm.complete((OUT, 8 * MIB, MIB))
    old = vm.primary.machine
    backup = Backup(vm.primary, "full", speed=1, x_perf={"max-chunk": CLUSTER})
    vm.wait_committed()
    vm.take_over()
    vm.swap_roles()
    vm.complete((OUT, 8 * MIB, BLOCK))

    read = backup.client.aio_pread(nbd.Buffer(BLOCK), 8 * MIB)
    backup.command("block-job-set-speed", device="j", speed=0)
    poll("the copy", lambda: backup.job()["current-progress"] == SIZE, 20)
    old.wait_state("holding")
    old.assert_state_stays("holding", 0.3)
    assert backup.job()["status"] == "running"
    old.command("stop")  # Its drain must not wait for the reply.
    with pytest.raises(nbd.Error):
        while not backup.client.aio_command_completed(read):
            backup.client.poll(-1)


@each_storage
def test_backup_starts_while_a_trim_is_held(qemu, storage):
    a, b = nodes(qemu, storage)
    for node in a, b:
        SataVm.equip(node)
    vm = SataVm(a)
    data = b"x" * BLOCK
    vm.run("write_ncq", 0, 8, data)
    vm.protect(b)
    b.machine.freeze()
    vm.trim((8192, 128), (0, 128))
    assert vm.is_held()
    backup = Backup(a)  # This drains the disk.
    b.machine.thaw()
    vm.wait_done()
    vm.run("write_ncq", 0, 8, data.upper())
    assert backup.client.pread(BLOCK, 0) == data
    fail_over(vm)
    vm.run("read_ncq", 0, 8)
    assert vm.received(8) == data.upper()
