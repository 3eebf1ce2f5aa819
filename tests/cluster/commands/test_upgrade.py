# SPDX-License-Identifier: GPL-2.0-or-later
"""Upgrades kemarid and the emulator's packages under a running guest."""

import pytest

from kmrtest import build
from kmrtest.engine import series
from kmrtest.lab import (admin, base, cluster, emulators, faults, ledger, pair,
                         spares)
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import now_us, wait_for

pytestmark = [
    pytest.mark.reuse_lab, pytest.mark.parallel,
    pytest.mark.disks("replicated"),
    pytest.mark.lab(**emulators.LAB_OPTIONS),
]

OLD, NEW = (emulators.PATH.format(release) for release in ("10.0", "10.2"))


class PackagedVM(ProtectedVM):
    def create(self, command):
        emulators.install(build.emulator())
        super().create(command)


@pytest.fixture
def vm_class():
    return PackagedVM


@pytest.fixture(scope="module")
def newer_emulator():
    return series.newer_emulator()


def incompatible(emulator, directory):
    """Returns an emulator that works, except that its standbys are refused."""
    script = directory / "incompatible"
    script.write_text(f"""#!/bin/sh
        case $* in *-incoming*)
            set -- "$@" -global virtio-net-device.rx_queue_size=512
        esac
        exec {emulator} "$@"
        """)
    script.chmod(0o755)
    return script


def assert_upgrades(node, path=OLD, arguments="--all"):
    print(pair.assert_kemarictl(node, f"upgrade {arguments}", 0,
                                "vm0 is up to date and protected"))
    pair.wait_protected()
    assert emulators.running() == [path, path]


def assert_unchanged_by(node, command, status, text):
    since_us = now_us()
    pair.assert_kemarictl(node, command, status, text)
    admin.assert_never_entered(since_us, "HOLDING", "HANDING_OVER")


def wait_outdated(node):
    pair.wait_for_output(node, "kemarictl status", "1 on an old emulator", 30)


def test_security_update(vm):
    assert_unchanged_by(vm.third, "upgrade vm0", 0, "vm0 is up to date")
    emulators.install(build.emulator())
    wait_outdated(vm.third)
    pair.assert_kemarictl(vm.third, "metrics", 0, 'outdated{vm="vm0"} 1')

    assert_upgrades(vm.third)

    assert len(pair.transitions(vm.since_us, "INVITING",
                                reason="to the spare")) == 2
    assert "old emulator" not in pair.assert_kemarictl(
        vm.third, "status", None, "1 of 1 VMs protected")


class NatVM(ledger.LedgerVM):
    def create(self):
        nic = "<interface type='user'><model type='virtio'/></interface>"
        for node in ledger.NODES:
            pair.on(node, "sed", "-i", f"s|</devices>|{nic}&|", self.xml)
        super().create()


def test_two_handovers_upgrade_a_guest_behind_nat(vm):
    ledger.assemble()
    guest = NatVM("nat")
    guest.deploy()
    emulators.install(build.emulator())
    for command in "upgrade nat --dry-run", "upgrade nat":
        pair.assert_kemarictl(vm.third, command, 1,
                              "kemarictl handover nat && kemarictl protect nat")

    for command in ["handover nat", "protect nat"] * 2:
        pair.assert_kemarictl(vm.third, command, 0)

    assert_upgrades(vm.third)
    guest.write()
    guest.delete()


def test_failed_update_falls_back_to_the_previous_build(vm, tmp_path):
    # The second faulty update must not displace the working build.
    for _ in range(2):
        emulators.install(incompatible(build.emulator(), tmp_path))
    pair.on(vm.third, "cmp", f"{OLD}.previous", str(build.emulator()))

    printed = pair.assert_kemarictl(vm.primary, "upgrade --all", 1,
                                    "vm0 is protected with the old emulator")

    print(printed)
    assert "rx_queue_size" in printed.partition("vm0 is not upgraded")[2]
    admin.assert_never_entered(vm.since_us, "HOLDING", "HANDING_OVER")
    since_us = now_us()
    faults.signal_qemu(vm.standby)
    pair.wait_protected_again(since_us)
    assert emulators.running()[1] == f"{OLD}.previous"
    emulators.install(build.emulator())
    assert_upgrades(vm.primary)


def test_release_in_use_is_not_removed(vm):
    assert "in use by: vm0" in pair.output(
        vm.third, "dpkg --remove kemari-qemu-10.0")
    # In another network namespace, the script cannot reach kemarid.
    assert "in use by: pid" in pair.output(
        vm.standby, "unshare --net dpkg --remove kemari-qemu-10.0")
    for node in vm.third, vm.standby:
        pair.on(node, "test", "-x", OLD)


def test_bad_input_is_refused(vm):
    for arguments, status, text in [
            ("", 2, "either a VM or --all"),
            ("vm0 --release=ten", 2, "'ten' is not a release"),
            ("vm9", 1, "no such VM: vm9"),
            ("vm0 --release=10.2", 1, "kemari-qemu-10.2 is not installed")]:
        assert_unchanged_by(vm.primary, f"upgrade {arguments}", status, text)
    emulators.install("/bin/false", "10.2", [vm.third])
    assert_unchanged_by(vm.primary, "upgrade vm0", 1,
                        f"{vm.third}: cannot use {NEW}")
    pair.on(vm.third, "dpkg", "--remove", "kemari-qemu-10.2")


