# SPDX-License-Identifier: GPL-2.0-or-later
"""Storage hangs or is slow: "Progress" in docs/design/failover.md."""

import contextlib
import os
import signal
import time

import pytest

from kmrtest.lab import base, cluster, disks, faults, ledger, net, pair
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.wait import assert_stays, now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**ledger.LAB_OPTIONS)]

OUTAGE_S = 20  # longer than a takeover from a stalled disk takes
SLOW_S = 5
# The server handles one request at a time, like a disk with a queue.
SERVE = """
mkdir /run/served; echo 0 >/run/delay
wait='while [ -e /run/hang ]; do sleep 0.1; done; sleep $(cat /run/delay)'
spoil='if [ -e /run/bad.$4 ]; then echo EIO >&2; exit 1; fi'
nbdfuse -P /run/server.pid /run/served/disk --command nbdkit -s eval \\
    get_size='stat -c %s {image}' flush=: \\
    pread="$wait"'; dd if={image} skip=$4 count=$3 status=none \\
        iflag=skip_bytes,count_bytes' \\
    pwrite="$wait; $spoil"'; dd of={image} seek=$4 status=none \\
        oflag=seek_bytes conv=notrunc' &>/dev/null &
until [ -s /run/server.pid ]; do kill -0 $!; sleep 0.1; done"""
WRITE = ("qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "
         '"aio_write -q {}M 4k"')


@pytest.fixture
def served(guest, request):
    """The guest runs on node1, on a device that obeys /run/{hang,delay}.

    Writes at an offset fail while /run/bad.OFFSET exists. An indirect parameter
    names all nodes that get such a device.
    """
    nodes = getattr(request, "param", ["node1"])
    guest.formats = dict.fromkeys(ledger.NODES, "raw")
    guest.size = "32M"
    guest.define()
    guest.install("node1")
    with guest.block_devices(), contextlib.ExitStack() as stack:
        for node in nodes:
            pair.shell(node, SERVE.format(image=guest.image(node)))
            link = live_path(node, f"{guest.directory}/device")
            link.unlink()
            link.symlink_to(stack.enter_context(
                disks.loop_device(live_path(node, "/run/served/disk"))))
            stack.callback(pair.shell, node,
                           "rm -f /run/hang; echo 0 >/run/delay")
        guest.create()
        guest.write()
        yield guest


def begin_write(guest):
    guest.ledger += "x"
    guest.monitor("node1", "sendkey x 1")


def assert_write_completes_on(guest, node):
    guest.wait(f"to complete the write on {node}",
               lambda: guest.written(node) == len(guest.ledger))
    assert guest.ledger_on(node) == guest.ledger


def primary(guest):
    return (guest.status().get("primary") or {}).get("node")


