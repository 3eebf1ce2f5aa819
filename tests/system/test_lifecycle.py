# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM is adopted, backed up, changed and upgraded, and loses two hosts.

virt-install makes the VM, and the commands are those of the manual. The guest
is an ordinary Debian with PostgreSQL. It boots once, and no connection to it
breaks. At the end, both backups are restored.
"""

import contextlib
import time

import pytest

from kmrtest import build
from kmrtest.engine import series
from kmrtest.lab import (admin, base, cluster, detector, devices, disks,
                         emulators, faults, net, pacemaker, pair, plain,
                         postgres, protected)
from kmrtest.lab.postgres_backup import (TIMEOUT_S, Backup, assert_restores,
                                         kemarictl, unprotect)
from kmrtest.wait import now_us, wait_for

pytestmark = [
    pytest.mark.timeout(7200, func_only=True),
    pytest.mark.lab(
        why="the emulator comes from a package, and the timeouts are relaxed",
        token_ms=cluster.RELAXED_TIMEOUTS["token_ms"],
        settings=cluster.RELAXED_TIMEOUTS["settings"] + emulators.SETTINGS),
]

IMAGE = f"{disks.IMAGE_DIR}/vm0.qcow2"
# Only the second NIC is in this subnet.
SECOND_ADDRESS, SECOND_CLIENT = "10.77.5.50", "10.77.5.200"
# A file that is larger than the old disk has a mark at each of these offsets.
MARKS_MIB = " ".join(map(str, range(0, 2500, 600)))


def virt_install(node, guest):
    """Boots the guest in Debian's QEMU. Its disk has no boot loader."""
    pair.on(node, "qemu-img", "convert", "-O", "qcow2", f"{guest}/disk", IMAGE)
    admin.run(
        "virt-install --import --name vm0 --osinfo debian11 --virt-type qemu "
        f"--memory 512 --vcpus 1 --disk {IMAGE} --network bridge=br-guest "
        "--graphics vnc --video vga --noautoconsole "
        f"--serial pty,log.file={postgres.CONSOLE},log.append=on "
        f"--boot kernel={guest}/vmlinuz,initrd={guest}/initrd,"
        f"kernel_args='{postgres.CMDLINE} systemd.wants=shell.socket'", node)
    wait_for("the database", postgres.is_up, TIMEOUT_S, 5)
    assert plain.emulator(node) == "/usr/bin/qemu-system-x86_64"


def macs(node):
    return {name for name in devices.listed(node, "vm0") if ":" in name}


def assert_marks():
    assert postgres.shell(f"""for mib in {MARKS_MIB}; do
        dd if=/large bs=4k skip=$((mib * 256)) count=1 iflag=direct status=none
        done | tr -d '\\0'""").split() == MARKS_MIB.split()


