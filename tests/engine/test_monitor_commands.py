# SPDX-License-Identifier: GPL-2.0-or-later
"""An operator's monitor commands on either side of a protected VM.

Each command works or is refused with a reason. None hangs, and a takeover
afterwards loses nothing.
"""

import contextlib

import pytest

from kmrtest.engine.network import Ping
from kmrtest.engine.pair import BOOT_S, READY
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.qmp import QemuError
from kmrtest.wait import Timeout, wait_for

pytestmark = pytest.mark.parallel

GUEST = VmConfig(load="writer")
TIMEOUT_S = 20
PROTECTED = "the VM is protected"
UNUSED_URI = "tcp:127.0.0.1:9"
REBOOT_KEYS = [{"type": "qcode", "data": key} for key in ("alt", "sysrq", "b")]

# These would give the two sides different disks, or a disk whose writes are
# not held or do not survive the host.
BLOCK_JOB = {"job_id": "j", "device": "disk0", "target": "spare",
             "sync": "full"}
BLOCK_COMMANDS = {
    "blockdev-snapshot-sync": {"node_name": "disk0", "format": "qcow2",
                               "snapshot_node_name": "overlay"},
    "blockdev-snapshot-internal-sync": {"device": "disk0", "name": "one"},
    "block_resize": {"node_name": "disk0", "size": 512 << 20},
    "blockdev-mirror": BLOCK_JOB,
    "blockdev-reopen": {"options": [
        {"driver": "raw", "node-name": "disk0", "file": "nbd0",
         "cache": {"direct": False}}]},
}


@pytest.fixture
def pair(serving_guest):
    pair = serving_guest(GUEST)
    pair.protect()
    return pair


def lose_standby(pair):
    pair.standby.kill()
    pair.primary.wait_state("holding")


def assert_refused(machine, reason, command, /, **arguments):
    with pytest.raises(QemuError, match=f"{command}: .*{reason}"):
        machine.command(command, **arguments)


def assert_snapshots_refused(machine):
    for command in "savevm", "loadvm", "delvm":
        refusal = machine.hmp(f"{command} one")
        assert PROTECTED in refusal, command
        assert "kemarictl backup --label" in refusal, command
    for command in "snapshot-save", "snapshot-load":
        machine.command(command, job_id="s", tag="one", vmstate="disk0",
                        devices=["disk0"])
        job, = wait_for(f"the end of {command}", lambda: [
            job for job in machine.command("query-jobs")
            if job["status"] == "concluded"], TIMEOUT_S)
        machine.command("job-dismiss", id="s")
        assert PROTECTED in job.get("error", ""), command


def assert_hot_plug_refused(machine):
    assert_refused(machine, PROTECTED, "device_add", driver="pvpanic-pci")
    parent = "/machine/peripheral-anon"
    nic, = (child["name"] for child in machine.command("qom-list", path=parent)
            if child["type"] == "child<virtio-net-pci>")
    assert_refused(machine, PROTECTED, "device_del", id=f"{parent}/{nic}")


def assert_still_fails_over(pair):
    before = pair.assert_protected()["checkpoint"]
    pair.wait_replies()
    wait_for("another checkpoint",
             lambda: pair.assert_protected()["checkpoint"] > before, TIMEOUT_S)
    pair.fail_over()


def is_running(machine):
    return machine.command("query-status")["running"]


@pytest.mark.parametrize("role", ["primary", "standby"])
@pytest.mark.parametrize("command", BLOCK_COMMANDS)
def test_block_command_is_refused(pair, command, role):
    machine = getattr(pair, role)
    arguments = dict(BLOCK_COMMANDS[command])
    if command == "blockdev-snapshot-sync":
        arguments["snapshot_file"] = pair.testbed.directory / "overlay.qcow2"
    machine.command("blockdev-add", driver="null-co", node_name="spare",
                    size=256 << 20)
    assert_refused(machine, PROTECTED, command, **arguments)
    machine.command("blockdev-del", node_name="spare")
    assert_still_fails_over(pair)


def test_vm_snapshots_are_refused(pair):
    assert_snapshots_refused(pair.primary)
    assert_still_fails_over(pair)


def test_migration_dump_and_hot_plug_are_refused(pair):
    primary = pair.primary
    assert_refused(primary, "migration", "migrate", uri=UNUSED_URI)
    assert_refused(primary, "migration", "migrate-set-capabilities",
                   capabilities=[{"capability": "multifd", "state": True}])
    assert_refused(primary, "migration", "dump-guest-memory", paging=False,
                   protocol=f"file:{pair.testbed.directory}/dump")
    assert_refused(primary, "not allowed while migrating", "device_add",
                   driver="pvpanic-pci")
    assert_still_fails_over(pair)


def test_backup_is_refused_on_the_standby(pair):
    pair.standby.command("blockdev-add", driver="null-co", node_name="spare",
                         size=256 << 20)
    assert_refused(pair.standby, PROTECTED, "blockdev-backup", **BLOCK_JOB)
    assert_still_fails_over(pair)


