# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests kemari-mced on real links, real tracepoints and a disk that fails."""

import os
import re
import signal
import socket
import uuid
from pathlib import Path

import pytest

from kmrtest.component import program, run

# This file is not parallel: tracepoints show the disk errors of all tests.
pytestmark = pytest.mark.quick

TRACEFS = Path("/sys/kernel/tracing")


def ip(*commands):
    for command in commands:
        run("ip", *command.split())


def add_nic(name):
    """Adds a NIC that has a carrier while the link NAME-cable is up."""
    ip(f"link add {name} type veth peer name {name}-cable",
       f"link set {name}-cable up", f"link set {name} up")


class Mced:
    """A kemari-mced. It logs at most ten records in a second."""

    def __init__(self, spawn, config):
        self.spawn = spawn
        self.config = config
        # Namespaces do not separate tracefs instances.
        self.instance = TRACEFS / f"instances/test-{uuid.uuid4().hex[:8]}"
        self.command = [program("kemari-mced"), "-c", config,
                        "-i", self.instance.name]
        self.process = None

    def configure(self, setting):
        """Writes a setting of [health], and reloads a running daemon."""
        self.config.write_text("[node]\n"
                               "replication_address = 10.9.8.8 10.9.9.9\n"
                               f"[health]\nlink_down_ms = 50\n{setting}\n")
        if self.process:
            self.process.send_signal(signal.SIGHUP)

    def start(self, setting="", options=()):
        self.configure(setting)
        self.process = self.spawn(*self.command, "-f", *options)
        self.wait_log("ready")

    def wait_log(self, pattern, count=1):
        __tracebackhide__ = True
        self.process.wait_output(pattern, count)

    def stop(self):
        self.process.send_signal(signal.SIGCONT)
        assert self.process.stop() == 0


@pytest.fixture
def mced(isolated, spawn, workdir):
    """A daemon on a node with a bridge, a replication NIC and an unused NIC."""
    run("mount", "-t", "sysfs", "sysfs", "/sys")
    for name in "port0", "repl0", "other0":
        add_nic(name)
    ip("link add br0 up type bridge", "tuntap add tap0 mode tap",
       "link set port0 master br0", "link set tap0 master br0 up",
       "address add 10.9.9.9/24 dev repl0")
    daemon = Mced(spawn, workdir / "mced.conf")
    yield daemon
    if daemon.process:
        daemon.stop()


@pytest.fixture
def tracing(mced):
    run("mount", "-t", "tracefs", "tracefs", TRACEFS)
    mced.start("ring_buffer_kib = 64")


@pytest.fixture
def failing_disk(tracing):
    """A loop device that was readable until its file was truncated."""
    run("truncate", "--size=4M", "/run/disk")
    device = Path(run("losetup", "--find", "--show", "/run/disk").strip())
    with open(device):
        # The kernel detaches an open device at its last close.
        run("losetup", "--detach", device)
        read(device, "bs=4k", "count=16")
        os.truncate("/run/disk", 0)
        yield device


def read(device, *options, status=0):
    run("dd", f"if={device}", "of=/dev/null", "iflag=direct", "status=none",
        *options, status=status)


def test_missing_tracefs_is_reported(mced):
    mced.start()
    sources = run(*mced.command, "--sources", status=None)
    assert '"mce:mce_record": "no tracefs"' in sources
    assert '"link": "ok"' in sources
    mced.wait_log("no sources of hardware error reports")


def test_second_daemon_is_refused(mced, spawn):
    mced.start()
    spawn(*mced.command, "-f").wait_output(
        "another kemari-mced is using this tracefs instance")


def test_bridge_port_loses_carrier(mced):
    mced.start()
    ip("link set port0-cable down")
    mced.wait_log("move-pair link:port0, yellow: interface port0: is down")
    ip("link set port0-cable up")
    mced.wait_log("interface port0: has its carrier again")
    ip("link set port0-cable down")
    mced.wait_log("up=0x0 name=port0", 2)


def test_replication_nic_loses_carrier(mced):
    mced.start()
    ip("link set repl0-cable down")
    mced.wait_log("move-pair link:repl0, yellow")


def test_limit_of_moves_outlasts_a_restart(mced):
    ip("link set port0-cable down")
    for verdict in "move-pair link:port0", "too many moves":
        mced.start("node_moves = 1 / 1h\ninterfaces = port0")
        mced.wait_log(verdict)
        mced.stop()


def test_unused_links_are_ignored(mced):
    mced.start()
    ip("link set other0-cable down", "link del tap0", "link set repl0 down",
       "link set port0-cable down")
    # The events arrive in order, and this is the last one.
    mced.wait_log("interface port0: is down")
    assert not re.findall("interface (other0|port0-cable|tap0|br0|lo):",
                          mced.process.output())


