# SPDX-License-Identifier: GPL-2.0-or-later
"""An I/O error, a panic or an error of QEMU stops a protected guest."""

import subprocess

import pytest

from kmrtest.engine.pair import SHORT_TIMEOUT_MS
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

pytestmark = pytest.mark.parallel

TIMEOUT_S = 60
RUNS_ELSEWHERE = "does not own the guest"
RUN_STATE_INTERNAL_ERROR = 2  # gdb may have no debug information for the enum.


def config(disk="blk"):
    return VmConfig(load="writer", disks=(disk,), storage_paths=True,
                    stop_on_io_error=True,
                    qemu_args=("-device", "pvpanic", "-device", "i6300esb"))


@pytest.fixture
def disk():
    return "blk"


@pytest.fixture
def pair(serving_guest, disk):
    pair = serving_guest(config(disk))
    pair.protect()
    return pair


def wait_run_state(machine, state):
    wait_for(f"the run state {state} on {machine.name}",
             lambda: machine.run_state() == state, TIMEOUT_S, 0.02)


def inject_io_error(pair):
    pair.path(pair.primary).fail()
    wait_run_state(pair.primary, "io-error")


def inject_internal_error(machine):
    """Stops the VM in the way that an error of KVM does."""
    subprocess.run(
        ["gdb", "-q", "-batch", "-p", str(machine.process.pid),
         "-ex", "call (void)qemu_system_vmstop_request_prepare()", "-ex",
         f"call (void)qemu_system_vmstop_request({RUN_STATE_INTERNAL_ERROR})"],
        stdin=subprocess.DEVNULL)
    wait_run_state(machine, "internal-error")


def retry(pair, machine, **arguments):
    pair.command(machine, "retry", **{"report": False, **arguments})


def restart(pair):
    pair.command(pair.primary, "restart")
    wait_run_state(pair.primary, "running")
    pair.wait_reboot()


# The scope sorts the tests by disk, so that they share a guest.
@pytest.mark.parametrize("disk", ["scsi", "blk"], scope="class")
class TestIoError:
    def test_handover_repeats_the_request(self, pair):
        inject_io_error(pair)
        pair.primary.wait_checkpoints(3)
        old = pair.hand_over()
        pair.take_over()
        wait_run_state(pair.primary, "running")
        with pytest.raises(QemuError, match=RUNS_ELSEWHERE):
            retry(pair, old)
        with pytest.raises(QemuError, match=RUNS_ELSEWHERE):
            pair.command(old, "restart")
        pair.wait_replies()
        old.kill()

    def test_takeover_repeats_the_request(self, pair):
        inject_io_error(pair)
        pair.primary.wait_checkpoints(3)
        pair.fail_over()
        wait_run_state(pair.primary, "running")

    def test_both_paths_fail(self, pair):
        new = pair.standby
        pair.path(new).fail()
        inject_io_error(pair)
        old = pair.hand_over()
        pair.take_over()
        wait_run_state(new, "io-error")
        for _ in range(3):
            retry(pair, new)
            wait_run_state(new, "io-error")
        pair.path(new).restore()
        retry(pair, new)
        pair.wait_replies()
        old.kill()

    def test_retry_after_standby_dies(self, pair):
        inject_io_error(pair)
        pair.standby.kill()
        pair.release()
        wait_run_state(pair.primary, "io-error")
        pair.path(pair.primary).restore()
        retry(pair, pair.primary)

    def test_retry_while_protected(self, pair):
        primary, standby = pair.primary, pair.standby
        inject_io_error(pair)
        primary.wait_checkpoints(3)
        with pytest.raises(QemuError, match=RUNS_ELSEWHERE):
            retry(pair, standby)
        pair.path(primary).restore()
        with pytest.raises(QemuError, match="is stale"):
            retry(pair, primary, generation=1)
        with pytest.raises(QemuError, match="this QEMU is instance"):
            retry(pair, primary, instance=standby.instance)
        retry(pair, primary)
        wait_run_state(primary, "running")
        pair.wait_replies()
        pair.fail_over()


def test_failed_handover_leaves_guest_paused(serving_guest):
    pair = serving_guest(config())
    pair.protect(timeout_ms=SHORT_TIMEOUT_MS)
    pair.primary.command("stop")
    pair.standby.freeze()
    pair.command(pair.primary, "handover")
    pair.release()
    wait_run_state(pair.primary, "paused")
    pair.primary.command("cont")


def test_restart_keeps_protection(pair):
    pair.primary.command("stop")
    restart(pair)
    restart(pair)  # This time the guest is running.
    pair.primary.wait_checkpoints(3)
    pair.fail_over()


def test_panic_survives_takeover(pair):
    pair.primary.command("set-action", panic="pause")  # libvirt does the same.
    pair.primary.hmp("o /bx 0x505 1")  # This is the I/O port of pvpanic.
    wait_run_state(pair.primary, "guest-panicked")
    pair.primary.wait_checkpoints(3)
    pair.fail_over()
    wait_run_state(pair.primary, "guest-panicked")
    restart(pair)


def test_memory_dump_needs_a_paused_guest(pair, workdir):
    primary, dump = pair.primary, workdir / "dump"
    arguments = {"paging": False, "protocol": f"file:{dump}", "detach": True,
                 "format": "kdump-zlib"}
    with pytest.raises(QemuError, match="migration"):
        primary.command("dump-guest-memory", **arguments)
    primary.command("stop")
    primary.command("dump-guest-memory", **arguments)
    wait_for("the end of the dump",
             lambda: primary.command("query-dump")["status"] != "active",
             TIMEOUT_S)
    assert primary.command("query-dump")["status"] == "completed"
    assert dump.read_bytes()[:12] == b"makedumpfile"
    assert dump.stat().st_size >= 1_000_000
    primary.wait_checkpoints(3)
    pair.resume()
    pair.wait_replies()
    pair.fail_over()


def test_internal_error_is_in_no_checkpoint(pair):
    old = pair.primary
    inject_internal_error(old)
    old.assert_commits_nothing_new(0.5)
    pair.take_over()
    wait_run_state(pair.primary, "running")
    old.kill()


def test_restart_after_internal_error_keeps_protection(pair):
    inject_internal_error(pair.primary)
    restart(pair)
    pair.primary.wait_checkpoints(3)
    pair.assert_protected()
    pair.fail_over()


def test_io_error_is_reported_to_the_guest(boot_guest):
    pair = boot_guest(config())
    pair.start_clients()
    inject_io_error(pair)
    retry(pair, pair.primary, report=True)
    pair.primary.wait_console("I/O error", TIMEOUT_S)
    assert pair.primary.run_state() == "running"
    pair.primary.kill()  # No other test can use this guest.
