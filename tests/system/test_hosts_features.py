# SPDX-License-Identifier: GPL-2.0-or-later
"""Optional features on the complete hosts, with AppArmor and KVM."""

import json
import re

import pytest

from kmrtest import build, ceph, debian
from kmrtest.hosts import (cockpit, install, machines, manual, mirror, ssh,
                           state)
from kmrtest.hosts.install import code_blocks
from kmrtest.hosts.machines import HOSTS
from kmrtest.hosts.suite import (QEMU_PID, VM, Suite, assert_confined,
                                 awaiting_reboot, running_emulator,
                                 start_client)
from kmrtest.lab import base, iscsi, net

PROMOTABLE = ("promotable notify=true interleave=true failure-timeout=60s "
              "resource-stickiness=INFINITY")
NEWER_QEMU = install.EMULATOR.replace("10.0", "10.2")
STAGING_MIB = 64
HARD_LIMIT = "<memtune><hard_limit unit='GiB'>2</hard_limit></memtune>"
LUN = "/dev/sda"
VOLUME = "/dev/vg/vm0"


def qmp(host, command):
    return json.loads(ssh.run(
        host, f"virsh qemu-monitor-command vm0 --return-value {command}"))


def create(xml, disks, options=PROMOTABLE):
    """Creates the VM. With replicated disks, it boots on node1."""
    command = f"pcs resource create vm0 ocf:kemari:vm {options}"
    ssh.run("node1", "cat >vm0.xml", xml)
    manual.run("node1", f"""
        kemarictl define vm0.xml --disks={disks}
        {install.HOLD_RESOURCES}
        {command}""")
    install.after(command)


def with_disk(disk):
    return re.sub("(?s)<disk .*</disk>", disk, install.domain_xml("shared"))


def create_replicated(changes):
    """`changes` maps parts of the XML to their replacements."""
    ssh.on_each(HOSTS, ssh.run, f"qemu-img create -f qcow2 {install.REPLICA} "
                + install.REPLICA_SIZE)
    xml = with_disk(install.REPLICA_XML)
    for old, new in changes.items():
        xml = xml.replace(old, new)
    create(xml, "replicated")


def with_block_device(path):
    return with_disk("<disk type='block' device='disk'>"
                     "<driver name='qemu' type='raw' cache='none'/>"
                     f"<source dev='{path}'/><target dev='vda' bus='virtio'/>"
                     "</disk>")


def loop_device(host, name):
    return ssh.run(host, f"truncate --size=96M {name} && "
                   f"losetup --find --show {name}")


def move_by_postcopy(xml, disks):
    """Creates a VM without a standby, and returns the host that it moved to."""
    ssh.on_each(HOSTS, manual.run,
                *code_blocks("docs/experimental.md", "Allowing post-copy"))
    create(xml, disks, "meta allow-migrate=true "
           "kemari-migration=postcopy resource-stickiness=1")
    client = start_client()
    target = min(set(HOSTS) - {state.primary("node1")})
    manual.run(target, f"""
        crm_resource --resource vm0 --move --node {target}
        crm_resource --wait
        crm_resource --resource vm0 --clear""")
    assert qmp(target, "query-kemari")["postcopy"] == "completed"
    client.wait_for_answers(timeout=state.timeout())
    client.verify()
    return target


def assert_sbd_works():
    ssh.on_each(HOSTS, manual.run, """
        systemctl is-active sbd
        test "$(crm_attribute -qn have-watchdog)" = true
        grep -x active /sys/class/watchdog/watchdog0/state
        grep -x 15 /sys/class/watchdog/watchdog0/timeout""")


