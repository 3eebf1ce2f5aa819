# SPDX-License-Identifier: GPL-2.0-or-later
"""A QEMU or a whole node fails under a VM with shared disks.

The storage's log shows whether the old primary writes after a takeover.
"""

import time
from signal import SIGSTOP

import pytest

from kmrtest.lab import admin, base, cluster, faults, pacemaker, pair
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.reuse_lab, pytest.mark.disks("shared")]

AGENT = "/usr/lib/ocf/resource.d/kemari/vm"
# This wrapper kills the local QEMU at the start of the first promote.
AGENT_WRAPPER = """#!/bin/sh
if [ "$1" = promote ] && mkdir /run/wrapper/tried; then
    kemarictl protect vm0 &&
        kill -KILL $(sed -n s/^pid=//p /run/kemari/vm0.pid) &&
        touch /run/wrapper/killed
    sleep 1
fi >/dev/null 2>&1
exec /run/wrapper/vm "$@"
"""


def test_primary_qemu_killed(vm):
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)


def test_primary_qemu_hangs(vm):
    faults.signal_qemu(vm.primary, SIGSTOP)
    vm.assert_recovers(on=vm.standby)


def test_standby_qemu_killed(vm):
    faults.signal_qemu(vm.standby)
    vm.assert_recovers(on=vm.primary)


def test_standby_qemu_hangs(vm):
    faults.signal_qemu(vm.standby, SIGSTOP)
    vm.assert_recovers(on=vm.primary)


def test_primary_node_loses_power(vm):
    faults.power_off(vm.primary)
    vm.assert_fenced_before_takeover()
    vm.assert_recovers(on=vm.standby)


def test_standby_node_loses_power(vm):
    faults.power_off(vm.standby)
    vm.assert_recovers(on=vm.primary)


def test_takeover_without_third_node(vm):
    faults.power_off(vm.third)
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)


def test_new_primary_killed_before_promote(vm):
    """The guest must come back for the stale promote, and then stay."""
    pair.shell(vm.standby, f"""
        mkdir /run/wrapper
        cp {AGENT} /run/wrapper/vm
        echo '{AGENT_WRAPPER}' >/run/wrapper/agent
        chmod +x /run/wrapper/agent
        mount --bind /run/wrapper/agent {AGENT}""")
    admin.run("kemarictl handover vm0", vm.third)
    wait_for("the wrapper to kill QEMU", lambda: "killed" in pair.on(
        vm.standby, "ls", "/run/wrapper"), 60, 0.2)
    pacemaker.settle(60)
    pair.shell(vm.standby, f"umount -l {AGENT}; rm -r /run/wrapper")
    vm.assert_recovers(on=vm.standby)


def test_all_nodes_lose_power(vm):
    vm.verify()
    for node in base.nodes():
        faults.power_off(node)
    for node in reversed(base.nodes()):
        faults.power_on(node)
        time.sleep(0.5)
    cluster.wait_for_cluster()
    pair.wait_protected(180)
    vm.start_client()
