# SPDX-License-Identifier: GPL-2.0-or-later
"""The console, reboots, a forced stop, and a guest that stays off."""

import re
import signal

import pytest

from kmrtest.lab import admin, cluster, configure, console, faults, pair
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.lab.protected import ProtectedVM
from kmrtest.lab.shutdowns import assert_powered_off
from kmrtest.wait import assert_stays, now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

ALIVE = "alive: rng"  # The guest prints this by itself.
QUIT = "\x1d"


class VMWithConsole(ProtectedVM):
    def create(self, command):
        configure.domain("<serial type='file'>", "<serial type='pty'>")
        configure.domain("<source path='/var/log", "<log file='/var/log")
        configure.domain("workload.port",
                         "workload.extra_drivers=1 workload.rng=1 &")
        configure.domain("<memballoon", "<graphics type='vnc'/><rng "
                         "model='virtio'><backend model='random'>/dev/urandom"
                         "</backend></rng>&")
        # A failed action must stay visible.
        super().create([word.replace("timeout=60s", "timeout=1h")
                        for word in command])


@pytest.fixture
def vm_class():
    return VMWithConsole


def assert_no_failure(since_us):
    admin.assert_never_entered(since_us, "TAKING_OVER")
    assert not pair.failed_actions()


def boots(since_us):
    return [event["node"] for event in pair.transitions(since_us, "BOOTING")]


def diagnosis(node):
    status = pair.kemarictl(node, "status", "vm0", "--full")
    return [row["id"] for row in status["pairs"][0]["diagnosis"]]


def wait_disabled(node):
    wait_for("vm0 to be disabled", lambda: diagnosis(node) == ["vm-disabled"],
             90, 0.5)
    assert "vm0: stopped" in assert_kemarictl(node, "status vm0", 0)


@pytest.mark.ci
def test_reboot_applies_a_new_size(vm):
    vm.verify()
    assert_kemarictl(vm.third, "edit vm0 --memory 9T", 1, "of two hosts")
    assert_kemarictl(vm.third, "edit vm0 --memory 288M --vcpus 2", 0,
                     "kemarictl reboot vm0")
    assert_kemarictl(vm.standby, "status vm0", 0, "memory, vcpu waits")

    assert_kemarictl(vm.third, "reboot vm0", 0, f"runs on {vm.primary}")

    info = admin.run("virsh dominfo vm0", vm.primary)
    assert re.search(r"CPU\(s\): +2\n.*Max memory: +294912 KiB", info, re.S)
    assert "definition-pending" not in diagnosis(vm.third)
    assert_powered_off(vm.since_us)
    assert boots(vm.since_us) == [vm.primary]
    pair.wait_protected()
    assert_no_failure(vm.since_us)
    assert_kemarictl(vm.third, "edit vm0 --vcpus 1", 0)
    vm.start_client()


def test_only_a_shutdown_keeps_the_guest_off(vm):
    def boots_again(command):
        print(f"After `{command}`, the guest must boot again.")
        vm.verify()
        admin.run(command, vm.primary)
        admin.wait_for_phase(vm.since_us, "BOOTING")
        pair.wait_protected()
        assert boots(vm.since_us) == [vm.primary]
        assert_no_failure(vm.since_us)
        vm.start_client()

    boots_again("virsh shutdown vm0")
    assert_kemarictl(vm.third, "edit vm0 --on-poweroff destroy", 0)
    boots_again("virsh reboot vm0")
    # The command is killed as soon as it has asked the guest.
    faults.install_wrapper(vm.primary, "virsh", """#!/bin/sh
        /usr/bin/virsh "$@" || exit
        case $* in *shutdown*) kill -9 $(cat /run/reboot.pid); esac""")
    boots_again("kemarictl reboot vm0 & echo $! >/run/reboot.pid; "
                "wait $! || rm /usr/local/sbin/virsh")

    vm.verify()
    admin.run("virsh shutdown vm0", vm.primary)
    wait_disabled(vm.third)
    assert_stays("vm0 is off", lambda: not boots(vm.since_us), 12, 2)
    assert_no_failure(vm.since_us)
    assert_kemarictl(vm.third, "reboot vm0", 1, "kemarictl start vm0")
    assert_kemarictl(vm.third, "start vm0", 0)
    vm.start_client()


def test_reboot_follows_a_failover(vm):
    """The primary's QEMU dies before the request has reached the guest."""
    assert_kemarictl(vm.third, "edit vm0 --on-poweroff destroy", 0)
    vm.verify()
    faults.install_wrapper(vm.primary, "virsh", f"""#!/bin/sh
        case $* in *shutdown*)
            rm $0; kill -9 {pair.qemu_pid(vm.primary)}; exit 1
        esac
        exec /usr/bin/virsh "$@" """)
    assert_kemarictl(vm.third, "reboot vm0", 0, "vm0 runs on")
    assert pair.transitions(vm.since_us, "TAKING_OVER")
    assert_powered_off(vm.since_us)
    assert len(boots(vm.since_us)) == 1
    pair.wait_protected()
    admin.run("crm_resource --cleanup")
    vm.start_client()