def test_release_of_a_plain_domain_is_not_removed(vm):
    domain, remove = "/etc/libvirt/qemu/a.xml", "dpkg --remove kemari-qemu-10.2"
    emulators.install("/bin/false", "10.2", [vm.third])
    pair.shell(vm.third, f"echo '<emulator>{NEW}</emulator>' >{domain}")
    assert f"in use by: {domain}" in pair.output(vm.third, remove)
    pair.shell(vm.third, f"rm {domain}; {remove}")


@pytest.mark.parametrize("step", [
    "Checking", "Replacing the standby", "  protected; its spare",
    "Replacing the primary"])
def test_killed_upgrade_is_repeated(vm, step):
    emulators.install(build.emulator())
    # Without timeout in between, nsenter would stop together with its child.
    with cluster.spawn(vm.third, "timeout", "300", "sh", "-c",
                       "echo $$; exec kemarictl upgrade vm0") as command:
        pid = command.stdout.readline().strip()
        assert any(line.startswith(step) for line in command.stdout)
        pair.shell(vm.third, f"kill -STOP {pid}")
        if step != "Checking":
            pair.assert_kemarictl(vm.primary, "upgrade vm0", 1, vm.third)
        pair.shell(vm.third, f"kill -KILL {pid}")

    pair.wait_protected()  # This needs no help.
    assert_upgrades(vm.primary)


def test_two_hosts(vm, pinned):
    emulators.install(build.emulator())
    assert_upgrades(vm.third)


def test_permanent_spare(vm):
    spares.configure_all(spares.PERMANENT)
    spares.wait()
    emulators.install(build.emulator())
    assert_upgrades(vm.third)
    assert not spares.wait()["spare"]["outdated"]
    spares.configure_all()
    wait_for("the spare to end", lambda: not pair.status()["spare"], 60)


def test_all_daemons_restart(vm):
    """This is what an upgrade of both packages does on each node."""
    before = pair.status()
    emulators.install(build.emulator())
    for node in base.nodes():
        faults.systemctl(node, "restart", "kemarid")

    vm.assert_recovers(on=vm.primary)
    assert pair.status()["standby"]["instance"] == before["standby"]["instance"]
    wait_outdated(vm.third)
    assert_upgrades(vm.third)


@pytest.mark.timeout(3600)
def test_newer_release(newer_emulator, lab, vm, tmp_path):
    lab.discard()
    emulators.install(incompatible(newer_emulator, tmp_path), "10.2")
    wait_outdated(vm.third)
    pair.assert_kemarictl(vm.third, "upgrade vm0", 1, "with the old emulator")
    assert emulators.running() == [OLD, OLD]

    emulators.install(newer_emulator, "10.2")
    emulators.install(build.emulator())
    assert_upgrades(vm.third, OLD, "vm0 --release=10.0")
    assert_upgrades(vm.third, NEW)
    assert_unchanged_by(vm.third, "upgrade vm0 --release=10.0", 1,
                        "cannot go back")


@pytest.mark.timeout(3600)
def test_boot_uses_the_newest_release(newer_emulator, lab, vm):
    lab.discard()
    emulators.install(build.emulator())  # This leaves a previous build.
    emulators.install(newer_emulator, "10.2")
    vm.verify()
    admin.pcs("resource disable vm0 --wait")
    admin.pcs("resource enable vm0")
    vm.start_client()
    assert emulators.running() == [NEW, NEW]
    for node in base.nodes():
        pair.on(node, "dpkg", "--remove", "kemari-qemu-10.0")
        assert "10.0" not in pair.on(node, "ls", "/usr/libexec/kemari")


@pytest.mark.timeout(3600)
@pytest.mark.disks("shared")
def test_hosts_with_different_releases(newer_emulator, lab, vm):
    lab.discard()
    emulators.install(newer_emulator, "10.2", [vm.primary, vm.standby])
    assert_unchanged_by(vm.primary, "upgrade vm0", 1,
                        "install the same emulator on each host")
    faults.systemctl(vm.third, "stop", "kemarid")
    assert_unchanged_by(vm.primary, "upgrade vm0", 1, f"{vm.third} is offline")
    faults.systemctl(vm.third, "start", "kemarid")

    # A node that has only a newer release can still provide the standby.
    pair.on(vm.primary, "dpkg", "--remove", "kemari-qemu-10.2")
    pair.on(vm.standby, "rm", OLD)
    since_us = now_us()
    faults.signal_qemu(vm.standby)
    pair.wait_protected_again(since_us)
    assert emulators.running() == [OLD, NEW]

    faults.signal_qemu(vm.primary)
    wait_for("the old primary's node to refuse", lambda: pair.transitions(
        since_us, reason=f"install kemari-qemu-10.2 on {vm.primary}"), 60, 0.5)
    emulators.install(newer_emulator, "10.2", [vm.primary])
    vm.assert_recovers(on=vm.standby)
