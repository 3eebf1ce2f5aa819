# SPDX-License-Identifier: GPL-2.0-or-later
"""Backups and images on NFS, with one VM node as the client."""

import time
import uuid

import pytest

from kmrtest.lab import (admin, backups, cluster, faults, ledger, nested, nfs,
                         pacemaker, pair)
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.timeout(2400), pytest.mark.reuse_lab,
              pytest.mark.lab(**nfs.ONE_CLIENT)]

ATTRIBUTE_CACHE_S = 65  # Until then, the lookup of a path may not block.


def set_up():
    nfs.serve()
    pair.shell("node1", nfs.mount_script() + nfs.UNPRIVILEGED_QEMU)
    faults.install_wrapper("node1", "attrd_updater",
                           nested.SERIAL_ATTRD_UPDATER)
    ledger.assemble()


@pytest.fixture(autouse=True)
def server(lab):
    lab.once(set_up)


class Guest(ledger.LedgerVM):
    """Runs on node1 without a standby. Its image is on NFS."""

    def __init__(self, name, version):
        super().__init__(name)
        self.directory = f"/nfs{version}/images/{name}"
        self.store = f"/nfs{version}/backup"
        nfs.outside(self.directory).mkdir()
        self.install("node1")
        nfs.give_to_qemu(self.image("node1"))

    def file(self, node, disk=0):
        return nfs.outside(self.image(node, disk))

    def wait(self, what, condition):
        return nested.wait(f"{self.name} {what}", condition)

    def status(self):
        return pair.status(self.name, ["node2"]) or {}

    def boot(self, storage="shared", clone=""):
        disk = ledger.DISK.format(form="qcow2", target="vda",
                                  path=self.image("node1"))
        xml = ledger.DOMAIN.format(name=self.name, uuid=uuid.uuid4(),
                                   disks=disk)
        pair.shell("node1", f'echo "{xml}" >{self.xml}; '
                   f"kemarictl define {self.xml} --disks={storage}")
        admin.run(f"""
            cibadmin --query >/run/cib
            pcs -f /run/cib resource create {self.name} ocf:kemari:vm \\
                {nfs.SLOW_OPERATIONS} {clone}
            pcs -f /run/cib constraint location add only-{self.name} \\
                {self.resource if clone else self.name} node2 -- -INFINITY
            pcs cluster cib-push /run/cib --config""", "node2")
        self.write(protected=False)

    def run(self, command, options=""):
        return admin.run(f"kemarictl {command} {self.name} {self.store} "
                         f"{options} 2>&1", "node1")


@pytest.mark.parametrize("version", nfs.VERSIONS)
def test_backup_and_restore_with_root_squash(version):
    guest = Guest(f"nfs{version}", version)
    guest.boot()
    guest.run("backup")
    guest.write(protected=False)
    assert "-inc" in guest.run("backup")
    saved = guest.ledger
    guest.write(protected=False)
    guest.run("restore", "--accept-data-loss")
    guest.ledger = saved
    guest.write(protected=False)

    pacemaker.disable(guest.name)
    guest.run("backup", "--full --keep=1")
    only, = nfs.outside(guest.store).glob(f"{guest.name}/[0-9]*")
    backups.assert_same(only / "vda.qcow2", guest.file("node1"))


def test_hung_server():
    """kemarid examines the files of a replica each second."""
    guest = Guest("hung", 4)
    guest.boot("replicated", "promotable")
    with nfs.hung():
        backup = cluster.spawn("node1", "kemarictl", "backup", guest.name,
                               guest.store)
        time.sleep(ATTRIBUTE_CACHE_S)
        assert_kemarictl("node1", f"status {guest.name}", 2,
                         f"node1 cannot reach {guest.image('node1')}")
        assert "waiting for the file server" in backup.stdout.readline()
    assert "backed up to" in backup.communicate()[0]
    guest.wait("to recover", lambda: guest.status()["reason_code"] != "storage")
    guest.write(protected=False)


def test_doctor_finds_a_bond_without_monitoring():
    """This is here because a bond needs a VM node, too."""
    pair.shell("node1", """
        modprobe bonding
        ip link set bond0 type bond mode active-backup miimon 0
        ip address flush dev repl
        ip link set repl down
        ip link set repl master bond0
        ip link add spare master bond0 type veth
        ip link add br-repl up type bridge
        ip link set bond0 master br-repl up
        ip address add 10.77.2.11/24 dev br-repl""")
    pair.wait_for_output("node1", "kemarictl doctor --here",
                         "bond0 does not monitor its links", 120)
