# SPDX-License-Identifier: GPL-2.0-or-later
"""The manual's other installations, on Debian 13 with systemd."""

import re
from pathlib import Path

from kmrtest import build, debian
from kmrtest.hosts import (container, install, machines, manual, mirror, role,
                           ssh, state, units)
from kmrtest.hosts.install import code_blocks
from kmrtest.hosts.machines import HOSTS
from kmrtest.hosts.suite import BOOT_ID, VM, Suite
from kmrtest.lab import base

TWO_HOSTS = "docs/two-hosts.md"
CLUSTER = "docs/install.md"
# The real daemon does this if its idle timeout expires during a reload.
EXITING_LIBVIRTD = """[Service]
NotifyAccess=all
KillMode=control-group
ExecStart=
ExecStart=bash -c 'trap "systemd-notify --reloading; exit 0" HUP; \\
    systemd-notify --ready; sleep infinity & wait'
ExecReload=
ExecReload=sh -c 'sleep 5; kill -HUP $MAINPID'
"""


def distribute(path, hosts):
    """Copies a file or a directory from node1."""
    ssh.on_each(hosts, ssh.run, "base64 -d | tar -xP",
                ssh.run("node1", f"tar -cP {path} | base64"))


class TestSingleHost(Suite):
    containers = 1

    def install(self, request):
        pass

    def test_libvirtd_exits_during_the_installation(self, hosts):
        ssh.run("node1", "systemctl edit --stdin libvirtd", EXITING_LIBVIRTD)
        manual.run("node1", "systemctl restart libvirtd\n"
                   "timeout 120 apt install -y --reinstall ./kemari_*.deb")
        state.wait_for("libvirtd's unit to stop", lambda: ssh.query(
            "node1", "systemctl is-active libvirtd") == "inactive")


class TestVoteOnlyNode(Suite):
    containers = 3

    def install(self, request):
        state.once("installing", self.create_cluster,
                   request.getfixturevalue("packages")[0].parent / "voter")

    def create_cluster(self, voter):
        ssh.run("node3", "rm *.deb; "
                "apt-get purge --yes 'libvirt-daemon*' 'qemu*'")
        ssh.copy("node3", voter.glob("*.deb"), "/root")
        manual.install_packages(HOSTS)
        manual.create_cluster()
        manual.run("node1", code_blocks(TWO_HOSTS, "A vote-only node")[1])

    def test_qualification_and_unfenced_takeover(self, hosts):
        state.once("qualification", self.qualify)
        state.once("adoption", manual.adopt, HOSTS[:2])
        ssh.run("node3", f"mkdir -p {units.METRICS}")
        units.fire_timer("node3", "kemari-metrics")
        assert '"vm0"' in ssh.run("node3", f"cat {units.METRICS}/kemari.prom")
        VM(self.disks).assert_survives_unplugging()

    def qualify(self):
        boot = ssh.run("node2", BOOT_ID)
        # A container does not have the file of its running kernel.
        assert "PASSED" in manual.run(
            "node1", "kemari-qualify --fence=node2 --memory=256 --rounds=1 "
            "--seconds=1 --emulate --kernel=$(linux-version list)")
        assert ssh.run("node2", BOOT_ID) != boot


class TestQuorumDevice(Suite):
    containers = 3

    def install(self, request):
        state.once("installing", self.create_cluster)
        state.once("adding the device", self.add_device)
        state.once("adoption", manual.adopt, HOSTS[:2])

    def create_cluster(self):
        manual.install_packages(HOSTS[:2])
        manual.create_cluster(HOSTS[:2])
        mirror.install(HOSTS[:2], "corosync-qdevice")
        mirror.install(["node3"], "corosync-qnetd")
        ssh.run("node3", "echo hacluster:SECRET | chpasswd")

    def add_device(self):
        block, = code_blocks(TWO_HOSTS, "A quorum device")
        server, client = block.split("# On node1:")
        if ssh.query("node3", "systemctl is-active corosync-qnetd") != "active":
            manual.run("node3", server)
        manual.run("node1", client.replace("qnetd", "node3").replace(
            "-u hacluster", "-u hacluster -p SECRET"))

    def test_each_host_loses_power(self, hosts):
        """The second takeover needs the rebooted host's corosync-qdevice."""
        for _ in range(2):
            VM(self.disks, HOSTS[:2]).assert_survives_power_cut()


class TestWithoutPcs(Suite):
    containers = 3

    def install(self, request):
        state.once("installing", self.create_cluster)
        state.once("adoption", manual.adopt)

    def create_cluster(self):
        ssh.on_each(HOSTS, ssh.run, "dpkg --purge pcs")
        mirror.install(HOSTS, "crmsh")
        manual.install_packages(HOSTS)
        example = (build.TOP / "cluster-configs/corosync.conf").read_text()
        one_link = re.sub(r".*ring1_addr.*\n| *interface {[^}]*}\n", "",
                          example).replace("10.77.1.", "10.77.3.")
        ssh.run("node1", "cat >/etc/corosync/corosync.conf; corosync-keygen",
                one_link)
        distribute("/etc/corosync", HOSTS[1:])
        ssh.on_each(HOSTS, manual.run, "systemctl restart corosync pacemaker")
        state.wait_all_online("node1")
        fencing = manual.crmsh_variant(code_blocks(CLUSTER, "Fencing")[0])
        for number in "123":
            manual.run("node1", re.sub(r"(?<=ipmi|node)1", number, fencing))
        manual.run("node1", "kemarictl doctor")

    def test_corosync_is_changed_under_the_guest(self, vm):
        generation = state.vm_status("node1")["generation"]
        ssh.run("node1", "corosync-keygen && sed -i "
                "'s/token: .*/token: 4000/' /etc/corosync/corosync.conf")
        distribute("/etc/corosync", HOSTS[1:])
        ssh.run("node1", "corosync-cfgtool -R")
        for host in HOSTS:
            state.wait_for(
                f"{host} to drop the old key",
                lambda: "replaced cluster key is no longer accepted"
                in ssh.run(host, "journalctl --unit=kemarid"))
            assert ssh.run(host, "corosync-cmapctl -g "
                           "runtime.config.totem.token").endswith(" 4000")
        assert state.vm_status("node1")["generation"] == generation
        vm.assert_survives_power_cut()


