# SPDX-License-Identifier: GPL-2.0-or-later
"""The storage preempts the old primary: docs/design/ownership.md."""

import subprocess
import sys
import time
from pathlib import Path

import pytest

from kmrtest.lab import (admin, backups, base, cluster, disks, faults, net,
                         pacemaker, pair, plain, power)
from kmrtest.lab.client import Client
from kmrtest.lab.protected import create_command
from kmrtest.wait import wait_for

pytestmark = pytest.mark.disks("reserved")

STATUS = "kemarictl status vm0; crm_mon -1Af"


@pytest.fixture
def vm(vm):
    pacemaker.wait_promoted(vm.primary)
    return vm


def nft_on_storage(command):
    return base.run([*net.namespace("storage"), "nft", command]).stdout


def assert_standby_serves(vm):
    vm.client.wait_for_answers(timeout=30)
    assert pair.primary(nodes=[vm.standby]) == vm.standby


def test_server_that_cannot_reserve_is_refused(lab):
    pair.on("node1", *create_command("reserved"))
    pair.wait_for_output("node1", STATUS, "kemari-plugin.so")
    pacemaker.disable()
    disks.serve_reserved()
    pair.on("node1", "crm_resource", "--cleanup", "-r", "vm0-clone")
    pacemaker.enable()
    pair.wait_protected()


@pytest.mark.reuse_lab
def test_status_shows_the_reservation(vm):
    assert "only the primary can write" in pair.output(vm.standby, STATUS)


@pytest.mark.reuse_lab
def test_handover_moves_reservation_and_loses_no_frame(vm):
    with subprocess.Popen(
            [*net.namespace("client"), sys.executable,
             Path(__file__).with_name("lost_pings.py"), vm.client.host],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as pings:
        time.sleep(0.5)
        pair.on(vm.primary, "kemarictl", "handover", "vm0")
        assert_standby_serves(vm)
        lost_pings = int(pings.communicate()[0])
    assert lost_pings == 0
    assert disks.refused_writes() == 0
    pair.wait_protected()


@pytest.mark.reuse_lab
def test_late_write_of_unfenced_primary_is_refused(vm, lab, runs):
    """TCP delivers a write of the old primary only after the takeover.

    Each of --runs is 5 s more without fencing.
    """
    lab.discard()  # The server's log keeps the refusal.
    if runs:  # A slower client lets a long run share the machine.
        vm.verify()
        vm.start_client(connections=2, interval_ms=500)
    refused = disks.refused_writes()
    source = base.address("storage", 10 + base.number_of(vm.primary))
    power.command(f"unreachable {vm.primary}")
    nft_on_storage(
        "table ip late { chain in { type filter hook input priority 0; "
        f"ip saddr {source} meta length > 1000 counter drop; }}; }}")
    wait_for("a write of the primary to be dropped",
             lambda: "packets 0" not in nft_on_storage("list ruleset"), 30)
    for link in "repl", "cluster":
        net.cut(vm.primary, link)
    assert_standby_serves(vm)
    faults.wait_fencing_failed(vm.primary, vm.since_us)

    nft_on_storage("delete table ip late")
    wait_for("the storage to refuse the old primary's write",
             lambda: disks.refused_writes() > refused, 90)
    vm.client.assert_served_for(5 * (runs or 0))
    faults.vanish(vm.primary)
    faults.repair()
    pair.wait_protected()


@pytest.mark.reuse_lab
def test_takeover_waits_for_the_storage(vm):
    net.cut(vm.standby, "storage")
    faults.signal_qemu(vm.primary)
    pair.wait_for_output(vm.standby, STATUS, "waits to reserve")
    net.heal(vm.standby, "storage")
    assert_standby_serves(vm)
    pair.wait_protected()


@pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)
def test_adoption_and_release(lab):
    show = f"kemari-reserve show nbd://storage:{disks.PORT}/vm0"
    pair.on("node1", "virsh", "define", "/etc/kemari/vm1.xml")
    pair.assert_kemarictl("node1", "adopt vm1 --disks=reserved", 1,
                          "nbdkit-kemari-plugin")
    disks.serve_reserved()
    plain.start(kind="reserved")
    client = Client()
    client.start()
    pair.assert_kemarictl("node1", "adopt vm0 --disks=reserved", 0)
    assert "generation" in pair.shell("node1", show)
    client.wait_for_answers()
    pair.assert_kemarictl("node1", "release vm0", 0)
    assert "not reserved" in pair.shell("node1", show)
    client.wait_for_answers()
    client.verify()
    assert not disks.refused_writes()


@pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)
def test_backup_and_restore(vm):
    def marker(verb, byte):
        """The workload does not write at this offset."""
        base.run(["qemu-io", "-f", "raw", "-c", f"{verb} -P {byte} 40M 1M",
                  image])

    image = f"{base.DATA}/reserved/vm0"
    admin.wait_for_prediction({vm.primary: "takeover",
                               vm.standby: "loses-standby"})
    marker("write", 1)
    first = backups.Backup(vm.primary, "vm0")
    marker("write", 2)
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)
    second = backups.Backup(vm.standby, "vm0")
    vm.verify()

    pacemaker.disable()
    admin.wait_stopped()
    marker("write", 3)
    backups.assert_same(backups.Backup(vm.third, "vm0").image, image)
    # The first restore finds the VM stopped, and the others find it running.
    for byte, option in ((2, f"--from={second.name}"), (3, "--undo"),
                         (1, f"--from={first.name}")):
        backups.restore(vm.standby, "vm0", option)
        marker("read", byte)
    assert "generation" in pair.shell(
        vm.third, f"kemari-reserve show nbd://storage:{disks.PORT}/vm0")
    vm.start_client()
    assert not disks.refused_writes()


@pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)
def test_restore_keeps_an_unfenced_primary_out(vm, lab):
    """Pacemaker forgets the lost node, but its QEMU can reach the storage."""
    lab.discard()
    backups.Backup(vm.primary, "vm0")
    vm.verify()
    pair.shell(vm.standby, "pcs property set stonith-enabled=false")
    pacemaker.settle()
    for link in "repl", "cluster":
        net.cut(vm.primary, link)
    wait_for("the takeover",
             lambda: pair.primary(nodes=[vm.standby]) == vm.standby, 120)
    qemu = pair.qemu_pid(vm.standby)
    backups.restore(vm.standby, "vm0", status=1, text="not confirmed dead")
    assert pair.qemu_pid(vm.standby) == qemu, "the guest was shut down"
    assert "generation" in pair.shell(
        vm.third, f"kemari-reserve show nbd://storage:{disks.PORT}/vm0")
    for link in "repl", "cluster":
        net.heal(vm.primary, link)
    pair.wait_protected()
