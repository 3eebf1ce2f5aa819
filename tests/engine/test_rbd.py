# SPDX-License-Identifier: GPL-2.0-or-later
"""QEMU fences an RBD image's last writer: docs/design/ownership.md."""

import contextlib
import ctypes
import datetime
import os
import re
import time
import uuid

import pytest

from kmrtest.ceph import FENCING, POOL, SECRET, Cluster, unpack
from kmrtest.component import cases, run
from kmrtest.engine import network
from kmrtest.engine.qtest import INCOMING, QTEST, synchronize
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

pytestmark = pytest.mark.parallel

OLD, NEW, LATE = 1, 2, 3  # the bytes that the tests write
OBJECT_MIB = 4
PIDFD_GETFD = 438
# By default, an image has an exclusive lock and an object map.
NO_LOCK = "--image-feature=layering",
FEATURES = cases("features", default=(), no_lock=NO_LOCK)


@pytest.fixture(scope="module")
def ceph(tmp_path_factory):
    unpack()
    with network.namespace(), Cluster(tmp_path_factory.mktemp("ceph")) as ceph:
        yield ceph


@pytest.fixture
def start(qemu, ceph):
    def start(image, *more, fencing=True, user="libvirt"):
        return qemu.start(
            *QTEST, "-M", "pc", "-m", "16", *SECRET, *FENCING * fencing,
            "-blockdev", ceph.node("disk", image, user),
            "-device", "virtio-blk-pci,id=vda,drive=disk,share-rw=on", *more)
    return start


def write(machine, byte, mib=0):
    """Writes below the engine, like a request that it has already released."""
    machine.command("human-monitor-command",
                    command_line=f'qemu-io disk "write -P {byte} {mib}M 4k"')


def stored(ceph, image, mib=0):
    return ord(ceph.run("rbd", "export", "--no-progress", f"{POOL}/{image}",
                        "-", stderr=None)[mib << 20])


def protect(qemu, start, image):
    primary, standby = start(image), start(image, *INCOMING)
    write(primary, OLD)
    synchronize(qemu, primary, standby)
    standby.wait_state("synchronized")
    return primary, standby


def start_takeover(standby):
    standby.command("x-kemari-takeover", instance=standby.instance,
                    generation=2)


def lasts_years(expiry):
    return int(expiry[:4]) > datetime.date.today().year + 5


@FEATURES
def test_frozen_primary_cannot_write_after_it_wakes(qemu, ceph, start,
                                                    features):
    image = ceph.create_image(16, *features)
    before = ceph.blocklist()
    primary, standby = protect(qemu, start, image)
    write(primary, OLD, OBJECT_MIB)  # The standby has not seen this object.
    assert ceph.blocklist().keys() == before.keys()
    primary.freeze()
    start_takeover(standby)
    standby.wait_state("running")
    write(standby, NEW)

    primary.thaw()
    write(primary, LATE)
    write(primary, LATE, 2 * OBJECT_MIB)

    assert stored(ceph, image) == NEW
    assert stored(ceph, image, 2 * OBJECT_MIB) == 0
    [address] = ceph.blocklist().keys() - before.keys()
    assert lasts_years(ceph.blocklist()[address])
    standby.command("human-monitor-command",
                    command_line=f'qemu-io disk "read -v {OBJECT_MIB}M 16"')
    standby.command("quit")
    standby.process.wait(60)
    assert f" {OLD:02x}" * 16 in standby.stderr_text()


class TestThreeCephNodes:
    @pytest.fixture
    def ceph(self, tmp_path):
        unpack()
        with network.namespace(), Cluster(tmp_path, size=3) as ceph:
            yield ceph

    def test_primary_fails_with_a_monitor_and_an_osd(self, qemu, ceph, start):
        """Each remaining OSD must refuse the old primary's writes."""
        offsets = range(0, 6 * OBJECT_MIB, OBJECT_MIB)
        image = ceph.create_image(offsets.stop, *NO_LOCK)
        primary, standby = protect(qemu, start, image)
        for mib in offsets:
            write(primary, OLD, mib)
        primary.freeze()
        for name in "mon.0", "osd.0":
            ceph.daemons[name].kill()
        start_takeover(standby)
        standby.wait_state("running", timeout=180)
        for mib in offsets:
            write(standby, NEW, mib)

        primary.thaw()
        for mib in offsets:
            write(primary, LATE, mib)

        assert {stored(ceph, image, mib) for mib in offsets} == {NEW}


@FEATURES
def test_without_fencing_it_can(ceph, start, features):
    image = ceph.create_image(16, *features)
    old = start(image, fencing=False)
    old.freeze()
    write(start(image, fencing=False), NEW)
    old.thaw()
    write(old, LATE)
    assert stored(ceph, image) == LATE


@contextlib.contextmanager
def delayed_write(machine):
    """Kills QEMU, whose last write reaches the OSD after the `with` block.

    Copies of its sockets keep the connections open, as if the FIN were lost.
    """
    pid = machine.process.pid
    sockets = re.findall(rf":(\d+) .*:\d+ .*pid={pid},fd=(\d+)",
                         run("ss", "-Htnp"))
    ports = ",".join(port for port, _ in sockets)
    with contextlib.ExitStack() as stack:
        stack.callback(os.close, pidfd := os.pidfd_open(pid))
        for _, fd in sockets:
            stack.callback(os.close, ctypes.CDLL(None).syscall(
                PIDFD_GETFD, pidfd, int(fd), 0))
        stack.callback(run, "nft", "flush ruleset")
        run("nft", "table ip late { chain in { "
            f"type filter hook input priority 0; tcp sport {{ {ports} }} "
            "meta length > 4096 counter drop; }; }")
        machine.command("human-monitor-command", command_line=(
            f'qemu-io -d vda/virtio-backend "aio_write -P {LATE} 0 4k"'))
        wait_for("the write to be sent",
                 lambda: "packets 0" not in run("nft", "list ruleset"), 30)
        machine.kill()
        yield
        run("nft", "flush ruleset")
        wait_for("TCP to deliver the write",
                 lambda: "unacked" not in run("ss", "-Hti"), 120)
        time.sleep(2)  # The OSD executes it, if it ever does.


