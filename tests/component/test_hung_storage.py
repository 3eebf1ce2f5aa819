# SPDX-License-Identifier: GPL-2.0-or-later
"""kemarictl and libvirt's hook meet storage that hangs, as served by FUSE."""

import json
import os
import signal
import threading
from pathlib import Path

import pytest

from kmrtest.component import TIMEOUT, kemarictl, run
from kmrtest.wait import wait_for

pytestmark = pytest.mark.parallel

FILE = Path("/run/served/data")
SCANNED_SECTORS = 16384  # The stamp of a device reads less.


def domain(name, content=""):
    return (f"<domain type='kvm'><name>{name}</name><memory>65536</memory>"
            f"<os><type>hvm</type></os>{content}</domain>")


@pytest.fixture
def server(empty_state, spawn):
    FILE.parent.mkdir()
    server = spawn("nbdfuse", "-r", FILE, "--command", "nbdkit", "-s", "null",
                   "1T")
    wait_for("the mount", FILE.exists, TIMEOUT)
    return server


def test_device_fails_during_a_scan(server):
    def hang_soon(name):
        stat = Path("/sys/class/block", name, "stat")
        wanted = int(stat.read_text().split()[2]) + SCANNED_SECTORS
        wait_for("the scan", lambda: int(stat.read_text().split()[2]) > wanted,
                 TIMEOUT, 0.01)
        os.killpg(server.pid, signal.SIGSTOP)
        # A kemarictl that hangs cannot be killed before this.
        ended.wait(TIMEOUT)
        os.killpg(server.pid, signal.SIGCONT)

    config, ended = Path("/run/vm.xml"), threading.Event()
    device = run("losetup", "--find", "--show", "--read-only", FILE).strip()
    fault = threading.Thread(target=hang_soon, args=[Path(device).name])
    fault.start()
    try:
        config.write_text(domain(
            "vm", f"<devices><disk type='block'><source dev='{device}'/>"
            "<target dev='vda'/></disk></devices>"))
        reply = kemarictl("replica", "vm", input=json.dumps(
            {"op": "inspect", "config": str(config)}))
    finally:
        ended.set()
        fault.join()
        run("losetup", "--detach", device)
    assert "the storage does not respond" in reply
