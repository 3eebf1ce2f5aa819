# SPDX-License-Identifier: GPL-2.0-or-later
"""A second node fails; see docs/design/ownership.md."""

import re
import signal

import pytest

from kmrtest.lab import admin, cluster, disks, faults, net, pacemaker, pair
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.lab.protected import ProtectedVM, wait_stable
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

FORCE = "force-quorum vm0 --accept-data-loss"
each_survivor = pytest.mark.parametrize("role", ["primary", "standby"])


def survivor_and_peer(vm, role):
    return getattr(vm, role), vm.standby if role == "primary" else vm.primary


def wait_status(node, text):
    pair.wait_for_output(node, "kemarictl status vm0", text)


def wait_voters(node, count):
    wait_for(f"{count} voters", lambda: count == len(
        pair.status(nodes=[node])["voters"]), 60, 0.5)


def shut_down(node):
    for service in "pacemaker", "kemarid":
        faults.systemctl(node, "stop", service)
    faults.vanish(node)


class TestFourNodes:
    class VM(ProtectedVM):
        def create(self, command):
            advice = assert_kemarictl("node4", "doctor --here", 1, "only votes")
            admin.run(re.search("pcs constraint .*", advice)[0])
            assert_kemarictl("node4", "doctor --here", None, "four nodes")
            for node in "node1", "node2", "node3":
                disks.add_replica(node)
            self.create_resource(command)

    @pytest.fixture
    def vm_class(self):
        return self.VM

    @pytest.mark.reuse_lab
    @pytest.mark.lab(why="a fourth node votes", nodes=4, vote_only="node4")
    @pytest.mark.parametrize("stop", [shut_down, faults.vanish])
    @each_survivor
    def test_host_fails_during_maintenance(self, vm, role, stop):
        survivor, peer = survivor_and_peer(vm, role)
        wait_voters(vm.primary, 4)
        assert "WARNING" not in assert_kemarictl(survivor, f"drain {vm.third}",
                                                 0)
        stop(vm.third)
        wait_voters(vm.primary, 3)
        pair.wait_for_output(survivor, "kemarictl overview",
                             "quorum would be lost; 1 VM would continue on")
        assert_kemarictl(survivor, "status", 1, "no new standby could follow")

        faults.vanish(peer)
        pair.wait_for_output(survivor, "kemarictl status", "NO QUORUM")
        vm.assert_recovers(on=survivor)
        assert_kemarictl(survivor, f"drain {vm.third} --cancel", 0)
        pacemaker.wait_promoted(survivor)


@each_survivor
def test_force_quorum_keeps_diverged_replica(vm, pinned, role):
    """The client pauses, so that it never sees the history that is given up."""
    survivor, peer = survivor_and_peer(vm, role)
    pid = pair.qemu_pid(survivor)
    assert_kemarictl(survivor, FORCE, 1, "a majority of the voters is online")
    admin.pcs("property set stonith-enabled=false maintenance-mode=true")
    vm.client.child.send_signal(signal.SIGSTOP)
    net.cut(peer, "guest")
    for link in "cluster", "repl":
        net.cut(survivor, link)
    wait_for("the peer to go on alone", lambda: any(
        event["node"] == peer
        for event in pair.transitions(vm.since_us, "DEGRADED")), 60, 0.5)
    # No bit of the survivor's write-intent bitmap covers this block.
    pair.on(peer, "virsh", "qemu-monitor-command", "vm0", "--hmp",
            'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend '
            '"aio_write -f -P 7 50M 64k"')
    read = f"qemu-io -rU -c 'read -qP 7 50M 64k' {disks.image(peer)} && echo ok"
    pair.wait_for_output(peer, read, "ok")
    faults.blackout(peer, vm.third)
    vm.client.child.send_signal(signal.SIGCONT)

    wait_status(survivor, "kemarictl force-quorum vm0")
    preview = assert_kemarictl(survivor, "force-quorum vm0", 2,
                               f"went on alone on {peer}")
    assert f"unless {vm.third} is off" in preview
    vm.since_us, vm.primary = now_us(), survivor
    assert_kemarictl(survivor, FORCE, 0, f"vm0 runs on {survivor}")
    vm.client.wait_for_answers()
    assert_kemarictl(survivor, FORCE, 1, "a majority of the voters is online")
    assert_kemarictl(survivor, "events", 0, "has forced the quorum")
    assert pair.on(survivor, "cat", "/var/lib/kemari/forced.log").count(
        "by force-quorum") == 1

    faults.heal_links()
    for node in peer, vm.third:
        faults.power_on(node)
    wait_voters(survivor, 3)
    admin.pcs("property set maintenance-mode=false", survivor)
    wait_status(survivor, f"the replica on {peer} has diverged")
    pair.shell(peer, read)
    pair.wait_for_output(peer, "kemarictl discard vm0 --accept-data-loss",
                         "may be overwritten now")
    wait_stable()
    assert pair.qemu_pid(survivor) == pid
    assert not disks.difference(vm.client, pair.sides())
    # Fencing is still disabled, and the third host is still banned.
    assert_kemarictl(survivor, "status", 1,
                     "1 of 1 VMs protected, 1 with an unmet precondition;")


@pytest.mark.parametrize("role", [
    "primary", pytest.param("standby", marks=pytest.mark.disks("reserved"))])
def test_force_quorum_after_lost_state_file(vm, role):
    """One of three nodes is shut down, and another one is reinstalled."""
    survivor, peer = survivor_and_peer(vm, role)
    wait_voters(vm.primary, 3)
    assert_kemarictl(survivor, f"drain {vm.third} --dry-run", 0,
                     "one more failure would stop vm0")
    shut_down(vm.third)
    wait_status(survivor, "would stop the guest")
    assert_kemarictl(survivor, "status", 1, "1 that one more failure would")
    assert_kemarictl(survivor, "metrics", 0, 'critical_nodes{vm="vm0"} 2')
    status, = pair.kemarictl(survivor, "status", "--full")["pairs"]
    assert set(status["critical_nodes"]) == {survivor, peer}

    faults.signal_service(peer, "kemarid", signal.SIGSTOP)
    pair.on(peer, "rm", "/var/lib/kemari/vm0.state")
    faults.vanish(peer)
    pair.wait_for_output(survivor, "kemarictl status", "NO QUORUM")
    faults.power_on(peer)
    wait_status(survivor, f"state file; run on {survivor}: kemarictl force-q")
    pair.wait_for_output(peer, f"kemarictl {FORCE}",
                         f"run the command on {survivor}")
    assert_kemarictl(survivor, FORCE, 0, f"vm0 runs on {survivor}")
    vm.assert_recovers(on=survivor)
    wait_voters(survivor, 3)
