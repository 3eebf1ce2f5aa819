# SPDX-License-Identifier: GPL-2.0-or-later
"""Kemari is upgraded from earlier releases, while a guest runs."""

import pytest

from kmrtest import build
from kmrtest.lab import (base, emulators, faults, intruder, kemarid, ledger,
                         pacemaker, pair, plain)
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import now_us

# The first run builds the release.
pytestmark = [pytest.mark.parallel, pytest.mark.timeout(3600),
              pytest.mark.lab(**emulators.LAB_OPTIONS)]


@pytest.fixture
def vm_class(release):
    class ReleaseVM(ProtectedVM):
        def create(self, command):
            emulators.install(build.release_emulator(release))
            # The release's manual asks for this.
            pair.shell("node1", "pcs property set no-quorum-policy=freeze")
            super().create(command)

    return ReleaseVM


@pytest.fixture(autouse=True)
def new_stage(release, monkeypatch):
    """Starts the lab with the release, and returns the build under test."""
    stage = build.stage()
    build.release_emulator(release)
    monkeypatch.setenv("KEMARI_STAGE", str(build.release_stage(release)))
    return stage


def qemus():
    return [(node, pair.qemu_pid(node)) for node in pair.sides()]


def install(node, release, stage):
    """Replaces the files of `release`. The old kemarid still runs."""
    assert release in pair.on(node, "kemarid", "-V")
    pair.on(node, "cp", "-a", "--remove-destination", f"{stage}/usr", "/")
    pair.on(node, "cmp", f"{stage}/usr/sbin/kemarid", "/usr/sbin/kemarid")


def upgrade(node, release, stage):
    before = qemus()
    install(node, release, stage)
    # The new agent and kemarictl meet the old kemarid at first.
    pair.on(node, "crm_resource", "--refresh", "--node", node)
    pacemaker.settle()
    assert_kemarictl(node, "protect vm0", 0)
    faults.systemctl(node, "restart", "kemarid")
    assert_kemarictl(node, "protect vm0", 0)
    assert qemus() == before and not pair.failed_actions()


def run_tasks():
    """`define` has every node check the VM, and needs all results."""
    for node in base.nodes():
        pair.shell(node, "kemarictl dumpxml vm0 >/run/vm0.xml")
        assert_kemarictl(node, "define /run/vm0.xml", 0)


def look_around():
    """Each release reads the reports, surveys and notes of the other."""
    for node in base.nodes():
        assert_kemarictl(node, "status", 0, "1 of 1 VMs protected")
        assert_kemarictl(node, "overview", 0, "1 VM would continue")
        assert_kemarictl(node, "streams", 0, "vm0")
        report = pair.output(node, "kemarictl doctor")
        assert "the Kemari versions differ" in report
        assert "did not answer" not in report and "CPUs differ" not in report
        assert_kemarictl(node, f"backup vm0 {base.SHARED}", 0, "backed up")


def copy_files(source):
    """The releases have different requests for checksums and copies."""
    clone = ledger.LinkedClone(f"from-{source}")
    clone.install(source)
    pair.shell(source, f"head -c 1M /dev/urandom >{clone.directory}/cd.iso")
    define = f"define {clone.xml} --disks=replicated"
    assert_kemarictl(source, define, 0, "has no copy yet")
    assert_kemarictl(source, f"provision {clone.name}", 0, "has got a copy")
    assert len({pair.on(node, "cksum", f"{clone.directory}/cd.iso")
                for node in base.nodes()}) == 1
    assert_kemarictl(source, f"undefine {clone.name}", 0)
    pair.shell(pair.others(source)[0], f"echo >>{clone.directory}/cd.iso")
    assert_kemarictl(source, define, 1, "cd.iso differs between")


