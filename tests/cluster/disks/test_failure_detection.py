# SPDX-License-Identifier: GPL-2.0-or-later
"""With replicated disks, only a real loss of the primary causes a takeover.

No fencing confirms that loss, so these tests use the default timeouts.
"""

import os
import signal
import time

import pytest

from kmrtest.lab import base, cluster, faults, net, pacemaker, pair
from kmrtest.lab.two_hosts import TwoHostVM, wait_for_sides
from kmrtest.wait import assert_stays, wait_for

pytestmark = [
    pytest.mark.reuse_lab, pytest.mark.disks("replicated"),
    pytest.mark.lab(why="docs/install.md asks for it",
                    two_links=True)]

either_side = pytest.mark.parametrize("side", ["primary", "standby"])


@pytest.fixture
def vm_class():
    return TwoHostVM


def assert_guest_stayed(vm):
    vm.client.wait_for_answers(timeout=30)
    pair.wait_protected()
    assert not pair.transitions(vm.since_us, "TAKING_OVER", "BOOTING")
    wait_for_sides(vm.primary, vm.standby)


def wait_for_both_links(node):
    wait_for(f"both corosync links of {node} to each peer", lambda: pair.output(
        node, "corosync-cfgtool -s").split().count("connected") == 4, 90, 0.25)


def guest_state(node):
    """Returns what might explain a guest that has stopped answering."""
    monitor = "virsh qemu-monitor-command --hmp vm0"
    return pair.output(node, f"""
        date; tail -n 20 /var/log/libvirt/qemu/vm0-console.log; df /var/log
        {monitor} info registers | head
        {monitor} info virtio-queue-status \
            /machine/peripheral/virtio-disk0/virtio-backend 0""")


@either_side
def test_stalled_kemarid_moves_nothing(vm, side):
    faults.signal_service(getattr(vm, side), "kemarid", signal.SIGSTOP)
    time.sleep(0.5)
    faults.signal_service(getattr(vm, side), "kemarid", signal.SIGCONT)
    assert_guest_stayed(vm)


@either_side
def test_cut_cluster_link_moves_nothing(vm, side):
    node = getattr(vm, side)
    pids = list(map(base.pid_of, base.nodes()))
    wait_for_both_links(node)
    net.cut(node, "cluster")
    # With a single link, the node would be fenced after 3 s.
    assert_stays("no node is fenced",
                 lambda: list(map(base.pid_of, base.nodes())) == pids, 5)
    vm.client.wait_for_answers(timeout=30)
    assert pair.roles() == (vm.primary, vm.standby)
    net.heal(node, "cluster")
    wait_for_both_links(node)


@either_side
def test_cut_replication_link_moves_nothing(vm, side):
    node = getattr(vm, side)
    net.cut(node, "repl")
    time.sleep(2)
    vm.client.wait_for_answers(timeout=30)
    net.heal(node, "repl")
    assert_guest_stayed(vm)
    wait_for_both_links(node)


def test_suspended_standby_node_moves_nothing(vm):
    # The signals reach only the node's PID namespace.
    pair.shell(vm.standby, "kill -STOP -1; sleep 0.4; kill -CONT -1")
    assert_guest_stayed(vm)


def test_busy_processors_move_nothing(vm):
    pair.shell(vm.primary, f"for i in $(seq {4 * os.cpu_count()}); do "
               "timeout 10 sha256sum /dev/zero & done; wait")
    assert_guest_stayed(vm)


def test_guest_runs_while_fencing_fails(vm, runs, on_failure):
    """Each of --runs is 5 s without fencing, so 720 make an hour."""
    on_failure(lambda _: guest_state(vm.standby))
    faults.vanish(vm.primary)
    vm.client.wait_for_answers(timeout=30)
    # kemarid has to know this before corosync has noticed anything.
    assert pair.primary(nodes=[vm.standby]) == vm.standby
    pid = pair.qemu_pid(vm.standby)
    faults.wait_fencing_failed(vm.primary, vm.since_us)
    vm.client.assert_served_for(5 * (runs or 1))
    assert pair.qemu_pid(vm.standby) == pid

    faults.power_on(vm.primary)
    wait_for_sides(vm.standby, vm.primary)
    vm.assert_in_sync()
    cluster.wait_for_cluster()
    pacemaker.settle()