def test_slow_disk_stays_and_hung_disk_gives_way(served, record_property):
    _, standby = served.wait_protected()
    pair.shell("node1", f"echo {SLOW_S} >/run/delay")
    for mib in range(20, 20 + OUTAGE_S // SLOW_S + 1):
        served.monitor("node1", WRITE.format(mib))
    assert_stays("a healthy pair", lambda: served.status()["reason"] == ""
                 and primary(served) == "node1", OUTAGE_S)
    pair.shell("node1", "echo 0 >/run/delay")
    served.write()

    pair.shell("node1", "touch /run/hang")
    since_us = now_us()
    begin_write(served)
    assert_write_completes_on(served, standby)
    record_property("seconds", round((now_us() - since_us) / 1e6, 1))


def test_hung_disk_gives_way_after_a_crash_of_kemarid(served):
    """systemd restarts kemarid by itself, but a lab has no systemd."""
    _, standby = served.wait_protected()
    pair.shell("node1", "touch /run/hang")
    begin_write(served)
    faults.signal_service("node1", "kemarid")
    time.sleep(2)
    faults.systemctl("node1", "start", "kemarid")
    assert_write_completes_on(served, standby)


@pytest.mark.parametrize("served", [ledger.NODES], indirect=True, ids=["all"])
def test_guest_moves_to_the_disk_that_returns_first(served):
    _, standby = served.wait_protected()
    pair.shell(standby, "touch /run/hang")
    begin_write(served)
    assert_write_completes_on(served, "node1")
    pair.shell("node1", "touch /run/hang")
    begin_write(served)
    assert_stays("the pair", lambda: pair.roles(served.name) ==
                 ("node1", standby), OUTAGE_S)
    pair.shell(standby, "rm /run/hang")
    assert_write_completes_on(served, standby)


def test_bad_sector_moves_the_guest_and_is_named(served):
    _, standby = served.wait_protected()
    pair.shell("node1", f"touch /run/bad.{ledger.LEDGER_OFFSET}")
    begin_write(served)
    assert_write_completes_on(served, standby)
    served.wait_for_output(
        "node3", "events",
        f"node1 cannot write sector {ledger.LEDGER_OFFSET // 512}")


@pytest.mark.ci
def test_handover_from_a_hung_disk(served):
    _, standby = served.wait_protected()
    pair.shell("node1", "touch /run/hang")
    served.monitor("node1", WRITE.format(20))
    served.kemarictl(standby, "handover")
    assert served.wait_running() == standby


def test_forced_stop_names_the_hung_disk(served):
    served.wait_protected()
    pair.shell("node1", "touch /run/hang")
    served.monitor("node1", WRITE.format(20))
    stop = cluster.spawn("node3", "sh", "-c",
                         f"kemarictl stop {served.name} --force >/run/stop")
    pair.wait_for_output("node3", "cat /run/stop", "QEMU to exit")
    for node in "node1", "node3":
        assert_kemarictl(node, f"status {served.name}", 1, "QEMU cannot exit")
    pair.shell("node1", "rm /run/hang")
    assert stop.wait(ledger.TIMEOUT_S) == 0
    assert_kemarictl("node3", f"status {served.name}", 0, "stopped")


@contextlib.contextmanager
def stopped(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@pytest.mark.disks("reserved")
@pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)
def test_reserved_disk_hangs_for_both_and_then_for_one(vm, record_property):
    with stopped(base.pid_of("reserved")):
        time.sleep(OUTAGE_S)
        assert pair.status()["primary"]["health"] == "disk-stalled"
        assert pair.status()["standby"]["health"] == "storage-unreachable"
    vm.client.wait_for_answers()
    assert_stays("the roles", lambda: pair.roles() == (vm.primary, vm.standby),
                 12)

    since_us = now_us()
    net.cut(vm.primary, "storage")
    wait_for("a takeover",
             lambda: pair.primary(nodes=[vm.standby]) == vm.standby, 60)
    vm.client.wait_for_answers()
    record_property("gap_ms", vm.client.longest_gap_ms(since_us))
    vm.assert_recovers(on=vm.standby)


@pytest.mark.disks("shared")
@pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)
def test_no_handover_into_storage_that_was_just_lost(vm):
    net.cut(vm.standby, "storage")
    assert_kemarictl(vm.primary, "handover vm0", 1, "cannot reach nbd:")
    vm.assert_recovers(on=vm.primary)


@contextlib.contextmanager
def frozen_file_system(node, directory):
    pair.shell(node, f"mkdir {directory}; mkfs.ext4 -q {directory}.img 8M; "
               f"mount -o loop {directory}.img {directory}; "
               f"chmod 777 {directory}; findmnt -M {directory}")
    path = live_path(node, directory)
    base.run(["fsfreeze", "--freeze", path])
    try:
        yield
    finally:
        base.run(["fsfreeze", "--unfreeze", path])


@pytest.mark.disks("shared")
@pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)
def test_primary_that_cannot_exit_gives_way(vm, record_property):
    with frozen_file_system(vm.primary, "/var/dumps"):
        since_us = now_us()
        dump = cluster.spawn(vm.primary, "virsh", "qemu-monitor-command", "vm0",
                             "--hmp", 'pmemsave 0 4096 "/var/dumps/memory"')
        vm.wait_for_failover(60)
        vm.client.wait_for_answers()
        record_property("gap_ms", vm.client.longest_gap_ms(since_us))
        wait_for("the hang to be reported", lambda: "hangs in the kernel"
                 in pair.on(vm.third, "kemarictl", "events", "vm0"), 60, 1)
    dump.wait(60)
    vm.assert_recovers(on=vm.standby)


def test_paused_guest_is_not_ok(guest):
    guest.deploy()
    pair.on("node1", "virsh", "suspend", guest.name)
    guest.wait("to be paused", lambda: guest.status()["reason"])
    assert_kemarictl("node3", f"status {guest.name}", 1, "virsh resume")
    pair.on("node1", "virsh", "resume", guest.name)
    guest.wait("to run", lambda: not guest.status()["reason"])