class TestConfinedFeatures(Suite):
    """The last tests leave the hosts with a newer QEMU, and with SBD."""

    saved_hosts = install.saved_name()

    def install(self, request):
        install.install_cluster()
        ssh.on_each(HOSTS, install.copy_guest)

    @pytest.fixture
    def rbd(self, hosts):
        with ceph.Cluster(base.LOGS, base.address("storage", 100),
                          machines.in_switch()) as cluster:
            yield cluster

    def test_large_guest(self, own_vm):
        """Its size selects async-teardown, and two channels for the sync."""
        create_replicated({">128<": ">4096<"})
        primary, _ = state.wait_protected()
        assert_confined()
        assert qmp(primary, "query-migrate")["ram"]["multifd-bytes"]
        start_client().verify()
        self.run_virtnbdbackup(primary)
        helper = ssh.run(primary, f"pgrep -x cleanup/{QEMU_PID}")
        VM("replicated").assert_survives_kill()
        ssh.run(primary, f"test ! -e /proc/{helper}")

    def run_virtnbdbackup(self, primary):
        mirror.install([primary], "virtnbdbackup")
        rule, path = re.search(
            r"virtnbdbackup needs the line `(.*)` in\s`(.*)`",
            (build.TOP / "docs/backup.md").read_text()).groups()
        manual.run(primary, f"""
            echo '{rule}' >>{path}
            virtnbdbackup -d vm0 -l auto -o chain
            virtnbdrestore -i chain -o restored
            until qemu-img check restored/vm0.qcow2; do sleep 1; done
            qemu-img compare -U restored/vm0.qcow2 {install.REPLICA}""")

    def test_checkpoint_in_parts(self, own_vm):
        """The standby reads the limit and the usage of its cgroup."""
        ssh.on_each(HOSTS, manual.run, f"""
            cp {install.IMAGES}/initrd{{,.large}}
            truncate --size={STAGING_MIB + 16}M {install.IMAGES}/initrd.large
            printf '[overload vm0]\\nstaging_mib = {STAGING_MIB}\\n' \\
                >>/etc/kemari/kemari.conf
            systemctl reload kemarid""")
        create_replicated({">128<": ">256<", "/initrd<": "/initrd.large<",
                           "<vcpu>": HARD_LIMIT + "<vcpu>"})
        primary, _ = state.wait_protected()
        generation = state.vm_status(primary)["generation"]

        # The firmware loads the large initrd with a single DMA transfer.
        ssh.run(primary, "virsh reset vm0")

        start_client().verify()
        largest = qmp(primary, "query-kemari")["overload"]["largest"]
        assert STAGING_MIB // 2 <= largest >> 20 <= STAGING_MIB
        assert state.vm_status(primary)["generation"] == generation
        assert_confined()

    def test_ceph_postcopy_and_takeover(self, rbd, own_vm):
        ssh.on_each(HOSTS, ssh.run, ceph.define_secret())
        move_by_postcopy(rbd.move_disk(install.domain_xml("shared")),
                         "reserved")
        manual.run("node1", "kemarictl protect vm0")
        assert_confined()
        before = len(rbd.blocklist())
        VM(None).assert_survives_kill()
        assert len(rbd.blocklist()) == before + 1

    def test_scsi_reservations(self, own_vm):
        mirror.install(HOSTS, "sg3-utils", "open-iscsi")
        manual.run("node3", iscsi.serve(loop_device("node3", "lun"))
                   + "".join(map(iscsi.admit, HOSTS)))
        ssh.on_each(HOSTS, lambda host: manual.run(host, f"""
            modprobe iscsi_tcp
            iscsistart -i {iscsi.NAME}:{host} -t {iscsi.NAME}:array -g 1 \\
                -a {ssh.address("node3")}
            udevadm wait {LUN}"""))
        ssh.on_each(HOSTS, manual.run, code_blocks(
            "docs/storage.md", "Preparing SCSI")[0])
        create(with_block_device(LUN), "reserved")
        vm = VM(None)
        holder = f"cat {iscsi.STORE}/pr/res_holder"
        assert vm.primary in ssh.run("node3", holder)
        vm.assert_survives_kill()
        assert vm.standby in ssh.run("node3", holder)

    def create_pool(self):
        mirror.install(HOSTS, "lvm2")
        ssh.on_each(HOSTS, lambda host: manual.run(host, f"""
            vgcreate vg {loop_device(host, "pv")}
            lvcreate --size 64m --name vm0 vg"""))
        mirror.install(["node1"], "cockpit-machines",
                       "libvirt-daemon-driver-storage-logical")
        ssh.run("node1", "systemctl restart libvirtd && "
                "virsh pool-create-as vg logical --target /dev/vg")

    def test_lvm_pool_and_host_device_in_cockpit(self, own_vm):
        state.once("creating the pool", self.create_pool)
        create(with_block_device(VOLUME).replace(
            "'usb' model='none'", "'usb' model='qemu-xhci'"), "replicated")
        vm = VM(None)
        with cockpit.browser() as browser:
            page = cockpit.Machines(browser)
            page.open_vm("node1")
            page.press("hostdevs-add")
            browser.click("[role=dialog] tbody input")
            page.confirm("Add")
            page.assert_refused("QEMU command")
            vm.assert_survives_kill()
            manual.run("node1", "kemarictl stop vm0")
            page.assert_volume_stays("node1", "vg", "vm0")
        ssh.run("node1", f"test -b {VOLUME}")

    def install_newer_qemu(self):
        package = debian.other_emulator(self.release, "10.2")
        ssh.on_each(HOSTS, ssh.copy, [package], "/tmp")
        ssh.on_each(HOSTS, manual.run, f"dpkg --install /tmp/{package.name}; "
                    f"virsh domcapabilities --emulatorbin {NEWER_QEMU}")

    def test_upgrade_to_a_newer_qemu(self, own_vm):
        create(install.domain_xml("shared"), "shared")
        vm = VM(None)
        assert running_emulator(vm.primary) == install.EMULATOR
        self.install_newer_qemu()

        manual.run(vm.third, "kemarictl upgrade --all")

        sides = state.wait_protected()
        assert ssh.on_each(sides, running_emulator) == [NEWER_QEMU] * 2
        assert_confined()
        vm.assert_recovers(on=sides[0])
        VM("shared").assert_survives_kill()

    def test_postcopy_on_a_newer_qemu(self, own_vm):
        """With a shared NBD disk, the agent would add a standby."""
        mirror.install(HOSTS, "libnbd-bin")
        mirror.install(["node3"], "nbdkit")
        serve, = code_blocks("docs/storage.md", "Preparing NBD")
        manual.run("node3", f"""
            mkdir -p /srv/disks
            truncate --size=64M /srv/disks/vm0
            {serve}""")
        self.install_newer_qemu()
        xml = install.domain_xml("shared").replace(
            base.address("storage", 100), ssh.address("node3"))
        target = move_by_postcopy(xml.replace(install.EMULATOR, NEWER_QEMU),
                                  "reserved")
        assert running_emulator(target) == NEWER_QEMU

    def test_sbd_with_crmsh(self, hosts):
        mirror.install(HOSTS, "sbd", "crmsh")
        block, = code_blocks("docs/crmsh.md", "Corosync and SBD")
        *on_all_nodes, timeout, doctor = install.join_lines(block).splitlines()
        for command in on_all_nodes:
            ssh.on_each(HOSTS, manual.run, command)
        state.wait_all_online("node1")
        manual.run("node1", f"{timeout}\n{doctor}")
        assert_sbd_works()

    def test_sbd_resets_an_isolated_host(self, hosts):
        """With a shared disk, the takeover has to wait for that."""
        state.once("enabling SBD", self.enable_sbd)
        state.once("creating the VM", create, install.domain_xml("shared"),
                   "shared")
        vm = VM("shared")
        with awaiting_reboot(vm.primary):
            ssh.disconnect(vm.primary)
            net.ip_batch("switch", [f"link set {vm.primary} nomaster"])
            vm.wait_for_takeover()
            net.ip_batch("switch", [f"link set {vm.primary} master lan"])
        vm.assert_recovers(on=vm.standby)

    def enable_sbd(self):
        mirror.install(HOSTS, "sbd")
        ssh.on_each(HOSTS, manual.run, """
            systemctl unmask pcsd pcsd-ruby
            systemctl start pcsd""")
        # This undoes the setup with crmsh.
        ssh.on_each(HOSTS, ssh.run, "systemctl disable sbd")
        manual.run("node1", """
            crm_attribute --name stonith-watchdog-timeout --delete
            cibadmin --replace --xml-text '<resources/>'""")
        manual.run("node1", *code_blocks("docs/two-hosts.md", "SBD"))
        assert_sbd_works()
        ssh.on_each(HOSTS, ssh.run, install.STOP_PCSD)
