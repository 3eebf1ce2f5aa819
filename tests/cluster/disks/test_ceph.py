# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs a VM on an RBD image: docs/storage.md."""

import os
import re

import pytest

from kmrtest.ceph import POOL, SECRET_UUID, Cluster, define_secret
from kmrtest.lab import (base, cluster, devices, disks, faults, net, pacemaker,
                         pair, plain, power)
from kmrtest.lab.backups import Backup, restore
from kmrtest.lab.client import Client
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import now_us, wait_for


def edit_domain(pattern, replacement):
    for node in base.nodes():
        path = disks.live_path(node, "/etc/kemari/vm0.xml")
        path.write_text(re.sub(pattern, replacement, path.read_text()))


@pytest.fixture
def ceph(lab):
    with Cluster(base.LOGS, base.address("storage", 100),
                 net.namespace("storage")) as ceph:
        edit_domain("(?s)<source protocol.*?</source>", ceph.new_source(64))
        for node in base.nodes():
            pair.shell(node, define_secret())
        yield ceph


@pytest.fixture
def vm_class(ceph):
    class CephVM(ProtectedVM):
        def create(self, command):
            self.create_resource(command)
    return CephVM


@pytest.mark.disks("reserved")
def test_takeover_from_an_unfenced_node(vm, ceph):
    """The old primary keeps running, and keeps its link to Ceph."""
    pacemaker.wait_promoted(vm.primary)
    assert not ceph.blocklist()
    power.command(f"unreachable {vm.primary}")
    for link in "repl", "cluster":
        net.cut(vm.primary, link)

    vm.wait_for_failover()
    vm.client.wait_for_answers()

    [address] = ceph.blocklist()
    assert address.partition(":")[0] == base.address(
        "storage", 10 + base.number_of(vm.primary))
    faults.wait_fencing_failed(vm.primary, vm.since_us)


def test_tpm_state_on_rbd(ceph, vm_class):
    for node in base.nodes():
        pair.on(node, "virsh", "secret-undefine", SECRET_UUID)
        pair.shell(node, define_secret(private="no"))
    edit_domain("</devices>", f"<disk type='network'>{ceph.new_source(1)}"
                "<target dev='vdtpm' bus='virtio'/></disk><tpm model='tpm-crb'>"
                "<backend type='emulator' version='2.0'/></tpm></devices>")
    vm = vm_class("reserved")
    vm.start_client()
    faults.signal_qemu(vm.primary)
    vm.wait_for_failover()
    vm.verify()
    assert len(ceph.blocklist()) == 2


@pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)
@pytest.mark.disks("reserved")
def test_restore_and_undo(vm, ceph):
    def marker():
        """The workload does not write at this offset."""
        ceph.run("rbd", "export", image, copy := f"{base.DATA}/{now_us()}")
        with open(copy, "rb") as file:
            return os.pread(file.fileno(), 4096, 40 << 20)

    image = f"{POOL}/{ceph.run('rbd', 'ls', POOL).strip()}"
    Backup(vm.primary, "vm0")
    pair.on(vm.primary, "virsh", "qemu-monitor-command", "vm0", "--hmp",
            'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend '
            '"aio_write -P 7 40M 4k"')
    wait_for("the write", lambda: marker() == b"\7" * 4096, 60, 1)
    restore(vm.primary, "vm0", status=1, text="not private")
    vm.verify()

    pair.on(vm.primary, "virsh", "secret-undefine", SECRET_UUID)
    pair.shell(vm.primary, define_secret(private="no"))
    restore(vm.primary, "vm0")
    assert marker() == bytes(4096)
    restore(vm.primary, "vm0", "--undo")
    assert marker() == b"\7" * 4096
    pair.wait_protected()


def test_adoption_failover_backup_and_release(ceph):
    edit_domain("</devices>", "<controller type='scsi' model='virtio-scsi'/>"
                "</devices>")
    plain.start(kind="shared")
    client = Client()
    client.start()
    pair.on("node2", "virsh", "secret-undefine", SECRET_UUID)
    pair.assert_kemarictl("node1", "adopt vm0", 1, "virsh secret-define")
    pair.shell("node2", define_secret())
    pair.assert_kemarictl("node1", "adopt vm0", 0)
    assert pair.wait_protected()["reserved"]
    disk = devices.xml_file("node1", "<disk type='network'>"
                            f"{ceph.new_source(8)}"
                            "<target dev='sda' bus='scsi'/></disk>")
    for command in "grow vm0 vda 96M", f"attach vm0 {disk}":
        pair.assert_kemarictl("node1", command, 0, "is protected")
    standby = pair.sides()[1]

    faults.signal_qemu("node1")
    wait_for("the takeover", lambda: pair.primary() == standby, 120)
    client.wait_for_answers()
    assert len(ceph.blocklist()) == 2
    assert devices.capacity_mib(standby, "vm0") == 96

    pair.wait_protected()
    pacemaker.wait_promoted(standby)
    Backup(standby, "vm0")
    pair.assert_kemarictl(standby, "release vm0", 0)
    client.wait_for_answers()
    client.verify()
