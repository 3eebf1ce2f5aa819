# SPDX-License-Identifier: GPL-2.0-or-later
"""The Ansible role on the lab's nodes, with its refusals and failures.

system/test_hosts.py runs it with ssh, systemd and the real packages.
"""

import hashlib
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from kmrtest import ansible, build, debian
from kmrtest.component import unpacked_packages
from kmrtest.lab import (base, configure, disks, emulators, faults, ledger,
                         pair, power)
from kmrtest.lab.protected import ProtectedVM

pytestmark = [
    pytest.mark.parallel, pytest.mark.timeout(1200),
    pytest.mark.disks("replicated"), pytest.mark.lab(**emulators.LAB_OPTIONS)]

ISOLATE_APT = """
rm -rf /var/lib/apt/lists/* /etc/apt/sources.list /etc/apt/sources.list.d/* \
    /etc/apt/apt.conf.d/*
echo force-unsafe-io >>/etc/dpkg/dpkg.cfg
"""
# The real script does this only under systemd.
POSTINST = """#!/bin/sh
systemctl -q is-active pacemaker && systemctl restart kemarid || :
"""
SETTINGS = {
    "node": {"replication_address": "{{ kemari_addresses | last }}",
             "vote_only": False},
    "timeouts": {"heartbeat_ms": 2000, "stream_ms": 5000}}


def kemari_package(kemarid=None):
    return debian.pack(
        "kemari", time.monotonic_ns(), base.DATA,
        {"usr/sbin/kemarid": kemarid or build.stage() / "usr/sbin/kemarid"},
        {"postinst": POSTINST})


def cockpit_package(version):
    return debian.pack("cockpit-kemari", version, base.DATA, {}, {})


def new_packages():
    return [kemari_package(), debian.repack_emulator(
        build.emulator(), "10.0", time.monotonic_ns(), base.DATA)]


def on_all(script):
    return [pair.shell(node, script) for node in base.nodes()]


def versions():
    return on_all("dpkg-query --show kemari")


def shell(node, user):
    variables = map("=".join, power.exec_environment(node).items())
    return ["env", "-i", *variables, *power.exec_prefix(node), "setpriv",
            f"--reuid={user}", "sh", "-c"]


def new_project(user="root", **variables):
    on_all(ISOLATE_APT)
    return ansible.Project(
        Path(base.DATA, "ansible"),
        {node: shell(node, user) for node in base.nodes()}, ansible_user=user,
        **variables)


def install(package, nodes):
    shutil.copy(package, f"{base.DATA}/shared")
    for node in nodes:
        pair.on(node, "dpkg", "--install", f"{base.SHARED}/{package.name}")


class AnsibleVM(ProtectedVM):
    """The role finds a cluster that was made by hand."""

    def create(self, command):
        self.project = new_project(kemari_cluster_name="kemari",
                                   kemari_fence_agent="", kemari_settings={})
        self.play = self.project.play
        install(kemari_package(), base.nodes())
        emulators.install(build.emulator())
        super().create(command)


@pytest.fixture
def vm_class():
    return AnsibleVM


@pytest.fixture
def repository(vm):
    """Serves new packages, and returns the role's variables for that."""
    top = Path(base.DATA, "shared/repository")
    with debian.signing_key("test"):
        subprocess.run([build.TOP / "packaging/publish", "test", top,
                        debian.local_release(), *new_packages(),
                        cockpit_package(2)], check=True)
    pair.shell("node1", "setsid -f /usr/bin/python3 -m http.server 80 "
               f"--directory {base.SHARED}/repository/apt &>/dev/null")
    key = hashlib.sha256((top / "apt/kemari-archive-keyring.gpg").read_bytes())
    return {"kemari_package_files": [], "kemari_repository": "http://node1",
            "kemari_repository_key_checksum": f"sha256:{key.hexdigest()}"}


@pytest.fixture
def fresh_project(lab):
    """A project for nodes without a cluster and without packages."""
    project = new_project(kemari_fence_agent="fence_lab",
                          kemari_settings=SETTINGS)
    project.use_packages(new_packages())
    disks.add_replica("node1")
    pair.on("node1", "rm", disks.image("node1"))
    project.add_vm(pair.shell("node1", "sed /emulator/d /etc/kemari/vm0.xml"),
                   disks.SIZE)
    for node in base.nodes():
        faults.install_wrapper(node, "aa-enabled", "#!/bin/false")
    on_all("systemctl stop corosync; "
           "rm -r /etc/corosync/* /var/lib/pacemaker/cib/*")
    return project


def test_installation(fresh_project):
    play = fresh_project.play
    assert play("site.yml", "--check") > 0
    assert not any(on_all("ls /etc/corosync"))

    assert play("site.yml") > 0

    assert pair.roles()
    # The second run does not upgrade, and its most verbose log has no secret.
    fresh_project.use_packages([kemari_package()])
    assert play("site.yml", "-vvvv") == 0


