# SPDX-License-Identifier: GPL-2.0-or-later
"""Debian 13's Ceph, virtlockd and cockpit-machines, under systemd."""

import re

import pytest

from kmrtest import ceph
from kmrtest.hosts import (cockpit, container, install, manual, mirror, ssh,
                           state)
from kmrtest.hosts.machines import HOSTS
from kmrtest.hosts.suite import VM, Suite
from kmrtest.lab import base
from kmrtest.lab.machines import DENIED, OWNED


class TestDebian13Storage(Suite):
    """node4 serves Ceph."""

    containers = 4

    def install(self, request):
        state.once("installing", manual.install_packages, HOSTS)
        state.once("creating the cluster", manual.create_cluster)
        ssh.on_each(HOSTS, install.copy_guest)
        mirror.install(HOSTS, "cockpit-machines", "qemu-block-extra",
                       "libvirt-daemon-driver-storage-rbd",
                       "libvirt-daemon-lock", "libvirt-daemon-plugin-lockd")
        ssh.on_each(HOSTS, ssh.run, "systemctl restart libvirtd")

    @pytest.fixture
    def rbd(self, hosts):
        mirror.install(["node4"], "ceph-mon", "ceph-osd")
        in_slice = ssh.command("node4", "exec systemd-run --quiet --scope "
                               "--slice=ceph")
        with ceph.Cluster(base.LOGS, ssh.address("node4"), in_slice,
                          installed=container.SHARED) as cluster:
            yield cluster
            # The daemons would outlive their ssh sessions.
            ssh.run("node4", "systemctl kill --signal=KILL ceph.slice")

    def test_ceph(self, rbd, own_vm, record_property):
        record_property("ceph", rbd.run("ceph", "version").split()[2])
        ssh.on_each(HOSTS, ssh.run, ceph.define_secret())
        ssh.run("node1", "virsh define /dev/stdin", re.sub(
            "<emulator>.*", "", rbd.move_disk(install.domain_xml("shared"))))
        install.boot_plain_guest()
        manual.run("node1", "kemarictl adopt vm0")
        vm = VM(None)
        ssh.run(vm.third, f"virsh pool-create-as ceph rbd --source-name "
                f"{ceph.POOL} --source-host {rbd.address} --auth-type ceph "
                f"--auth-username libvirt --secret-uuid {ceph.SECRET_UUID}")
        with cockpit.browser() as browser:
            cockpit.Machines(browser).assert_volume_stays(
                vm.third, "ceph", "image0")
        ssh.run(vm.third, "virsh pool-destroy ceph")
        assert not rbd.blocklist()
        vm.assert_survives_unplugging()
        address, = rbd.blocklist()
        assert address.startswith(f"{ssh.address(vm.primary)}:")

    def test_cockpit_machines(self, own_vm):
        manual.adopt()
        vm = VM(self.disks)
        generation = state.vm_status("node1")["generation"]
        with cockpit.browser() as browser:
            page = cockpit.Machines(browser)
            for host in vm.standby, vm.primary:
                self.try_buttons_of_either_side(page, host)
            self.try_hotplug(page)
            self.try_leftover_definition(page, vm.third)
        assert state.vm_status("node1")["generation"] == generation
        vm.assert_survives_kill()

    def try_buttons_of_either_side(self, page, host):
        page.open_vm(host)
        page.choose("forceOff")
        page.confirm("Force shut down")
        page.assert_failed(DENIED)
        page.open_vm(host)
        page.press("add-snapshot-button")
        page.confirm("Create")
        page.assert_refused(DENIED)

    def try_hotplug(self, page):
        page.press("disks-vda-action-kebab")
        page.browser.click("#delete-vm-vm0-disks-vda")
        page.confirm("Remove")
        page.assert_refused(DENIED)
        page.press("add-iface-button")
        page.select("add-iface-type", "bridge")
        page.confirm("Add")
        page.assert_refused("QEMU command")

    def try_leftover_definition(self, page, host):
        ssh.run(host, "virsh pool-create-as images dir --target "
                + install.IMAGES)
        page.assert_volume_stays(host, "images", "vm0.qcow2")
        ssh.run(host, "kemarictl dumpxml vm0 | virsh define /dev/stdin")
        page.open_vm(host)
        page.choose("delete")
        page.confirm("Delete")
        page.assert_refused(DENIED)
        page.press("system-run")
        page.assert_failed(OWNED)
        ssh.run(host, f"virsh undefine vm0 && test -f {install.REPLICA}")

    def test_virtlockd(self, own_vm):
        """This comes last, because it leaves libvirt's setting."""
        image = container.SHARED / "vm0.qcow2"
        ssh.on_each(HOSTS, manual.run, """
            echo 'lock_manager = "lockd"' >>/etc/libvirt/qemu.conf
            systemctl restart libvirtd""")
        ssh.on_each(HOSTS, ssh.run, "cat >/etc/kemari/vm0.xml", re.sub(
            "(?s)<disk .*</disk>",
            install.REPLICA_XML.replace(install.REPLICA, str(image)),
            install.domain_xml("shared")))
        ssh.run("node1", f"qemu-img create -f qcow2 {image} 64M")
        for _, command in install.vm_commands("shared"):
            manual.run("node1", command)
        vm = VM(None)
        assert "virtlockd" in ssh.run(vm.primary, "lslocks | grep vm0.qcow2")
        vm.assert_survives_kill()
        VM(None).assert_survives_power_cut()
