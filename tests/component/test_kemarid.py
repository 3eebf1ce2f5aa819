# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests how kemarid starts and reloads, without corosync and libvirt."""

import contextlib
import json
import os
import re
import resource
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.component import (HANG, PID_FILE, STATE_DIRECTORY, TIMEOUT,
                               children, kemarictl, program, run,
                               write_pid_file)
from kmrtest.wait import assert_stays, wait_for

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

CONFIG = Path("/run/kemari.conf")
STATE_FILE = STATE_DIRECTORY / "vm0.state"
INSTANCE = "6ac6d2b6-5a1e-4c52-8b1c-1d8d3b9f6f01"


@pytest.fixture
def start_kemarid(empty_state, spawn, monkeypatch):
    monkeypatch.setenv("PATH", str(build.directory()), prepend=os.pathsep)
    CONFIG.write_text("[node]\nname = node1\n")
    return lambda: spawn(program("kemarid/kemarid"), "-f", "-c", CONFIG)


@pytest.fixture
def kemarid(start_kemarid, final_check):
    """A kemarid that answers, and that must exit cleanly after the test."""
    def check_exit():
        assert daemon.stop() == 0

    daemon = start_kemarid()
    wait_for("kemarid to answer",
             lambda: "\nkemari_up 1" in kemarictl("metrics"), TIMEOUT)
    final_check(check_exit)
    return daemon


