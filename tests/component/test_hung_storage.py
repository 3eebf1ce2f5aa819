# SPDX-License-Identifier: GPL-2.0-or-later
"""kemarictl and libvirt's hook meet storage that hangs, as served by FUSE."""

import json
import os
import signal
import threading
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.component import TIMEOUT, kemarictl, program, run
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


@pytest.fixture
def hook(empty_state):
    """Runs the hook on a node whose vm0 has FILE, and vm1 a local file."""
    cib = Path("/var/lib/pacemaker/cib/cib.xml")
    cib.parent.mkdir(parents=True)
    cib.write_text("<cib>%s</cib>" % "".join(
        f"<primitive id='{name}' provider='kemari' type='vm'>"
        f"<instance_attributes><nvpair name='config' value='{path}'/>"
        "</instance_attributes></primitive>"
        for name, path in (("vm0", FILE), ("other", "/run/vm1.xml"))))
    Path("/run/vm1.xml").write_text(domain("vm1"))
    script = (build.stage() / "etc/libvirt/hooks/qemu.d/kemari-guard"
              ).read_text().replace("/usr/bin/kemarictl",
                                    str(program("kemarictl")))
    return lambda name, operation, status, content="": run(
        "sh", "-c", script, "hook", name, operation, status=status,
        input=domain(name, content), timeout=20)


def test_hook_does_not_wait_for_a_config_file(server, hook):
    os.killpg(server.pid, signal.SIGSTOP)
    hook("plain", "prepare", 0)
    for name in "vm0", "vm1":
        assert "belongs to the VM" in hook(name, "prepare", 1)


def test_hook_lets_only_a_copy_of_the_metadata_migrate(hook):
    metadata = ('<metadata><kemari:pair xmlns:kemari="urn:k" instance="1"/>'
                '</metadata>')
    hook("plain", "migrate", 0, metadata)
    for name in "vm0", "vm1":
        assert "kemarictl handover" in hook(name, "migrate", 1, metadata)