@pytest.mark.parametrize("release", [build.RELEASE])
def test_upgrade_from_release(release, new_stage, vm):
    def fail_over(fault):
        primary, standby = pair.sides()
        since_us = now_us()
        fault(primary)
        pair.wait_protected_again(since_us)
        vm.assert_recovers(on=standby)

    def drain(node, options="--accept-unprotected"):
        assert_kemarictl(second, f"drain {node} {options}", 0)
        pair.wait_protected()
        assert node not in pair.sides()
        assert_kemarictl(second, f"drain {node} --cancel", 0)
        vm.assert_recovers()

    first, second, third = vm.primary, vm.standby, vm.third
    upgrade(second, release, new_stage)
    run_tasks()
    look_around()
    # The new kemarid needs the vote of an old one.
    pacemaker.ban("vm0-clone", third)
    fail_over(faults.power_off)
    pacemaker.clear("vm0-clone")

    upgrade(third, release, new_stage)
    # The guest moves to the old node, to a new one, and its standby back.
    for node in second, first, second:
        drain(node)
    assert tuple(pair.sides()) == (third, first)
    fail_over(faults.signal_qemu)
    look_around()
    ledger.assemble()
    for node in first, second:
        copy_files(node)

    before = qemus()
    emulators.install(build.emulator(), nodes=[second, third])
    upgrade(first, release, new_stage)
    assert qemus() == before

    emulators.install(build.emulator(), nodes=[first])
    pair.wait_for_output(first, "kemarictl status", "1 on an old emulator")
    with intruder.listen(third) as messages:
        run_tasks()
        assert_kemarictl(first, "upgrade --all", 0, "up to date and protected")
    assert {message.node for message in messages} >= set(base.nodes())
    assert not any(b"<domain" in message.data for message in messages)
    assert emulators.running() == [emulators.PATH.format("10.0")] * 2

    since_us = now_us()
    drain(pair.primary(), "")
    assert pair.transitions(since_us, "INVITING", reason="to the spare")


@pytest.mark.parametrize("release", [build.RELEASE])
def test_failover_into_the_new_emulator(release, new_stage, vm):
    """Two failures move the guest before its first host is upgraded."""
    old = vm.primary
    for node in vm.standby, vm.third:
        upgrade(node, release, new_stage)
        emulators.install(build.emulator(), nodes=[node])
    for node in vm.standby, old:
        since_us = now_us()
        faults.signal_qemu(node)
        pair.wait_protected_again(since_us)
    # The old host has kept the guest's memory, so it gets the standby.
    primary, standby = pair.sides()
    assert standby == old
    vm.assert_recovers(on=primary)

    since_us = now_us()
    pacemaker.ban("vm0-clone", old)
    pair.wait_protected_again(since_us)
    vm.assert_recovers(on=primary)
    assert old not in pair.sides()
    pacemaker.clear("vm0-clone")


@pytest.mark.parametrize("release", [build.RELEASE])
def test_estimate_measures_the_links_to_both_releases(release, new_stage, lab):
    emulators.install(build.release_emulator(release))
    plain.start()
    for node in "node2", "node1":
        install(node, release, new_stage)
        faults.systemctl(node, "restart", "kemarid")
        pair.wait_for_output("node1", "kemarictl overview", "OK: ")
        links = pair.kemarictl("node1", "estimate", "vm0", "--for=1s")["links"]
        assert [link.get("error") for link in links] == [None, None]


@pytest.mark.parametrize("release", ["0.2.0"])
def test_older_release_is_refused(release, new_stage, vm):
    """Two nodes skip 0.3. Installing it on the last one is the way out."""
    def assert_undisturbed():
        pacemaker.settle()
        vm.client.wait_for_answers()
        assert [(node, pair.qemu_pid(node)) for node, _ in before] == before
        assert not pair.failed_actions()

    next_stage = build.release_stage("0.3.0")
    before = qemus()
    advice = "upgrade it to 0.3 first"
    refusal = f"{vm.standby} runs Kemari 0.2 or older"
    for node in vm.primary, vm.third:
        install(node, release, new_stage)
        faults.systemctl(node, "restart", "kemarid")
        assert advice in pair.wait_for_output(node, "kemarictl status", refusal)
        assert_kemarictl(node, "health", 1, f"{refusal}; {advice}")
        assert f"{refusal}; {advice}" in kemarid.log(node)
        pair.on(node, "crm_resource", "--refresh", "--node", node)
        assert_undisturbed()
    assert advice in assert_kemarictl(vm.third, "doctor", None, refusal)

    install(vm.standby, release, next_stage)
    faults.systemctl(vm.standby, "restart", "kemarid")
    for node in base.nodes():
        assert_kemarictl(node, "protect vm0", 0)
    assert "Kemari 0.2" not in assert_kemarictl(vm.primary, "health", 0)
    assert_undisturbed()