@contextlib.contextmanager
def hung_file_system(path=Path("/run/hung")):
    with subprocess.Popen(["sh", "-ec", HANG, path], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as mount:
        assert mount.stdout.readline()
        yield path


@pytest.fixture
def orphan(empty_state, spawn):
    """A process that an earlier kemarid has recorded as its QEMU."""
    process = spawn("sleep", "infinity")
    write_pid_file(pid=process.pid, start=process.start_time(),
                   instance=INSTANCE, want="promoted", alone=0)
    return process


def test_start_fails_if_domain_xml_hangs(kemarid, spawn):
    with hung_file_system() as hung:
        start = spawn(program("kemarictl"), "resource", "start", "vm0",
                      f"--config={hung}/vm0.xml", "--timeout-ms=10000",
                      "promotable=1")
        wait_for("kemarid's reader", lambda: children(kemarid.pid), TIMEOUT)
        kemarictl("events")
        assert start.poll() is None, "kemarid answered only after the start"
        assert start.wait(TIMEOUT) == 1
    assert "vm0.xml: timed out after" in start.output()


def test_only_root_can_supply_a_domain_xml(kemarid):
    """A loose ACL lets a user of Pacemaker set the parameter `config`."""
    def assert_refused(path, text):
        assert text in kemarictl("resource", "start", "vm0", f"--config={path}",
                                 "promotable=1", status=5)
        request = f'{{"op": "inspect", "config": "{path}"}}'
        assert text in kemarictl("replica", "vm0", input=request)

    xml = Path("/run/vm0.xml")
    xml.write_text((build.TOP / "cluster-configs/vm0.xml").read_text())
    for uid, gid, mode in (1, 0, 0o444), (0, 1, 0o664), (0, 0, 0o646):
        os.chown(xml, uid, gid)
        xml.chmod(mode)
        assert_refused(xml, "users other than root can write")
    os.mkfifo("/run/fifo", 0o600)
    for path in "/run/fifo", "/proc/self/cmdline":
        assert_refused(path, "not a regular file")


def test_haclient_has_only_the_listed_requests(kemarid):
    def is_denied(request, **user):
        return "permission denied: only root" in run(
            copy, "request", input=json.dumps(request.split()), status=None,
            **user)

    copy = shutil.copy(program("kemarictl"), "/run")
    member = dict(user="nobody", group="haclient", extra_groups=[])
    table = (build.TOP / "kemarid/daemon/client_request.c").read_text()
    requests = {f"{name} vm0 x x x x"
                for name in re.findall(r'^    { "([a-z-]+)",', table, re.M)}
    requests |= {"verify compare repair x 0", "takeover vm0 --list",
                 "move vm0 from=node1 id=x", "move vm0 from=node1 to=node2"}
    allowed = {f"{name} vm0 x x x x" for name in (
        "check-move doctor emulators events handover health history move "
        "rebalance resync status").split()}
    assert allowed < requests
    allowed |= {"fence --list", "fence node2 --status",
                "verify vm0 compare x 0", "verify vm0 cancel x 0",
                "record command done x x x"}
    for request in sorted(requests | allowed):
        assert is_denied(request, **member) != (request in allowed), request
        assert not is_denied(request), request
    # No handler reads an argument that is missing.
    for request in requests:
        is_denied(request.split()[0])


def test_sighup_reloads_configuration(kemarid):
    kemarid.send_signal(signal.SIGHUP)
    kemarid.wait_output(f"reloaded {CONFIG}")


def test_reload_keeps_the_heartbeat_timeout(kemarid):
    CONFIG.write_text("[node]\nname = node1\n[timeouts]\nheartbeat_ms = 90\n")
    for count in 1, 2:  # The second reload still finds a difference.
        kemarid.send_signal(signal.SIGHUP)
        kemarid.wait_output("take effect when kemarid restarts", count)


def test_reload_names_bad_line(kemarid):
    CONFIG.write_text(CONFIG.read_text() + "nonsense\n")
    kemarid.send_signal(signal.SIGHUP)
    kemarid.wait_output(f"old configuration: {CONFIG}:3:")


def test_smc_is_refused_on_an_old_kernel(start_kemarid, spawn):
    command = "setarch", "--uname-2.6", program("kemarid/kemarid"), "-c", CONFIG
    refusal = "smc-r can hang Linux 2.6"
    run(*command, "-t")
    CONFIG.write_text(CONFIG.read_text() + "[replication]\ntransport = smc-r\n")
    assert refusal in run(*command, "-t", status=1)

    daemon = spawn(*command, "-f")
    daemon.wait_output(f"replicating over TCP: .*{refusal}")
    wait_for("kemarid to answer",
             lambda: "\nkemari_up 1" in kemarictl("metrics"), TIMEOUT)
    daemon.send_signal(signal.SIGHUP)
    daemon.wait_output(f"old configuration: .*{refusal}")


def test_reload_gives_up_on_hung_file(kemarid):
    with hung_file_system() as hung:
        CONFIG.unlink()
        CONFIG.symlink_to(hung / "kemari.conf")
        kemarid.send_signal(signal.SIGHUP)
        kemarid.wait_output("old configuration: .*does not respond")


def test_hung_log_file_blocks_nothing(start_kemarid):
    log = Path("/run/log/kemarid")
    log.parent.mkdir()
    CONFIG.write_text(CONFIG.read_text() + f"[log]\nfile = {log}\n")
    daemon = start_kemarid()
    daemon.wait_output("started on")
    with hung_file_system(log.parent):
        daemon.send_signal(signal.SIGHUP)
        daemon.wait_output("reloaded")
    assert daemon.stop() == 0
    assert "reloaded" in log.read_text()


def test_new_vm_needs_no_answer_from_the_state_directory(kemarid):
    xml = shutil.copy(build.TOP / "cluster-configs/vm0.xml", "/run")
    with hung_file_system(STATE_DIRECTORY):
        kemarictl("resource", "start", "vm0", f"--config={xml}",
                  "--timeout-ms=2000", "promotable=1", status=None)
        assert "vm0" in kemarictl("status", "--output-as=json")


def test_state_is_read_before_anything_is_written(orphan, start_kemarid):
    """An earlier write would declare a running QEMU dead."""
    def is_reading():
        return str(STATE_FILE) in run("ls", "-l", f"/proc/{daemon.pid}/fd",
                                      status=None)

    identity = PID_FILE.read_text().partition("want=")[0]
    # The read of a FIFO lasts until the test closes it.
    os.mkfifo(STATE_FILE)
    with open(STATE_FILE, "r+b", buffering=0):
        daemon = start_kemarid()
        wait_for("kemarid to open its state file", is_reading, TIMEOUT)
        assert_stays("kemarid reads, and replaces no file", lambda: (
            is_reading() and STATE_FILE.is_fifo() and PID_FILE.read_text()), 1)
    daemon.wait_output("cannot use")
    daemon.wait_output("vm0: .*found a running QEMU")
    assert PID_FILE.read_text().partition("want=")[0] == identity


def test_recording_is_written_on_request_and_on_crash(orphan, start_kemarid):
    replay = program("tests/sim/replay")
    STATE_FILE.touch()
    daemon = start_kemarid()
    daemon.wait_output("vm0: .*found a running QEMU")
    recording = kemarictl("recording").strip()
    steps = run(replay, recording)
    assert re.search("(STOPPED|IDLE): adopt", steps)
    assert "vm0, process none: adopt, QEMU exists" in steps
    assert "membership: " in steps

    resource.prlimit(daemon.pid, resource.RLIMIT_CORE, (0, 0))
    daemon.send_signal(signal.SIGABRT)
    assert daemon.wait(TIMEOUT) == -signal.SIGABRT
    assert ": adopt" in run(replay, f"{recording}.crash")


def test_abandoned_start_is_remembered_until_state_is_saved(start_kemarid):
    """With a full disk, only /run records that a start was abandoned.

    If a restart lost that, kemarid would adopt a QEMU that was declared dead.
    """
    def state_names_qemu():
        # kemarid may have moved the damaged file away.
        with contextlib.suppress(FileNotFoundError):
            return "\ninstance=" in STATE_FILE.read_text()

    STATE_FILE.write_text("damaged\n")
    write_pid_file(instance=INSTANCE, want="promoted")
    with start_kemarid():
        wait_for("the state file to name a QEMU", state_names_qemu, TIMEOUT)

    write_pid_file(by="test", want="stopped", writes=9, late0=INSTANCE)
    # The FIFO blocks the next write of the state file.
    temporary = STATE_DIRECTORY / ".vm0.state.new"
    temporary.unlink(missing_ok=True)
    os.mkfifo(temporary)
    with start_kemarid():
        wait_for("the second kemarid to write to /run",
                 lambda: "by=test" not in PID_FILE.read_text(), TIMEOUT)
        assert f"late0={INSTANCE}" in PID_FILE.read_text()

    temporary.unlink()
    with start_kemarid():
        wait_for("the third kemarid to drop the QEMU",
                 lambda: not state_names_qemu(), TIMEOUT)
        wait_for("/run to forget it", lambda: not PID_FILE.exists(), TIMEOUT)
