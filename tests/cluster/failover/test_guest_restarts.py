# SPDX-License-Identifier: GPL-2.0-or-later
"""The guest boots, panics or powers off. None of that causes a failover."""

import contextlib

import pytest

from kmrtest.lab import admin, cluster, faults, pair
from kmrtest.wait import assert_stays, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


def count_boots(node):
    console = pair.on(node, "cat", "/var/log/libvirt/qemu/vm0-console.log")
    return console.count("ready on port")


def send_sysrq(vm, key):
    admin.run(f"virsh send-key vm0 KEY_LEFTALT KEY_SYSRQ KEY_{key}", vm.primary)


def qemus():
    status = pair.wait_protected(60)
    return [(status[role]["node"], status[role]["instance"])
            for role in ("primary", "standby")]


@contextlib.contextmanager
def reboots_in_place(vm):
    """Asserts that the guest boots again in the same two QEMUs, and serves."""
    vm.verify()
    before, boots = qemus(), count_boots(vm.primary)
    yield
    wait_for("the guest to boot", lambda: count_boots(vm.primary) > boots,
             120, 0.5)
    assert qemus() == before
    vm.start_client()


def test_guest_reboots(vm):
    with reboots_in_place(vm):
        send_sysrq(vm, "B")


def test_guest_is_reset(vm):
    with reboots_in_place(vm):
        admin.run("virsh reset vm0", vm.primary)


@pytest.mark.parametrize("role", ["primary", "third"])
def test_kemarictl_reset(vm, role):
    with reboots_in_place(vm):
        output = admin.run("kemarictl reset vm0", getattr(vm, role))
        assert f"is booting on {vm.primary}" in output


def test_refused_reset_leaves_the_guest_alone(vm):
    def refusal(name, *wrapper):
        done = cluster.in_node(vm.third, *wrapper, "kemarictl", "reset", name)
        assert done.returncode == 1
        return done.stderr

    assert "no such VM: vm9" in refusal("vm9")
    assert "root" in refusal("vm0", "setpriv", "--reuid=nobody",
                             "--regid=nogroup", "--groups=haclient")
    admin.run("virsh suspend vm0", vm.primary)
    assert "virsh resume" in refusal("vm0")
    admin.run("virsh resume vm0", vm.primary)


def test_guest_panics(vm):
    """The standby has the same dead kernel, so a takeover would not help."""
    with reboots_in_place(vm):
        send_sysrq(vm, "C")
        assert_stays("vm0 is protected", pair.roles, 5, 1)
        admin.run("virsh reset vm0", vm.primary)


def test_guest_powers_off(vm):
    """The standby does not resume the guest. kemarid boots it again."""
    vm.verify()
    admin.run("virsh shutdown vm0", vm.primary)
    admin.wait_for_phase(vm.since_us, "KILLING")
    admin.wait_for_phase(vm.since_us, "BOOTING")
    pair.wait_protected()
    admin.assert_never_entered(vm.since_us, "TAKING_OVER")
    assert not pair.failed_actions()
    vm.start_client()


def test_guest_that_has_not_started_boots_after_a_takeover(vm):
    """This state, "prelaunch", also remains if kemarid dies during a boot."""
    vm.verify()
    boots = count_boots(vm.standby)
    admin.run("virsh suspend vm0", vm.primary)
    admin.run("virsh reset vm0", vm.primary)
    # Meanwhile, the standby's kemarid polls its own QEMU's run state.
    assert_stays("vm0 is protected", pair.roles, 6, 1)
    faults.signal_qemu(vm.primary)
    wait_for("the guest to boot", lambda: count_boots(vm.standby) > boots,
             120, 0.5)
    pair.wait_protected()
    admin.run("crm_resource --cleanup")
    vm.start_client()
