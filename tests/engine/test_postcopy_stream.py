# SPDX-License-Identifier: GPL-2.0-or-later
"""x-kemari-postcopy moves a guest, whatever happens to its connection."""

import contextlib
import itertools
import os
import subprocess
import time
import uuid

import pytest

from kmrtest.engine import network, overload, qtest
from kmrtest.engine.machine import assert_same_memory
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

pytestmark = pytest.mark.parallel

LINK_MBIT = 150
# The guest verifies and rewrites 56 MiB at up to 400 Mbit/s. It must have idle
# time: Linux charges a stall to the running thread, which would then starve.
BUSY = VmConfig(kernel_args="workload.load=mem:50", formats=("qcow2", "qcow2"))


@pytest.fixture
def pair(serving_guest):
    pair = serving_guest(BUSY)
    network.limit_stream(LINK_MBIT)
    return pair


def switch(pair, hybrid=False):
    """Stops the guest, and returns the source."""
    pair.start_postcopy(hybrid)
    pair.wait_in_sync()
    pair.confirm()
    return pair.hand_over()


def resume_on_target(pair):
    pair.start_takeover()
    pair.standby.wait_state("running")
    pair.primary, pair.standby = pair.standby, None


def wait_status(machine, *wanted):
    def status():
        found = machine.command("query-kemari", timeout=120)["postcopy"]
        return found in wanted and found

    return wait_for(f"post-copy to be {' or '.join(wanted)}", status, 120, 0.02)


def finish(pair, source):
    wait_status(pair.primary, "completed")
    assert source.run_state() == "finish-migrate"
    source.kill()


def sockets(*options):
    return subprocess.check_output(["ss", "-Htn", *options, "src", "127.0.0.1"])


@contextlib.contextmanager
def link_cut():
    subprocess.run(["nft", "add table cut; add chain cut input "
                    "{ type filter hook input priority 0; }; "
                    "add rule cut input iif lo drop"], check=True)
    yield
    subprocess.run(["nft", "delete table cut"], check=True)


@pytest.mark.parametrize("hybrid, limit", [(False, 1.1), (True, 2.1)],
                         ids=["postcopy", "hybrid"])
def test_bytes_are_bounded(pair, hybrid, limit, record_property):
    source = switch(pair, hybrid)
    resume_on_target(pair)
    wait_status(source, "completed")
    ram = source.command("query-migrate")["ram"]
    record_property("sent", round(ram["transferred"] / ram["total"], 2))
    assert ram["postcopy-requests"] > 0
    assert (ram["precopy-bytes"] > 56 << 20) == hybrid
    assert ram["transferred"] <= limit * ram["total"]
    finish(pair, source)


@pytest.mark.parametrize("tls", [pytest.param("psk", marks=pytest.mark.ci),
                                 "x509", None])
def test_cut_link_recovers_while_main_loop_is_blocked(pair, tls):
    pair.configure(tls=tls)
    source = switch(pair)
    resume_on_target(pair)
    with link_cut():
        pair.primary.send("pmemsave", val=1 << 20, filename="/dev/null",
                          size=(BUSY.memory_mib - 1) << 20)
        wait_status(source, "paused")
        with pytest.raises(QemuError):
            pair.primary.receive("pmemsave", 1)
    pair.primary.receive("pmemsave", 120)
    finish(pair, source)


def test_resets_up_to_the_last_page(pair, record_property):
    """The source's completion takes 300 ms, so one of the resets hits it."""
    source = switch(pair)
    resume_on_target(pair)
    for resets in itertools.count():
        wait_for("a connection, or the end",
                 lambda: sockets() or not sockets("--listening"), 30, 0.02)
        time.sleep(0.25)
        if not sockets("--listening"):
            break
        sockets("--kill")
    record_property("resets", resets)
    assert resets > 5
    finish(pair, source)


def test_cont_starts_neither_side(pair):
    source = switch(pair)
    wait_status(source, "completed")
    pair.standby.command("cont")
    assert pair.standby.run_state() == "inmigrate"
    with pytest.raises(QemuError, match="not finalized"):
        source.command("cont")
    with pytest.raises(QemuError, match="has migrated"):
        source.command("system_reset")
    assert_same_memory(source, pair.standby, BUSY.memory_mib)
    resume_on_target(pair)
    finish(pair, source)


@pytest.mark.parametrize("status", ["active", "paused", "completed"])
def test_source_takes_the_guest_back(pair, status):
    source = switch(pair)
    if status == "paused":
        pair.standby.kill()
    wait_status(source, status)
    assert source.run_state() == "finish-migrate"
    pair.command(source, "release")
    pair.wait_replies()
    pair.drop_standby()


def test_converged_hybrid_hands_over_all_pages(pair):
    pair.primary.command("stop")
    source = switch(pair, hybrid=True)
    source.kill()
    resume_on_target(pair)
    assert pair.primary.run_state() == "paused"
    pair.primary.command("cont")


def test_expedited_protection_follows_a_migration(pair):
    """Without x-kemari-expedite, this policy gives the synchronization up."""
    source = switch(pair)
    resume_on_target(pair)
    finish(pair, source)
    pair.start_sync(overload="unprotected", staging=overload.STAGING)
    pair.primary.command("x-kemari-expedite")
    pair.primary.wait_overload(True)
    assert pair.primary.command("query-migrate")["ram"]["dirty-sync-count"] < 3
    pair.wait_in_sync()
    pair.confirm()
    pair.fail_over()


def start_empty(qemu, *arguments):
    return qemu.start(*qtest.FIRMWARE, "-S", "-m", "32", *arguments)


def begin(machine, peer, **settings):
    machine.command("x-kemari-prepare", instance=machine.instance, peer=peer,
                    generation=1, **settings)
    machine.command("x-kemari-postcopy", uri="tcp:127.0.0.1:7", hybrid=False)


@pytest.mark.ci
def test_replicated_disks_are_refused(qemu):
    with pytest.raises(QemuError, match="not possible with replicated disks"):
        begin(start_empty(qemu), str(uuid.uuid4()), data_id=str(uuid.uuid4()))


@pytest.mark.ci
@pytest.mark.parametrize("cpu, error", [
    pytest.param("qemu64,+aes", "aes", id="cpu"),
    pytest.param("qemu64", "is not the file that the primary has", id="image")])
def test_other_machine_is_refused(qemu, cpu, error):
    def start(*arguments):
        path = qemu.image("disk", 1 << 20)
        machine = start_empty(
            qemu, *arguments, "-device", "virtio-blk,drive=disk", "-drive",
            f"file={path},format=raw,cache=none,if=none,id=disk")
        os.rename(path, f"{path}.{machine.name}")
        return machine

    with network.namespace():
        source = start("-cpu", cpu)
        target = start("-cpu", "qemu64", *qtest.INCOMING)
    begin(target, source.instance)
    begin(source, target.instance)
    assert target.process.wait(60) != 0
    assert error in target.stderr_text()