def test_output_buffer_cannot_be_changed(pair):
    netfilter = "kemari-tap-net0-0"
    assert_refused(pair.primary, "in use", "object-del", id=netfilter)
    for name, value in ("status", "off"), ("queue", "tx"), ("netdev", "net1"):
        assert_refused(pair.primary, PROTECTED, "qom-set",
                       path=f"/objects/{netfilter}", property=name, value=value)
    assert_still_fails_over(pair)


def test_migrate_cancel_only_ends_the_stream(pair):
    pair.primary.command("migrate_cancel")
    pair.standby.wait_state("primary-lost")
    pair.release()


def test_stop_and_cont(pair):
    for _ in range(10):
        pair.primary.command("stop")
        assert pair.primary.run_state() == "paused"
        pair.primary.command("cont")
    assert_still_fails_over(pair)


def test_paused_guest_stays_paused_after_takeover(pair):
    pair.primary.command("stop")
    pair.primary.wait_committed()
    pair.fail_over()
    assert not is_running(pair.primary)
    pair.primary.command("cont")


def change_run_state(machine, command):
    """Runs stop or cont, and returns as soon as a checkpoint has its effect."""
    machine.command(command)
    changes = machine.checkpoints_for("run-state")
    # That checkpoint may be counted under another reason.
    latest = machine.in_flight() + machine.kemari()["checkpoint"] + 1
    wait_for(f"a checkpoint after {command}",
             lambda: (machine.checkpoints_for("run-state") > changes
                      or machine.kemari()["checkpoint"] >= latest),
             TIMEOUT_S, 0)


def test_takeover_right_after_cont(pair):
    for _ in range(10):
        change_run_state(pair.primary, "stop")
        change_run_state(pair.primary, "cont")
    assert pair.primary.checkpoints_for("run-state") > 0
    pair.fail_over()
    assert is_running(pair.primary)


def test_takeover_right_after_stop(pair):
    change_run_state(pair.primary, "stop")
    pair.fail_over()
    assert not is_running(pair.primary)
    pair.primary.command("cont")


def test_system_reset(pair):
    pair.primary.command("system_reset")
    pair.wait_reboot()
    assert_still_fails_over(pair)


def test_standby_refuses_to_run(pair):
    standby = pair.standby
    assert_refused(standby, "this is the standby", "system_reset")
    assert_refused(standby, PROTECTED, "device_add", driver="pvpanic-pci")
    assert_refused(standby, "incoming", "migrate", uri=UNUSED_URI)
    assert_refused(standby, "incoming", "migrate-incoming", uri=UNUSED_URI)
    assert_snapshots_refused(standby)
    for command in "stop", "cont":  # libvirt sends cont when it starts QEMU.
        standby.command(command)
        assert standby.run_state() == "inmigrate"
    assert_still_fails_over(pair)
    assert is_running(standby)


def test_old_primary_refuses_to_run_after_handover(pair):
    old = pair.hand_over()
    pair.take_over()
    assert_refused(old, "not finalized", "cont")
    assert_hot_plug_refused(old)
    pair.wait_replies()
    old.kill()


def test_stop_and_cont_while_output_is_held(pair):
    lose_standby(pair)
    pair.primary.command("stop")
    assert_snapshots_refused(pair.primary)
    assert_hot_plug_refused(pair.primary)
    pair.primary.command("cont")
    pair.release()


def test_system_reset_while_output_is_held(pair):
    lose_standby(pair)
    pair.primary.command("system_reset")
    pair.release()
    pair.wait_reboot()


def test_quit_while_output_is_held(boot_guest):
    pair = boot_guest(GUEST)
    pair.start_clients()
    pair.protect()
    lose_standby(pair)
    pair.primary.send("quit")
    assert pair.primary.process.wait(TIMEOUT_S) == 0


def answers_ping():
    with Ping() as ping:
        return ping.is_answered(1)


@pytest.mark.timeout(1200)
def test_takeover_while_guest_reboots_itself(serving_guest, runs):
    """The last checkpoint may be from any moment of the guest's reset."""
    # Many vCPUs take long to pause, which widens the window.
    pair = serving_guest(VmConfig(vcpus=8, load="writer",
                                  kernel_args="sysrq_always_enabled"))
    for _ in range(runs or 10):
        # The last primary may have died with keys down. They are released
        # early, because Linux may miss a SysRq that closely follows another
        # one, and the keyboard buffers only 16 bytes.
        pair.primary.command("input-send-event", events=[
            {"type": "key", "data": {"down": False, "key": key}}
            for key in reversed(REBOOT_KEYS)])
        pair.protect()
        pair.wait_replies()
        pair.primary.command("send-key", keys=REBOOT_KEYS)
        pair.primary.wait_event("RESET")
        pair.fail_over()
        pair.kill_clients()
        # If the checkpoint precedes the keys, the guest just keeps running.
        with contextlib.suppress(Timeout):
            pair.primary.wait_console(READY, 5)
        wait_for("the guest to reboot or to continue", answers_ping, BOOT_S)
        pair.start_clients()