def test_several_vms_are_adopted_with_sudo(lab):
    on_all(f"""
        cp -an {unpacked_packages("sudo")}/{{etc,usr}} /
        useradd deploy
        echo 'deploy ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/deploy
        install -d -o deploy /var/cache/ansible""")
    project = new_project("deploy", kemari_cluster_name="kemari",
                          kemari_fence_agent="", kemari_settings={})
    install(kemari_package(), base.nodes())
    emulators.install(build.emulator())
    ledger.assemble()
    guests = {node: ledger.LedgerVM(f"on-{node}") for node in base.nodes()[:2]}
    for node, guest in guests.items():
        guest.define()
        guest.install(node)
        pair.shell(node, f"virsh define {guest.xml}; virsh start {guest.name}")
    vms = [{"name": guest.name, "node": node} for node, guest in guests.items()]
    vms[0]["adopt_options"] = ["--save", "--allow-host-network"]

    assert project.play("site.yml", kemari_vms=vms) == len(vms)

    for guest in guests.values():
        guest.write()


@pytest.mark.reuse_lab
def test_existing_cluster_is_not_replaced(vm):
    checksums = on_all("md5sum /etc/corosync/{authkey,corosync.conf}")
    assert vm.play("site.yml", "--check") == 0
    assert vm.play("site.yml", kemari_cluster_name="other",
                   error="has data of the cluster 'kemari'") == 0
    assert vm.play("site.yml", "--limit=node1", error="neither --limit") == 0
    pair.shell(vm.third, "mv /etc/corosync/corosync.conf /run")
    assert vm.play("site.yml", error="which the role does not replace") == 0
    pair.shell(vm.third, "mv /run/corosync.conf /etc/corosync")
    assert on_all("md5sum /etc/corosync/{authkey,corosync.conf}") == checksums


@pytest.mark.reuse_lab
def test_stopped_node_is_not_started(vm):
    faults.systemctl(vm.third, "stop", "pacemaker")
    assert vm.play("site.yml", error=f"does not run on {vm.third}") == 0
    faults.systemctl(vm.third, "start", "pacemaker")


@pytest.mark.reuse_lab
def test_invalid_setting_is_not_written(vm):
    assert vm.play("site.yml", kemari_settings={"node": {"color": 1}},
                   error="failed to validate") == 0


@pytest.mark.reuse_lab
def test_fabric_devices_are_not_dropped(vm):
    configure.kemarid(vm.third, "[fencing]", "fabric_devices = switch")
    assert vm.play("site.yml", kemari_settings=SETTINGS,
                   error="sets fabric_devices") == 0
    configure.kemarid(vm.third)


@pytest.mark.reuse_lab
def test_wrong_fence_parameter_is_reported_and_corrected(vm):
    def play(timeout, error=None):
        return vm.play("site.yml", kemari_fence_agent="fence_lab",
                       kemari_fence_options={"timeout": timeout}, error=error)

    play("wrong", error="does not start")
    assert play(15) == 3


@pytest.mark.reuse_lab
def test_update_from_repository(vm, repository):
    install(cockpit_package(1), ["node2"])
    old = versions()
    vm.play("update.yml", "--check", **repository)
    assert versions() == old

    vm.play("update.yml", **repository)

    assert not set(versions()) & set(old)
    assert on_all("dpkg-query --show cockpit-kemari | cut -f2") == [
        "", "2\n", ""]
    assert emulators.running() == [emulators.PATH.format("10.0")] * 2
    assert vm.play("update.yml", **repository) == 0


@pytest.mark.reuse_lab
def test_update_with_drains(vm):
    tasks = Path(base.DATA, "drained.yml")
    tasks.write_text("- shell: virsh list --name >/run/domains\n")
    vm.project.use_packages([kemari_package()])

    vm.play("update.yml", kemari_drain=True, kemari_drained_tasks=str(tasks))

    assert on_all("cat /run/domains") == ["\n"] * 3
    assert not pair.transitions(vm.since_us, reason="starting a standby")
    assert "standby" not in pair.on("node1", "cibadmin", "-Q", "-o", "nodes")


@pytest.mark.reuse_lab
def test_update_needs_protected_vms(vm):
    vm.project.use_packages([kemari_package()])
    pair.assert_kemarictl(vm.primary, "unprotect vm0 --for=1h", 0)
    assert vm.play("update.yml", kemari_timeout_s=1,
                   error="vm0 is unprotected") == 0
    pair.assert_kemarictl(vm.primary, "protect vm0", 0)


@pytest.mark.reuse_lab
def test_update_does_not_restart_corosync(vm):
    files = [str(debian.pack("corosync", 99, base.DATA, {}, {}))]
    vm.play("update.yml", kemari_package_files=files,
            error="would also upgrade Corosync")


@pytest.mark.reuse_lab
def test_update_stops_at_the_first_failure(vm):
    """The new kemarid exits at once, on the node that runs the guest."""
    order = [vm.primary, vm.standby, vm.third]
    old = versions()
    vm.project.use_packages([kemari_package("/bin/true")])

    vm.play("update.yml", kemari_nodes=order, error="kemarid does not run")

    assert [node for node, before, after in zip(base.nodes(), old, versions())
            if before != after] == [vm.primary]
    vm.client.wait_for_answers()
    repaired = kemari_package()
    install(repaired, [vm.primary])
    vm.project.use_packages([repaired])
    vm.play("update.yml")
    assert len(set(versions())) == 1
