# SPDX-License-Identifier: GPL-2.0-or-later
"""After a crash of both QEMUs, bitmap files limit the resync."""

import hashlib
import os
import random
import shutil
import time
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.engine import replicated
from kmrtest.engine.faulty_disk import FailingDisk
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import (BLOCK, GIB, MIB, OUT, REGION, ZEROES,
                                       Node, Vm, differing, fill)
from kmrtest.qmp import QemuError
from kmrtest.wait import assert_stays

pytestmark = pytest.mark.parallel

SIZE = 128 * MIB  # An extent of this disk is one region.
CLEAN_MS = 30
# These are fields of KemariFile, and the marks of its first disk.
CHECKSUM, WRITTEN_US = slice(0, 32), slice(40, 48)
PAIRING, MARKS = slice(112, 128), slice(156, 1180)
USED = "the resync compares only the extents that the bitmap files mark"


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    return build.shared_library(Path(__file__).with_name("bitmap.c"),
                                tmp_path_factory.mktemp("bitmap"))


@pytest.fixture(autouse=True)
def bitmap_disk(library, monkeypatch):
    monkeypatch.setenv("LD_PRELOAD", str(library))


class BitmapNode(replicated.BitmapNode):
    """Its bitmap file is on the storage of bitmap.c."""

    def __init__(self, qemu, name, size=SIZE, **more):
        super().__init__(qemu, name, size, **more)

    def flag(self, name):
        """Returns the path of a file of bitmap.c."""
        return Path(f"{self.bitmap}.{name}")

    def durable(self):
        path = self.flag("durable")
        return path.read_bytes() if path.exists() else b""

    def marks(self):
        bits = int.from_bytes(self.durable()[MARKS], "little")
        return {extent for extent in range(bits.bit_length())
                if bits >> extent & 1}

    def cut_power(self, rng=None):
        """Also loses what was written to the bitmap file, but not flushed."""
        self.kill(rng)
        data = bytearray(self.durable())
        if data == self.bitmap.read_bytes():
            return
        if data:  # Unlike a power cut, rewriting the file changes its ctime.
            data[WRITTEN_US] = (time.time_ns() // 1000).to_bytes(8, "big")
            data[CHECKSUM] = hashlib.sha256(data[CHECKSUM.stop:]).digest()
        self.bitmap.write_bytes(data)

    def reports(self, status=None):
        self.machine.kemari()  # This reads the pending events.
        return [event["reason"] for event in self.machine.bitmap_events
                if status in (None, event["status"])]


def protect(vm, node):
    """Returns when both files have the new pairing."""
    vm.protect(node, clean_ms=CLEAN_MS)
    pairing = bytes.fromhex(node.machine.instance.replace("-", ""))
    poll("the files to be paired", lambda: all(
        each.durable()[PAIRING] == pairing for each in (vm.primary, node)))


def wait_cleared(*nodes):
    poll("the marks to be cleared",
         lambda: not any(node.marks() for node in nodes))


def write(vm, *regions):
    vm.complete(*((OUT, region * REGION, BLOCK) for region in regions))


def idle_pair(qemu, **more):
    a, b = (BitmapNode(qemu, name, **more) for name in "ab")
    vm = Vm(a)
    protect(vm, b)
    write(vm, 5)
    poll("the marks", lambda: a.marks() == b.marks() == {5})
    wait_cleared(a, b)
    return vm, a, b


def write_alone(vm, *regions):
    vm.lose_standby()
    write(vm, *regions)


def reboot(vm, primary, standby):
    """Returns the last event about the files, after a correct resync."""
    vm.boot(primary)
    vm.protect(standby, clean_ms=CLEAN_MS)
    vm.assert_in_sync()
    return primary.reports()[-1]


def assert_full_resync(vm, primary, standby, reason):
    assert reason in reboot(vm, primary, standby)
    assert primary.disk()["total"] == SIZE


@pytest.mark.ci
def test_resync_after_a_crash_reads_only_marked_extents(qemu, record_property):
    a, b = (BitmapNode(qemu, name, GIB) for name in "ab")
    fill(a, 0, 128 * MIB)
    vm = Vm(a)
    protect(vm, b)
    wait_cleared(a, b)
    write_alone(vm, 17, 29)
    a.cut_power()

    vm.boot(a)
    write(vm, 23)
    vm.prepare(b)
    before = a.bytes_read() + b.bytes_read()
    vm.migrate()
    vm.confirm()
    read_mib = (a.bytes_read() + b.bytes_read() - before) / MIB
    record_property("read_mib", round(read_mib, 1))
    vm.assert_in_sync()
    assert a.reports() == [USED]
    assert a.disk()["total"] <= (3 + 6) * REGION, "three marks, and samples"
    assert read_mib < 128, "a full resync reads twice as much"


def test_resync_undoes_what_only_the_target_has_marked(qemu):
    vm, a, b = idle_pair(qemu)
    write_alone(vm, *range(8, 18))
    a.cut_power()
    assert not b.marks()
    assert reboot(vm, b, a) == USED
    assert b.disk()["total"] < SIZE


def test_resync_writes_are_marked_on_the_target(qemu):
    vm, a, b = idle_pair(qemu)
    write_alone(vm, 9)
    b.flag("hang").touch()
    vm.start_sync(b)
    # QEMU gives up a file after 3 s, and b.read() can take that long.
    with open(b.path, "rb") as image:
        assert_stays("the target is unchanged", lambda: not any(
            os.pread(image.fileno(), BLOCK, 9 * REGION)), 1)
    b.flag("hang").unlink()
    vm.confirm()
    assert 9 in b.marks()


def test_only_a_write_without_a_durable_mark_waits(qemu):
    vm, a, b = idle_pair(qemu)
    write_alone(vm, 7)
    a.flag("hang").touch()
    vm.submit((OUT, 9 * REGION, BLOCK))
    vm.submit((OUT, 7 * REGION, BLOCK), first_slot=1)
    data = vm.requests[-1][1]
    with open(a.path, "rb") as image:
        def read(region):
            return os.pread(image.fileno(), BLOCK, region * REGION)

        poll("the second write", lambda: read(7) == data)
        time.sleep(0.2)
        assert read(9) == bytes(BLOCK)
    a.flag("hang").unlink()
    vm.wait_done()
    a.cut_power()
    assert reboot(vm, a, b) == USED


def test_large_disk_has_large_extents(qemu):
    a, b = (BitmapNode(qemu, name, 4096 * GIB, fmt="qcow2") for name in "ab")
    vm = Vm(a)
    protect(vm, b)
    write_alone(vm, 4096 * GIB // REGION - 1)
    assert a.marks() == {8191}
    a.cut_power()
    assert reboot(vm, b, a) == USED
    assert 512 * MIB <= b.disk()["total"] <= 512 * MIB + 6 * REGION


def tear(node, old):
    data = bytearray(node.bitmap.read_bytes())
    data[MARKS] = old[MARKS]
    node.bitmap.write_bytes(data)


def truncate(node, old):
    os.truncate(node.bitmap, 100)


def restore(node, old):
    time.sleep(1.1)  # The engine tolerates a ctime that is a second late.
    node.bitmap.write_bytes(old)


def rename_replica(node, old):
    node.data_id = node.previous


def run_without_file(node, old):
    node.passes_file = False
    vm = Vm(node)
    write(vm, *range(20, 30))
    node.kill()
    node.passes_file = True


def change_images(node, old):
    fill(node, 21 * REGION, MIB)
    node.previous = None


@pytest.mark.parametrize("role", ["primary", "standby"])
@pytest.mark.parametrize("damage, reason", [
    (tear, "is damaged"), (truncate, "is damaged"),
    (restore, "was changed by another program"),
    (rename_replica, "belongs to another replica"),
    (run_without_file, "is older than the last change"),
    (change_images, "is older than the last change")],
    ids=lambda value: getattr(value, "__name__", "doubt"))
def test_doubtful_file_gives_a_full_resync(qemu, damage, reason, role):
    vm, a, b = idle_pair(qemu)
    old = a.durable()
    write_alone(vm, 9)
    a.cut_power()
    damage(a, old)
    assert_full_resync(vm, *((a, b) if role == "primary" else (b, a)),
                       f"the {role}'s bitmap file {reason}")


def test_grown_disk_gives_a_full_resync(qemu):
    vm, a, b = idle_pair(qemu, size=SIZE - REGION)
    for node in a, b:
        node.cut_power()
        os.truncate(node.path, SIZE)
    assert_full_resync(vm, a, b, "does not cover a change of the disks")


def test_third_node_ends_the_pairing(qemu):
    vm, a, b = idle_pair(qemu)
    write_alone(vm, 9)
    protect(vm, BitmapNode(qemu, "c"))
    wait_cleared(a)
    vm.standby.kill()
    a.cut_power()
    assert_full_resync(vm, a, b, "from different pairs")


def test_standby_without_a_file_ends_the_pairing(qemu):
    vm, a, b = idle_pair(qemu)
    vm.lose_standby()
    c = Node(qemu, "c", SIZE)
    vm.protect(c)
    assert "the standby's bitmap file is not in use" in a.reports()[-1]
    poll("the file to be emptied", lambda: not a.durable())


def test_host_that_went_back_to_a_snapshot_is_detected(qemu):
    vm, a, b = idle_pair(qemu)
    # The copy is made at once, because a real snapshot keeps the ctime.
    snapshot = Path(qemu.path("snapshot.bitmap"))
    b.machine.freeze()
    snapshot.write_bytes(b.durable())
    shutil.copy(b.path, f"{b.path}.old")
    b.machine.thaw()
    write(vm, 9)
    poll("the mark", lambda: a.marks())
    wait_cleared(a)
    for node in a, b:
        node.cut_power()
    b.bitmap = snapshot
    os.rename(f"{b.path}.old", b.path)
    assert_full_resync(vm, a, b, "standby's bitmap file is older than its peer")


def test_sample_detects_an_image_that_went_back(qemu):
    vm, a, b = idle_pair(qemu)
    for node in a, b:
        node.cut_power()
    with open(b.path, "r+b") as file:
        file.seek(5 * REGION)
        file.write(bytes(BLOCK))
    assert_full_resync(vm, a, b, "has missed a difference")


def test_unwritable_file_is_emptied(qemu):
    vm, a, b = idle_pair(qemu)
    a.flag("pwrite").touch()
    write_alone(vm, 9)
    assert "Input/output error" in a.reports("failed")[0]
    a.cut_power()
    a.flag("pwrite").unlink()
    assert_full_resync(vm, a, b, "the primary's bitmap file is empty")


def test_failed_file_is_used_again_by_the_next_pair(qemu):
    vm, a, b = idle_pair(qemu)
    a.flag("pwrite").touch()
    write_alone(vm, 9)
    a.flag("pwrite").unlink()
    protect(vm, b)
    write_alone(vm, 11)
    a.cut_power()
    assert reboot(vm, a, b) == USED


@pytest.mark.parametrize("flags", [("pwrite", "ftruncate"), ("hang",)],
                         ids="-".join)
def test_standby_empties_its_file_for_a_stuck_primary(qemu, flags):
    vm, a, b = idle_pair(qemu)
    for name in flags:
        a.flag(name).touch()
    write(vm, 7)
    assert not b.durable()
    a.assert_state("protected")
    write_alone(vm, 9)
    a.cut_power()
    assert a.durable() and not a.marks()
    for name in flags:
        a.flag(name).unlink()
    assert_full_resync(vm, a, b, "the standby's bitmap file is empty")


def test_stuck_file_does_not_block_a_device_reset(qemu):
    vm, a, _ = idle_pair(qemu)
    a.flag("hang").touch()
    vm.submit((OUT, 9 * REGION, BLOCK))
    vm.wait_committed()  # The standby has marked the region by now.
    vm.reset()
    write(vm, 11)
    a.assert_state("protected")


@pytest.mark.parametrize("flags", [("pwrite", "ftruncate"), ("hang",)],
                         ids="-".join)
def test_stuck_file_does_not_stall_a_guest_without_standby(qemu, flags):
    vm, a, b = idle_pair(qemu)
    vm.lose_standby()
    for name in flags:
        a.flag(name).touch()
    vm.submit((OUT, 9 * REGION, BLOCK))
    vm.reset()  # The main loop waits for that write.
    write(vm, 11)
    a.cut_power()
    assert a.durable() and b.durable() and not a.marks()
    for name in flags:
        a.flag(name).unlink()
    assert_full_resync(vm, a, b, "has had an I/O error")

    wait_cleared(a, b)
    write_alone(vm, 13)
    a.cut_power()
    assert reboot(vm, a, b) == USED


def test_write_waits_if_nothing_can_be_invalidated(qemu):
    vm, a, b = idle_pair(qemu)
    vm.lose_standby()
    a.flag("pwrite").touch()
    a.flag("ftruncate").touch()
    a.path = shutil.move(a.path, a.path + ".moved")
    vm.submit((OUT, 9 * REGION, BLOCK))
    poll("a report", lambda: "writes wait" in "".join(a.reports("failed")))
    assert not vm.is_done() and a.read(9 * REGION, BLOCK) == bytes(BLOCK)
    a.flag("ftruncate").unlink()
    vm.wait_done()
    assert not a.durable()


def test_file_is_unused_if_no_image_can_be_flagged(qemu):
    a, b = (BitmapNode(qemu, name) for name in "ab")
    with FailingDisk.attach(a):
        vm = Vm(a)
        vm.protect(b)
        a.flag("hang").touch()
        write_alone(vm, 9)
        assert "extended attributes" in a.reports()[-1]
        assert not a.durable() and not b.durable()


def test_file_is_refused_once_the_guest_has_run(qemu):
    a = Node(qemu, "a", REGION)
    Vm(a)
    with open(qemu.path("a.bitmap"), "w+b") as file:
        a.machine.pass_fd("bitmap", file)
    with pytest.raises(QemuError, match="first runs"):
        a.machine.command("x-kemari-open-bitmap", fdname="bitmap",
                          data_id=a.data_id, writer=a.machine.instance)


def write_randomly(vm, rng, size):
    """Leaves the last writes in flight."""
    for _ in range(rng.randrange(1, 4)):
        vm.wait_done()
        time.sleep(rng.choice([0, 0, 0.05, 0.3]))
        vm.submit(*((rng.choice([OUT, OUT, ZEROES]), region * REGION, 8 * BLOCK)
                    for region in rng.sample(range(size // REGION), 3)))
    time.sleep(rng.random() * 0.02)


@pytest.mark.seeds(full=3)
def test_replicas_are_equal_after_random_power_cuts(qemu, seed,
                                                    record_property):
    rng, size, used = random.Random(seed), 64 * MIB, 0
    nodes = [BitmapNode(qemu, name, size, volatile_cache=True,
                        fmt=rng.choice(["raw", "qcow2"])) for name in "ab"]
    vm = Vm(nodes[0])
    protect(vm, nodes[1])
    for _ in range(8):
        write_randomly(vm, rng, size)
        step = rng.choice(["pair", "alone", "takeover", "resync"])
        if step == "takeover":
            vm.primary.cut_power(rng)
            vm.take_over()
            vm.swap_roles()
        elif step != "pair":
            vm.standby.cut_power(rng)
            vm.release()
        write_randomly(vm, rng, size)
        if step == "resync":
            vm.start_sync(*set(nodes) - {vm.primary}, clean_ms=CLEAN_MS)
            time.sleep(rng.random() * 0.2)
        for node in filter(None, (vm.primary, vm.standby)):
            node.cut_power(rng)

        # A sample could hide a missing mark, so the images are compared first.
        a, b = nodes
        if a.durable() and a.durable()[PAIRING] == b.durable()[PAIRING]:
            assert a.marks() | b.marks() >= {
                at // REGION for at in differing(a.content(), b.content())}
        rng.shuffle(nodes)
        used += reboot(vm, *nodes) == USED
    record_property("used", used)
    assert used >= 4