class Lifecycle:
    """Connects the clients to the guest on `node`, and takes the steps."""

    def __init__(self, node, record):
        self.record = record
        self.identity = postgres.identity()
        # On a busy machine, Linux distrusts its TSC even in Debian's QEMU.
        self.boot_errors = postgres.logged_errors()
        self.owners = [node]  # the nodes that have run the guest, in order
        self.periods = {}
        self.clients = postgres.Clients("vm0")
        self.clients.start()
        self.ledgers = [self.clients.ledger]

    @property
    def primary(self):
        return self.owners[-1]

    def wait_for_commits(self):
        for ledger in self.ledgers:
            ledger.wait_for_commits(5)

    @contextlib.contextmanager
    def step(self, name):
        """Times a step. It must leave the VM protected and serving."""
        began = time.time()
        yield
        self.periods[name] = began, time.time()
        self.wait_for_commits()
        assert pair.sides()[0] == self.primary

    def adopt(self):
        kemarictl(self.primary, "adopt vm0 --dry-run")
        assert "with replicated disks" in kemarictl(self.primary, "adopt vm0")
        assert emulators.running() == [emulators.PATH.format("10.0")] * 2

    def back_up(self, kind):
        since_us = now_us()
        backup = Backup(self.primary, self.ledgers)
        assert f"{kind} backup" in backup.printed
        assert "crash-consistent" not in backup.printed
        assert not pair.disturbances(since_us), "the VM must stay protected"
        self.record(f"{kind}_backup_mib", backup.mib)
        return backup

    def grow(self):
        kemarictl(self.primary, "grow vm0 vda 4G")
        postgres.shell(f"""resize2fs /dev/vda
            fallocate -l 2500M /large
            for mib in {MARKS_MIB}; do
                echo $mib | dd of=/large bs=1M seek=$mib conv=notrunc
            done""")

    def add_nic(self):
        """Attaches a NIC, and starts a client that depends on it."""
        before = macs(self.primary)
        file = devices.xml_file(self.primary, devices.nic())
        kemarictl(self.primary, f"attach vm0 {file}")
        mac, = macs(self.primary) - before
        wait_for("the guest to find the NIC",
                 lambda: mac in postgres.shell("ip link"), TIMEOUT_S, 1)
        # Both NICs are on one bridge, where Linux would answer ARP on either.
        postgres.shell(f"""echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore
            ip address add {SECOND_ADDRESS}/24 dev eth1
            ip link set eth1 up""")
        net.ip_batch("client", [f"address add {SECOND_CLIENT}/24 dev guest"])
        postgres.query("CREATE TABLE second_ledger (LIKE ledger INCLUDING ALL)")
        self.ledgers.append(postgres.Ledger("second_ledger", SECOND_ADDRESS))
        self.ledgers[-1].start()
        return mac

    def lose_host(self):
        """Makes the primary's host vanish. It cannot even be fenced."""
        standby = pair.sides()[1]
        faults.vanish(self.primary)
        self.owners.append(standby)
        self.wait_for_commits()
        wait_for("a new standby on the third node",
                 lambda: pair.status(nodes=[standby])["state"] == "syncing",
                 TIMEOUT_S, 1)
        kemarictl(standby, "protect vm0")

    def repair_host(self):
        protected.assert_recovers(on=self.primary)
        pacemaker.wait_promoted(self.primary)

    def upgrade(self, emulator):
        emulators.install(emulator, "10.2")
        pair.wait_for_output(self.primary, "kemarictl status", "old emulator")
        kemarictl(self.primary, "upgrade --all")
        self.owners.append(pair.sides()[0])
        assert emulators.running() == [emulators.PATH.format("10.2")] * 2
        for node in base.nodes():
            pair.on(node, "dpkg", "--remove", "kemari-qemu-10.0")
        pacemaker.wait_promoted(self.primary)

    def verify(self):
        """Stops the clients, and asserts that they have noticed nothing."""
        for client in *self.ledgers, self.clients.pgbench:
            client.verify()
        assert postgres.identity() == self.identity, "the server has restarted"
        assert postgres.logged_errors() == self.boot_errors
        for mac in macs(self.primary):
            detector.assert_no_double_run(detector.all_frames(mac),
                                          self.owners, 0)
        self.record("transactions", len(self.clients.pgbench.commit_times))
        for name, (began, ended) in self.periods.items():
            self.record(f"{name}_s", round(ended - began))
            self.record(f"{name}_blackout_ms",
                        self.clients.longest_gap_ms(began, ended))


@pytest.fixture(scope="module")
def builds():
    """Builds the guest and the newer QEMU, which would disturb a lab."""
    return postgres.guest(), series.newer_emulator()


def test_year_with_a_protected_vm(builds, lab, record_property, monkeypatch):
    monkeypatch.setattr(postgres, "TIMEOUT", TIMEOUT_S)
    guest, newer_emulator = builds
    emulators.install(build.emulator())
    virt_install("node1", guest)
    vm = Lifecycle("node1", record_property)

    with vm.step("adopt"):
        vm.adopt()
    with vm.step("full_backup"):
        full = vm.back_up("full")
    with vm.step("grow"):
        vm.grow()
    with vm.step("add_nic"):
        mac = vm.add_nic()
    with vm.step("first_host_loss"):
        vm.lose_host()
    with vm.step("incremental_backup"):
        increment = vm.back_up("incremental")
    vm.repair_host()
    with vm.step("upgrade"):
        vm.upgrade(newer_emulator)
    with vm.step("second_host_loss"):
        vm.lose_host()
    vm.repair_host()

    assert mac in base.run([*net.namespace("client"), "ip", "neighbour", "show",
                            SECOND_ADDRESS]).stdout
    unprotect(vm.primary)
    vm.verify()
    assert_marks()
    assert increment.mib < full.mib / 2

    record_property("full_backup_rows", assert_restores(vm.primary, full))
    record_property("incremental_backup_rows",
                    assert_restores(vm.primary, increment))
    assert_marks()
    assert mac in postgres.shell("ip link")
    kemarictl(vm.primary, "protect vm0")
