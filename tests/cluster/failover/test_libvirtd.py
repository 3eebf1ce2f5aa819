# SPDX-License-Identifier: GPL-2.0-or-later
"""Neither a running guest nor a takeover depends on libvirtd."""

import time
from signal import SIGCONT, SIGSTOP

import pytest

from kmrtest.lab import admin, configure, faults, pair

pytestmark = pytest.mark.reuse_lab


def test_libvirtd_killed(vm):
    for node in vm.primary, vm.standby:
        faults.signal_service(node, "libvirtd")
    time.sleep(2)
    for node in vm.primary, vm.standby:
        faults.systemctl(node, "start", "libvirtd")
    time.sleep(3)  # libvirtd reconnects to its QEMUs, and kemarid to libvirtd.
    vm.assert_recovers(on=vm.primary)


def test_standby_killed_while_libvirtd_hangs(vm):
    faults.signal_service(vm.primary, "libvirtd", SIGSTOP)
    faults.signal_qemu(vm.standby)
    admin.wait_for_reason(f"libvirtd on {vm.primary} ")
    vm.client.wait_for_answers()
    faults.signal_service(vm.primary, "libvirtd", SIGCONT)
    vm.assert_recovers(on=vm.primary)


def test_standby_killed_while_libvirtd_is_stopped(vm):
    faults.systemctl(vm.primary, "stop", "libvirtd")
    faults.signal_qemu(vm.standby)
    admin.wait_for_reason(f"libvirtd on {vm.primary} ")
    vm.client.wait_for_answers()
    faults.systemctl(vm.primary, "start", "libvirtd")
    vm.assert_recovers(on=vm.primary)


def test_takeover_while_libvirtd_hangs(vm):
    faults.signal_service(vm.standby, "libvirtd", SIGSTOP)
    faults.signal_qemu(vm.primary)
    time.sleep(2)
    vm.client.wait_for_answers()
    faults.signal_service(vm.standby, "libvirtd", SIGCONT)
    vm.assert_recovers(on=vm.standby)


def test_takeover_while_libvirtd_is_stopped(vm):
    for node in vm.primary, vm.standby:
        faults.systemctl(node, "stop", "libvirtd")
    time.sleep(1)
    faults.signal_qemu(vm.primary)
    vm.client.wait_for_answers()
    for node in vm.primary, vm.standby:
        faults.systemctl(node, "start", "libvirtd")
    vm.assert_recovers(on=vm.standby)


def test_libvirtd_stopped_before_the_cluster(vm):
    faults.systemctl(vm.primary, "stop", "libvirtd")
    admin.pcs("cluster stop --force", vm.primary)
    vm.client.wait_for_answers()
    faults.systemctl(vm.primary, "start", "libvirtd")
    admin.pcs("cluster start", vm.primary)
    vm.assert_recovers(on=vm.standby)


def test_libvirtd_starts_an_abandoned_standby(vm, pinned, lab):
    """The start has timed out, and the kemarid that wanted it has exited."""
    lab.discard()
    configure.kemarid(vm.standby, "[timeouts]\nqemu_start_ms = 5000")
    faults.systemctl(vm.standby, "restart", "kemarid")
    vm.assert_recovers(on=vm.primary)
    # libvirtd must stop after the request, and before there is a QEMU.
    pair.shell(vm.standby, f"""
        read -r libvirtd _ </run/lab/libvirtd
        exec </var/log/kemarid.out
        cat >/dev/null
        kill -KILL {pair.qemu_pid(vm.standby)}
        until grep -q STANDBY_STARTING; do sleep 0.02; done
        kill -STOP $libvirtd""")
    admin.wait_for_reason("did not answer", timeout=40)
    faults.systemctl(vm.standby, "restart", "kemarid")
    faults.signal_service(vm.standby, "libvirtd", SIGCONT)
    vm.assert_recovers(on=vm.primary)