def test_reboot_by_virsh_follows_a_failover(vm):
    """The guest is paused, so it sees the button only on the other host."""
    assert_kemarictl(vm.third, "edit vm0 --on-poweroff destroy", 0)
    vm.verify()
    admin.run("virsh suspend vm0; virsh reboot vm0 --mode acpi", vm.primary)
    wait_for("the request to be in the CIB", lambda: "kemari-reboot" in
             admin.run("cibadmin --query --scope resources", vm.third), 30, 0.5)
    faults.signal_qemu(vm.primary)
    admin.wait_for_phase(vm.since_us, "PROTECTED")
    admin.run("virsh resume vm0", vm.standby)
    admin.wait_for_phase(vm.since_us, "BOOTING")
    assert_powered_off(vm.since_us)
    assert boots(vm.since_us) == [vm.standby]
    pair.wait_protected()
    assert "kemari-reboot" not in admin.run("cibadmin --query", vm.third)
    admin.run("crm_resource --cleanup")
    vm.start_client()


def test_guest_sees_no_reboot_that_the_cib_lacks(vm):
    """The primary dies while it stores the request, so the guest goes on."""
    assert_kemarictl(vm.third, "edit vm0 --on-poweroff destroy", 0)
    faults.install_wrapper(vm.primary, "kemarictl", f"""#!/bin/sh
        case $* in *cause=request*)
            rm $0; sleep 1; kill -9 {pair.qemu_pid(vm.primary)}; exit 1
        esac
        exec /usr/bin/kemarictl "$@" """)
    admin.run("virsh suspend vm0; virsh reboot vm0 --mode acpi", vm.primary)
    admin.wait_for_phase(vm.since_us, "PROTECTED")
    admin.run("virsh resume vm0", vm.standby)
    assert_stays("vm0 is protected", pair.roles, 5, 1)
    vm.client.wait_for_answers()
    admin.run("crm_resource --cleanup")


def test_stop_by_force(vm):
    """A paused guest ignores its button, and so keeps `stop` waiting."""
    vm.verify()
    admin.run("virsh suspend vm0", vm.primary)
    with cluster.spawn(vm.standby, "kemarictl", "stop", "vm0") as waiting:
        admin.wait_for_phase(vm.since_us, "SHUTTING_DOWN")
        assert_kemarictl(vm.third, "status", 0, "is disabled, but still runs")
        assert_kemarictl(vm.third, "events vm0", 0, "began to shut down")
        assert_kemarictl(vm.third, "stop vm0 --force", 0, "vm0 is stopped")
        assert "after 180 s" in waiting.stdout.read()
    assert waiting.returncode == 0
    assert pair.transitions(vm.since_us, "KILLING", reason="forced off")
    assert_kemarictl(vm.third, "start vm0", 0)

    vm.start_client()
    vm.verify()
    assert_kemarictl(vm.standby, "stop vm0 --force", 0, "vm0 is stopped")
    assert pair.transitions(vm.since_us, "KILLING", reason="forced off")
    wait_disabled(vm.third)
    assert not boots(vm.since_us)
    assert_no_failure(vm.since_us)
    assert_kemarictl(vm.third, "console vm0", 1, "kemarictl start vm0")
    assert_kemarictl(vm.third, "start vm0", 0)
    vm.start_client()


def display(node):
    return pair.status(nodes=[node])["display"]


def test_console_follows_the_guest(vm):
    command = "echo $$ >/run/console.pid; exec kemarictl console vm0"
    with console.Terminal(vm.third, command) as terminal:
        terminal.expect("ssh-copy-id")
        assert terminal.wait() == 1 and terminal.is_as_before()
    console.allow_ssh()

    with console.Terminal(vm.third, command) as terminal:
        terminal.expect(ALIVE)
        assert not terminal.is_as_before()
        assert_kemarictl(vm.primary, "console vm0", 1, "add --force")
        terminal.type("typed\r")
        terminal.expect("typed")  # The guest echoes it.
        pair.shell(vm.third, "kill $(cat /run/console.pid)")
        assert terminal.wait() != 0 and terminal.is_as_before()

    with console.Terminal(vm.third, command) as terminal:
        terminal.expect(ALIVE)
        assert_kemarictl(vm.third, "handover vm0", 0)
        terminal.expect(f"vm0 runs on {vm.standby}")
        terminal.expect(ALIVE)
        vm.verify()
        assert_kemarictl(vm.third, "reboot vm0", 0)
        terminal.expect(f"vm0 runs on {vm.standby}")
        terminal.expect("ready on port")
        terminal.type(QUIT)
        assert terminal.wait() == 0 and terminal.is_as_before()

    vm.start_client()
    with console.Terminal(vm.third, command) as terminal:
        terminal.expect(ALIVE)
        faults.blackout(vm.primary)  # The connection gets no reset.
        terminal.expect(f"vm0 runs on {vm.standby}")
        terminal.expect(ALIVE)
        terminal.type(QUIT)
        assert terminal.wait() == 0 and terminal.is_as_before()
    wait_for("the console's children to exit", lambda: not pair.shell(
        vm.third, "pgrep -x 'virsh|ssh' -r R,S || :"), 10)

    port = re.search(r"type='vnc' port='(\d+)'",
                     admin.run("virsh dumpxml vm0", vm.standby))[1]
    assert display(vm.third) == f"vnc://127.0.0.1:{port}"
    assert_kemarictl(vm.third, "status vm0", None, f":{port} on {vm.standby}")
    faults.power_on(vm.primary)
    vm.assert_recovers(on=vm.standby)


def test_crash_does_not_keep_the_guest_off(vm):
    assert_kemarictl(vm.third, "edit vm0 --on-poweroff destroy", 0)
    vm.verify()
    for number in signal.SIGTERM, signal.SIGKILL:
        assert_kemarictl(vm.third, "unprotect vm0 --for=10m", 0)
        began = now_us()
        faults.signal_qemu(pair.primary(), number)
        admin.wait_for_phase(began, "BOOTING")
        pair.wait_protected()
    admin.run("crm_resource --cleanup")
    vm.start_client()