def test_reload_refuses_bad_value(mced):
    mced.start()
    mced.configure("dimm_errors = 0 / 24h")
    mced.wait_log(r"mced.conf:5: bad value for 'dimm_errors' in \[health\]: "
                  "expected 1 to 1000000 / 1s")
    mced.wait_log("keeping the previous configuration")


def test_reload_adds_nic_without_carrier(mced):
    mced.start()
    ip("link set other0-cable down")
    mced.configure("interfaces = other0")
    mced.wait_log("configuration reloaded")
    mced.wait_log("link:other0")
    ip("link set other0-cable up")
    mced.wait_log("interface other0: has its carrier again")
    ip("link del other0")
    mced.wait_log("up=0x0 name=other0", 2)


def test_nic_that_returns_is_healthy(mced):
    mced.start("interfaces = other0")
    ip("link del other0")
    mced.wait_log("up=0x0 name=other0")
    add_nic("other0")
    mced.wait_log("up=0x1 name=other0")
    ip("link del other0")
    mced.wait_log("up=0x0 name=other0", 2)
    # udev renames a new NIC like this.
    ip("link add eth7 type veth peer name cable", "link set eth7 name other0",
       "link set cable up", "link set other0 up")
    mced.wait_log("up=0x1 name=other0", 2)


def test_changes_during_netlink_overflow_are_found(mced):
    mced.start("interfaces = other0 port0")
    ip("link set port0-cable down")
    mced.wait_log("up=0x0 name=port0")
    mced.process.send_signal(signal.SIGSTOP)
    # Each change takes more than 1 KiB of the socket's buffer.
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW) as probe:
        changes = probe.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) // 1024
    run("ip", "-batch", "-", input="".join(
        f"link set repl0 mtu {1400 + i % 2}\n" for i in range(changes)))
    ip("link del other0", "link set port0-cable up")
    mced.process.send_signal(signal.SIGCONT)
    mced.wait_log("up=0x0 name=other0")
    mced.wait_log("up=0x1 name=port0")


def test_reload_clears_fault_of_unwatched_nic(mced):
    ip("link set port0-cable down", "link del other0")
    mced.start("interfaces = port0")
    mced.wait_log("up=0x0 name=port0")
    mced.configure("interfaces = other0")
    mced.wait_log("up=0x1 name=port0")
    add_nic("other0")
    ip("link del other0")
    mced.wait_log("up=0x0 name=other0")
    mced.configure("interfaces = port0")
    mced.wait_log("up=0x1 name=other0")
    mced.wait_log("up=0x0 name=port0", 2)


def test_reload_does_not_repeat_fault_of_watched_nic(mced):
    ip("link set port0-cable down")
    mced.start("interfaces = port0")
    mced.wait_log("up=0x0 name=port0")
    mced.configure("interfaces = port0 repl0")
    mced.wait_log("configuration reloaded")
    ip("link set port0-cable up")
    mced.wait_log("up=0x1 name=port0")
    assert mced.process.output().count("up=0x0 name=port0") == 1


def test_recording_as_source(mced, workdir):
    day = workdir / "recorded.day"
    day.write_text("1 x10/1 ras:mc_event error_type=0 error_count=1 "
                   "label=DIMM_A1\n")
    mced.start(options=["--source", day])
    mced.wait_log("move-node node, red: DIMM DIMM_A1")
    mced.process.send_signal(signal.SIGUSR1)
    mced.wait_log("recorded.day: 10 records")


def test_tracefs_instance_is_set_up_and_removed(mced, tracing):
    assert int((mced.instance / "buffer_percent").read_text()) == 0
    assert int((mced.instance / "tracing_on").read_text()) == 1
    assert int((mced.instance / "buffer_size_kb").read_text()) >= 64
    assert "[mono]" in (mced.instance / "trace_clock").read_text()
    mced.stop()
    assert not mced.instance.exists()


def test_failing_disk_moves_pair(mced, failing_disk):
    for block in 1, 2, 3:
        read(failing_disk, "bs=4k", "count=1", f"skip={block}", status=1)
    device = failing_disk.stat().st_rdev
    number = f"{os.major(device)}:{os.minor(device)}"
    mced.wait_log(f"move-pair block:{number}, yellow: disk {number}: "
                  r"3\.0 failed requests, threshold 3")
    assert mced.process.output().count("block:block_rq_error") == 3


def test_ring_buffer_overflow_is_reported(mced, failing_disk):
    mced.process.send_signal(signal.SIGSTOP)
    read(failing_disk, "bs=512", "count=8000", "conv=noerror", status=None)
    mced.process.send_signal(signal.SIGCONT)
    mced.wait_log(r"degrade node, yellow: ring buffer: \d+ records lost")
    mced.stop()
    mced.wait_log(r"exiting on signal 15; \d+ records, [1-9]\d* lost")
