# SPDX-License-Identifier: GPL-2.0-or-later
"""The documented installation on three complete Debian hosts, and failovers.

The hosts are emulated, and have systemd, AppArmor, KVM and IPMI fencing.
"""

import pytest

from kmrtest import debian
from kmrtest.engine import kept
from kmrtest.hosts import cockpit, install, role, ssh, state, units, windows
from kmrtest.hosts.machines import HOSTS
from kmrtest.hosts.suite import (QEMU_PID, VM, Suite, assert_confined,
                                 running_emulator, start_client)

LEFTOVERS = ("find /etc /run /var -name '*kemari-qualify-*' 2>/dev/null; "
             "ls /etc/apparmor.d/libvirt /sys/class/net")
BACKUPS = "/var/backups/kemari"
DISKS = {"replicated": install.REPLICA, "shared": "nbd://10.77.3.100/vm0"}


@pytest.mark.parametrize("disks, most", [("shared", 9), ("replicated", 8)])
def test_installation_has_few_commands(disks, most):
    assert 0 < len(install.cluster_commands()
                   + install.vm_commands(disks)) <= most


class CommonTests(Suite):
    """These tests run on both installations by hand."""

    saved_hosts = install.saved_name()

    @classmethod
    def install(cls, request):
        install.install(cls.disks)

    def test_installation(self, vm, record_property):
        record_property("packages", ssh.run("node1", "echo *.deb"))
        vm.client.verify()

    def test_processes_are_confined(self, hosts):
        assert_confined()

    def test_guest_has_huge_pages(self, vm):
        """systemd has mounted the tmpfs, and AppArmor lets QEMU use it."""
        for host in state.wait_protected():
            assert kept.huge_bytes(
                ssh.run(host, f"cat /proc/{QEMU_PID}/smaps_rollup")) > 0

    def test_backup(self, vm):
        """The timer's service makes a full backup, and then an increment."""
        ssh.run(vm.primary, f"rm -rf {BACKUPS} && mkdir {BACKUPS}")
        units.allow_local_backups(vm.primary)
        ssh.run(vm.primary, "systemctl start kemari-backup.service")
        vm.assert_recovers(on=vm.primary)  # The guest stops writing here.
        ssh.run(vm.primary, "systemctl start kemari-backup.service")

        full, increment = ssh.run(
            vm.primary, f"ls {BACKUPS}/vm0/*/vda.qcow2").split()
        assert full.split("/")[-2] in ssh.run(
            vm.primary, f"qemu-img info {increment}")
        ssh.run(vm.primary,
                f"qemu-img compare -U {increment} {DISKS[self.disks]}")

    def test_emulator_upgrade(self, vm):
        ssh.on_each(HOSTS, ssh.run, "dpkg --install kemari-qemu-*.deb")
        assert running_emulator(vm.primary) != install.EMULATOR
        state.wait_for(
            "the status to name the old emulator",
            lambda: "old emulator" in ssh.query(vm.third, "kemarictl status"))

        ssh.run(vm.third, "kemarictl upgrade --all")

        hosts = state.wait_protected()
        assert ssh.on_each(hosts, running_emulator) == [install.EMULATOR] * 2
        vm.assert_recovers(on=hosts[0])

    def test_qualification(self, hosts):
        """Two hosts are enough for the confinement, and save time."""
        before = ssh.on_each(HOSTS, ssh.run, LEFTOVERS)
        sides = state.wait_protected()
        output = ssh.run(
            "node1", "kemari-qualify --hosts node2 node3 --memory=256 "
            "--rounds=1 --seconds=1 >qualify.log 2>&1; cat qualify.log",
            timeout=6000)
        assert "PASSED (with KVM)" in output, output
        assert ssh.on_each(HOSTS, ssh.run, LEFTOVERS) == before
        assert state.wait_protected() == sides

    def test_qemu_killed(self, vm):
        vm.assert_survives_kill()

    def test_reboot(self, vm):
        vm.reboot_primary()
        vm.assert_recovers(on=vm.standby)


class TestDebian12Replicated(CommonTests):
    release = "bookworm"
    disks = "replicated"

    def test_foreign_write_is_noticed(self, vm):
        """kemarid's unit must allow fanotify."""
        ssh.run(vm.standby, f"printf QFI 1<>{install.REPLICA}")
        state.wait_for(
            "kemarid to keep the changed replica",
            lambda: f"on {vm.standby}: kemarictl discard vm0"
            in ssh.query(vm.standby, "kemarictl status vm0"))
        assert "was written by another process" in ssh.run(
            vm.standby, "journalctl --boot --unit=kemarid")
        ssh.run(vm.standby, "kemarictl discard vm0 --accept-data-loss")
        vm.assert_recovers(on=vm.primary)

    def test_takeover_without_fencing(self, vm):
        vm.assert_survives_unplugging()


class TestDebian13Shared(CommonTests):
    release = "trixie"
    disks = "shared"

    def test_power_loss(self, vm):
        vm.assert_survives_power_cut()

    def test_node_standby(self, vm):
        ssh.run(vm.third, f"pcs node standby {vm.primary}")
        try:
            vm.wait_for_takeover()
            state.wait_protected(vm.standby)
        finally:
            ssh.run(vm.third, f"pcs node unstandby {vm.primary}")
        vm.assert_recovers(on=vm.standby)

    def test_cluster_stop(self, vm):
        ssh.run(vm.primary, "pcs cluster stop")
        try:
            vm.wait_for_takeover()
            state.wait_protected(vm.standby)
        finally:
            ssh.run(vm.primary, "pcs cluster start --wait")
        vm.assert_recovers(on=vm.standby)