@cases("fencing, expected", fenced=(True, NEW), control=(False, LATE))
def test_write_of_dead_qemu_arrives_after_a_boot(ceph, start, fencing,
                                                 expected):
    image = ceph.create_image(16, *NO_LOCK)
    old = start(image, fencing=fencing)
    write(old, OLD)
    with delayed_write(old):
        write(start(image, fencing=fencing), NEW)
    assert stored(ceph, image) == expected


def test_takeover_waits_for_the_monitor(qemu, ceph, start):
    primary, standby = protect(qemu, start, ceph.create_image(16))
    primary.kill()
    with ceph.frozen_monitor():
        start_takeover(standby)
        wait_for("the standby to name the disk", lambda:
                 "'vda' is not responding" in standby.kemari()["reason"], 30)
        assert standby.run_state() != "running"
    standby.wait_state("running", timeout=120)


def test_takeover_reports_and_repeats_a_failure(qemu, ceph, start):
    image = ceph.create_image(16)
    primary, standby = protect(qemu, start, image)
    primary.command("quit")
    primary.process.wait(60)
    other = start(image, "-uuid", str(uuid.uuid4()))
    start_takeover(standby)
    wait_for("the standby to name the cause",
             lambda: "belongs to the VM" in standby.kemari()["reason"], 30)
    other.command("quit")
    standby.wait_state("running")


def blocklist_for_an_hour(ceph, image):
    """Does what librbd does to a lock holder that does not respond."""
    address = ceph.run("rbd", "lock", "ls", f"{POOL}/{image}").split()[-1]
    ceph.run("ceph", "osd", "blocklist", "add", address)
    return address


def test_takeover_does_not_rely_on_a_short_entry(qemu, ceph, start):
    image = ceph.create_image(16)
    primary, standby = protect(qemu, start, image)
    primary.freeze()
    address = blocklist_for_an_hour(ceph, image)
    start_takeover(standby)
    advice = f"ceph osd blocklist rm {address}"
    wait_for("the advice", lambda: advice in standby.kemari()["reason"], 30)
    ceph.run(*advice.split())
    standby.wait_state("running")
    assert lasts_years(ceph.blocklist()[address])


def test_boot_accepts_a_short_entry(ceph, start):
    image = ceph.create_image(16)
    old = start(image)
    write(old, OLD)
    old.kill()
    blocklist_for_an_hour(ceph, image)
    write(start(image), NEW)
    assert stored(ceph, image) == NEW


def test_clean_exit_needs_no_blocklist_entry(ceph, start):
    image = ceph.create_image(16)
    before = ceph.blocklist()
    old = start(image)
    old.command("quit")
    old.process.wait(60)
    start(image)
    assert ceph.blocklist().keys() == before.keys()


def test_another_vm_does_not_fence_the_writer(ceph, start):
    image = ceph.create_image(16)
    owner = start(image)
    with pytest.raises(QemuError, match="'vda': .* belongs to the VM 0000"):
        start(image, "-uuid", str(uuid.uuid4()))
    write(owner, NEW)
    assert stored(ceph, image) == NEW


@pytest.mark.parametrize("option, value", [
    ("rbd_cache", "true"), ("rbd_clone_copy_on_read", "true"),
    ("rbd_persistent_cache_mode", "ssd"),
    ("rbd_read_from_replica_policy", "balance")])
def test_unsafe_option_is_refused(ceph, start, option, value):
    image = ceph.create_image(16)
    ceph.run("rbd", "config", "image", "set", f"{POOL}/{image}", option, value)
    with pytest.raises(QemuError, match=f"{option} is '{value}'"):
        start(image)


def test_journaling_is_refused(ceph, start):
    image = ceph.create_image(16, "--image-feature=exclusive-lock,journaling")
    with pytest.raises(QemuError, match="feature journaling"):
        start(image)


def test_standby_that_cannot_blocklist_is_refused(ceph, start):
    with pytest.raises(QemuError, match="profile rbd"):
        start(ceph.create_image(16), *INCOMING, user="weak")


def test_primary_without_fencing_is_refused(qemu, ceph, start):
    image = ceph.create_image(16)
    with pytest.raises(QemuError, match="RBD without fencing"):
        synchronize(qemu, start(image, fencing=False), start(image, *INCOMING))


def test_other_image_of_the_same_name_is_refused(qemu, ceph, start):
    image = ceph.create_image(16)
    primary = start(image)
    ceph.run("rbd", "rename", f"{POOL}/{image}", f"{POOL}/{image}.old")
    ceph.run("rbd", "create", "--size=16", f"{POOL}/{image}")

    def connect(primary, standby):
        uri = "unix:" + qemu.path("stream")
        standby.command("migrate-incoming", uri=uri)
        primary.command("migrate", uri=uri)
        raise QemuError(primary.wait_state("none", "in-sync").get("reason"))

    with pytest.raises(QemuError, match="'vda' is on 'rbd .* in the primary"):
        synchronize(qemu, primary, start(image, *INCOMING), connect)