class TestAnsibleOnBareHosts(Suite):
    """node4 is the control node, with Debian 13's Ansible."""

    containers = 4

    def install(self, request):
        packages = request.getfixturevalue("packages")
        state.once("preparing the hosts", self.prepare, packages)
        state.once("playing site.yml", self.project(packages).play, "site.yml")

    def prepare(self, packages):
        ssh.on_each(HOSTS, ssh.run, "apt-get purge --yes 'corosync*' "
                    "'pacemaker*' 'libvirt*' 'qemu-system*' pcs && "
                    f"mkdir -p {install.IMAGES}")
        ssh.on_each(HOSTS, install.copy_guest)
        # The fence agents recommend Azure's SDK, which takes long to compile.
        ssh.on_each(HOSTS, ssh.run, "cat >/etc/apt/preferences.d/azure",
                    "Package: python3-azure\nPin: version *\nPin-Priority: -1")
        mirror.offer(HOSTS, *packages)
        mirror.install(["node4"], "ansible-core")
        ssh.copy("node4", [Path(base.settings()["image"], "key")],
                 "/root/.ssh/id_ed25519")
        ssh.run("node4", f"ssh-keyscan {' '.join(HOSTS)} >.ssh/known_hosts")

    def project(self, packages):
        return role.project(packages, control_node="node4")

    def test_second_run_changes_nothing(self, hosts, packages):
        assert state.vm_status("node1")["state"] == "protected"
        for options in [], ["--check"]:
            assert self.project(packages).play("site.yml", *options) == 0

    def test_rolling_update_with_drains(self, vm, packages, tmp_path):
        newer = [debian.newer(package, tmp_path) for package in packages]

        self.project(newer).play("update.yml", kemari_drain=True)

        vm.assert_updated(newer)


class TestSecondSite(Suite):
    """node7 is booth's arbitrator."""

    containers = 7
    sites = {"a": HOSTS, "b": ("node4", "node5", "node6")}
    nodes = sites["a"] + sites["b"]
    addresses = {"a": "10.77.3.101", "b": "10.77.3.102"}

    def install(self, request):
        state.once("installing", manual.install_packages, self.nodes)
        state.once("creating the clusters", ssh.on_each, self.sites.values(),
                   manual.create_cluster)
        state.once("adoption", manual.adopt, self.nodes)
        configuration, resources, definition, setup = code_blocks(
            "docs/experimental.md", "Setting up the sites")
        state.once("booth", self.start_booth, configuration, resources)
        state.once("setting up the sites", self.set_up, definition + setup)

    def start_booth(self, configuration, resources):
        mirror.install(self.nodes, "booth-pacemaker")
        mirror.install(["node7"], "booth")
        addresses = iter([*self.addresses.values(), ssh.address("node7")])
        ssh.run("node1", "cat >/etc/booth/booth.conf; booth-keygen", re.sub(
            r"[\d.]{7,}", lambda _: next(addresses), configuration))
        distribute("/etc/booth", base.nodes()[1:])
        manual.run("node7", "systemctl daemon-reload\n"
                   "systemctl enable --now booth")
        ssh.on_each(self.nodes, manual.run, "systemctl mask booth")
        for name, nodes in self.sites.items():
            manual.run(nodes[0], resources.replace(
                "192.0.2.100", self.addresses[name]) + "crm_resource --wait")

    def set_up(self, console):
        ssh.on_each(self.nodes, ssh.run,
                    f"mount --mkdir --bind {container.SHARED} /sites && "
                    "mkdir -p /sites/a /sites/b")
        ssh.run("node4", "cat >vm0.xml",
                ssh.run("node1", "kemarictl dumpxml vm0"))
        for site, command in re.findall(r"(\w)1# (.*)", console):
            ssh.on_each(self.sites[site][:3 if "qemu-img" in command else 1],
                        manual.run,
                        command.replace("20G", install.REPLICA_SIZE))

    def test_timers_switch_and_loss_of_a_site(self, hosts):
        """Each client finds what the previous one has written."""
        a, b = self.sites.values()
        self.write_and_copy(a, b)
        manual.run(state.primary(a[0]), "kemarictl site demote vm0")
        assert "nothing is lost" in manual.run(
            b[0], "kemarictl site promote vm0")
        self.write_and_copy(b, a)
        ssh.on_each(b, machines.unplug)
        manual.run(a[0], "kemarictl site promote vm0 --accept-data-loss")
        VM(self.disks, a).assert_survives_kill()

    def write_and_copy(self, source, target):
        vm = VM(self.disks, source)
        vm.client.verify()
        assert "backed up to" in units.fire_timer(vm.primary, "kemari-site")
        assert "is intact" in "".join(
            ssh.on_each(target, units.fire_timer, "kemari-site"))
