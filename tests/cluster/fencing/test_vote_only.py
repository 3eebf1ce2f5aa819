# SPDX-License-Identifier: GPL-2.0-or-later
"""Two hosts and a vote-only node; see docs/two-hosts.md."""

import re

import pytest

from kmrtest.lab import admin, cluster, configure, faults, ledger, pair, plain
from kmrtest.lab.protected import ProtectedVM, create_command
from kmrtest.lab.two_hosts import VOTER, assert_standby_waits

pytestmark = [
    pytest.mark.parallel, pytest.mark.reuse_lab,
    pytest.mark.lab(**cluster.RELAXED_TIMEOUTS),
    pytest.mark.lab(why="node3 has no hypervisor", vote_only=VOTER)]


class AdoptedVM(ProtectedVM):
    def create(self, command):
        advice = pair.assert_kemarictl(VOTER, "doctor --here", 1, "only votes")
        admin.run(re.search("pcs constraint .*", advice)[0])
        plain.start("node1")
        admin.run("kemarictl adopt vm0", "node1")


@pytest.fixture
def vm_class():
    return AdoptedVM


def test_tools_expect_no_hypervisor(vm):
    report = pair.assert_kemarictl("node1", "doctor", 0, "node3: only votes")
    assert not re.search(r"(WARNING|ERROR) +\w+ +node3", report)
    own = pair.kemarictl(VOTER, "doctor", "--here")
    assert not (own["memory_kib"] or own["cpu"] or own["emulator"])
    pair.assert_kemarictl(VOTER, "health", 0)
    pair.assert_kemarictl(VOTER, "status", 0, "protected")
    assert "libvirt" not in pair.on(VOTER, "kemarictl", "metrics")
    pair.assert_kemarictl(VOTER, "resource start vm0 --config=/none", 5,
                          "only votes")


class RenamedVM(ledger.LedgerVM):
    def create(self):
        words = create_command("replicated", self.name)
        words[words.index(self.name)] = "other"
        self.resource = "other-clone"
        pair.on("node1", *words)


def test_voter_learns_the_id_of_a_resource(vm):
    ledger.assemble()
    guest = RenamedVM("web")
    guest.deploy()
    guest.stop()
    pair.assert_kemarictl(VOTER, "status web", 0, "stopped")
    pair.shell("node1", "pcs constraint location other-clone avoids node1 "
               "node2; pcs resource enable other-clone")
    pair.assert_kemarictl(VOTER, "status web", 2, "stopped")
    guest.delete()


def test_voter_cannot_be_chosen_for_its_data(vm):
    ledger.assemble()
    guest = ledger.LedgerVM("web")
    guest.deploy()
    guest.stop()
    for command in "force-boot web --accept-data-loss", "release web":
        pair.assert_kemarictl(VOTER, command, 1, "only votes")
    guest.kemarictl("node1", "start")
    guest.stop()
    guest.delete()


def test_upgrade_ignores_its_emulator(lab):
    configure.kemarid(VOTER, "[engine]", "emulator = /none")
    pair.assert_kemarictl("node1", "upgrade --all", 0)


@pytest.mark.parametrize("role", ["third", "standby", "primary"])
def test_node_vanishes_with_its_fence_device(vm, role):
    faults.vanish(getattr(vm, role))
    faults.wait_fencing_failed(getattr(vm, role), vm.since_us)
    vm.client.wait_for_answers()
    faults.power_on(getattr(vm, role))
    vm.assert_recovers(on=vm.standby if role == "primary" else vm.primary)


def test_primary_fails_while_the_voter_is_down(vm):
    faults.vanish(VOTER)
    faults.wait_fencing_failed(VOTER, vm.since_us)
    faults.power_off(vm.primary)
    assert_standby_waits(vm)
    faults.power_on(VOTER)
    vm.assert_recovers(on=vm.standby)
