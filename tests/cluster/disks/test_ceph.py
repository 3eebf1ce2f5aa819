# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs a VM on an RBD image: docs/install/ceph.md."""

import re
import uuid

import pytest

from kmrtest.ceph import KEY, POOL, PORT, Cluster
from kmrtest.lab import base, disks, faults, net, pacemaker, pair, plain, power
from kmrtest.lab.backups import Backup
from kmrtest.lab.client import Client
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import wait_for

SECRET = uuid.uuid4()


def define_secret(node):
    """A private secret is one that libvirt reveals only to QEMU."""
    disks.live_path(node, "/run/secret.xml").write_text(
        f"<secret private='yes'><uuid>{SECRET}</uuid>"
        "<usage type='ceph'><name>libvirt</name></usage></secret>")
    pair.shell(node, "virsh secret-define /run/secret.xml; "
               f"virsh secret-set-value {SECRET} {KEY}; sync")


@pytest.fixture
def ceph(lab):
    with Cluster(base.LOGS, base.address("storage", 100),
                 net.namespace("storage")) as ceph:
        source = (
            f"<source protocol='rbd' name='{POOL}/{ceph.create_image(64)}'>"
            f"<host name='{ceph.address}' port='{PORT}'/>"
            f"<auth username='libvirt'><secret type='ceph' uuid='{SECRET}'/>"
            "</auth></source>")
        for node in base.nodes():
            path = disks.live_path(node, "/etc/kemari/vm0.xml")
            path.write_text(re.sub("(?s)<source protocol.*?</source>", source,
                                   path.read_text()))
            define_secret(node)
        yield ceph


@pytest.fixture
def vm_class(ceph):
    class CephVM(ProtectedVM):
        def create(self, command):
            pair.on("node1", *command)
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


def test_adoption_failover_backup_and_release(ceph):
    plain.start(kind="shared")
    client = Client()
    client.start()
    pair.on("node2", "virsh", "secret-undefine", str(SECRET))
    pair.assert_kemarictl("node1", "adopt vm0", 1, "virsh secret-define")
    define_secret("node2")
    pair.assert_kemarictl("node1", "adopt vm0", 0)
    standby = pair.wait_protected()["standby"]["node"]

    faults.signal_qemu("node1")
    wait_for("the takeover", lambda: pair.primary() == standby, 120)
    client.wait_for_answers()
    assert len(ceph.blocklist()) == 1

    pair.wait_protected()
    pacemaker.wait_promoted(standby)
    Backup(standby, "vm0")
    pair.assert_kemarictl(standby, "release vm0", 0)
    client.wait_for_answers()
    client.verify()