class TestWindows11Machine(Suite):
    """The machine has a TPM, Secure Boot, SATA and Hyper-V's enlightenments."""

    release = "trixie"
    saved_hosts = install.saved_name()

    @staticmethod
    def install(request):
        install.install_cluster()

    def test_from_adoption_to_release(self, hosts, packages):
        state.once("virt-install", windows.create, "node1")
        key = state.once("reading the TPM", windows.endorsement_key, "node1")
        state.once("adoption", self.adopt)
        backup_host = state.once("timers", self.run_timers)
        state.once("Cockpit", self.use_cockpit,
                   next(packages[0].parent.glob("cockpit-kemari_*.deb")))
        assert units.shipped("node1") <= set().union(
            *ssh.on_each(HOSTS, units.started))
        state.once("power cut", self.cut_power)
        state.once("drain", self.drain)
        state.once("restore", self.restore, backup_host)
        state.once("reboot", self.reboot_in_maintenance_mode)
        host = state.once("release", self.give_back)
        assert windows.endorsement_key(host) == key

    def adopt(self):
        client = start_client()
        assert windows.secure_boots("node1") == 1
        install.run(install.vm_commands("replicated"))
        client.wait_for_answers(timeout=state.timeout())
        client.verify()
        xml = ssh.run("node1", "kemarictl dumpxml vm0")
        for word in "kvm", "tpm-crb", "sata", "<hyperv", "<smm":
            assert word in xml
        assert_confined()

    def run_timers(self):
        host, _ = state.wait_protected()
        ssh.run(host, f"mkdir -p {BACKUPS} {units.METRICS}")
        units.allow_local_backups(host)
        assert "vm0: backed up to" in units.fire_timer(host, "kemari-backup")
        assert "vm0" in units.fire_timer(host, "kemari-verify")
        units.fire_timer(host, "kemari-site")
        units.fire_timer(host, "kemari-metrics")
        assert '"vm0"' in ssh.run(host, f"cat {units.METRICS}/kemari.prom")
        return host

    def use_cockpit(self, package):
        """A user without privileges depends on kemari-overview.service."""
        host, = set(HOSTS) - set(state.wait_protected())
        ssh.copy(host, [package], "/tmp")
        ssh.run(host, f"dpkg --install /tmp/{package.name} && "
                "systemctl start kemari-overview")
        with cockpit.browser() as browser:
            browser.log_in(cockpit.serve(host), "kemari", cockpit.VIEWER)
            browser.wait("[data-vm=vm0] .state", "Protected")
        ssh.run(host, "systemctl stop cockpit kemari-overview")

    def cut_power(self):
        VM("replicated").assert_survives_power_cut()

    def drain(self):
        vm = VM("replicated")
        ssh.run(vm.standby, "crm_resource --wait")  # A host has just returned.
        ssh.run(vm.third, f"kemarictl drain {vm.primary}")
        sides = state.wait_protected()
        assert vm.primary not in sides
        vm.assert_recovers(on=sides[0])
        ssh.run(vm.third, f"kemarictl drain {vm.primary} --cancel")

    def restore(self, backup_host):
        compare = (f"qemu-img compare -U {install.REPLICA} "
                   f"{BACKUPS}/vm0/*-full/sd?.qcow2")
        host, _ = state.wait_protected()
        ssh.run(host, "base64 -d | tar -xP",
                ssh.run(backup_host, f"tar -cP {BACKUPS} | base64"))
        assert "mismatch" in ssh.query(host, compare)
        boots = windows.secure_boots(host)

        ssh.run(host, f"kemarictl restore vm0 {BACKUPS} --accept-data-loss")

        ssh.on_each(state.wait_protected(), ssh.run, compare)
        VM("replicated").assert_recovers(on=host)
        assert windows.secure_boots(host) == boots + 1

    def reboot_in_maintenance_mode(self):
        """Only the ExecStop of kemarid.service moves the guest."""
        vm = VM("replicated")
        ssh.run(vm.third, "crm_attribute --name maintenance-mode --update true")
        vm.reboot_primary()
        state.wait_all_online(vm.standby)
        ssh.run(vm.third, "crm_attribute --name maintenance-mode --delete")
        vm.assert_recovers(on=vm.standby)
        assert "HANDING_OVER" in ssh.run(
            vm.primary, "journalctl --boot=-1 --unit=kemarid --lines=30")

    def give_back(self):
        vm = VM("replicated")
        ssh.run(vm.primary, "kemarictl release vm0")
        vm.client.wait_for_answers(timeout=state.timeout())
        vm.client.verify()
        assert ssh.run(vm.primary, "virsh list --persistent --name") == "vm0"
        assert "vm0" not in ssh.run(vm.primary, "cibadmin -Q -o resources")
        return vm.primary


class TestAnsible(Suite):
    release = "bookworm"

    @staticmethod
    def install(request):
        state.once("playing site.yml", role.run,
                   request.getfixturevalue("packages"))

    def test_package_accepts_debians_placeholder_cluster(self, hosts):
        assert "fix its configuration" not in ssh.run(
            "node1", "cat /var/log/apt/term.log")

    def test_second_run_changes_nothing(self, hosts, packages):
        assert state.vm_status("node1")["state"] == "protected"
        assert role.project(packages).play("site.yml") == 0

    def test_rolling_update(self, vm, packages, tmp_path):
        newer = [debian.newer(package, tmp_path) for package in packages]

        role.project(newer).play("update.yml")

        assert state.wait_protected()[0] != vm.primary
        vm.assert_updated(newer)
