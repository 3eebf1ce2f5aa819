# SPDX-License-Identifier: GPL-2.0-or-later
"""The tools that open images have no privileges, and reach nothing else."""

import ctypes
import errno
import json
import os
import re
import select
import subprocess
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.component import kemarictl, program, run
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.quick,
              pytest.mark.usefixtures("isolated")]

IMAGE = Path("/run/image")
CREATE = json.dumps({"task": "provision", "request": {
    "xml": "<domain type='kvm'><name>vm</name><memory>65536</memory>"
           "<os><type>hvm</type></os><devices><disk type='file'>"
           f"<driver type='qcow2'/><source file='{IMAGE}'/><target dev='vda'/>"
           "</disk></devices></domain>",
    "source": "node1", "hosts": {"node2": True}, "apply": True,
    "replicated": True, "sizes": {"vda": {"bytes": 1 << 20}}}})


def create():
    assert not json.loads(
        kemarictl("node-task", "node2", input=CREATE))["errors"]


@pytest.fixture
def hostile_tool(isolated, monkeypatch):
    """Replaces qemu-img with Python code, which has the open `image`."""
    def install(code):
        tool = Path("/run/qemu-img")
        tool.write_text("#!/usr/bin/python3\n"
                        "import json, os, signal, socket, sys\n"
                        f"image = open(sys.argv[-2], 'w')\n{code}")
        tool.chmod(0o755)
        monkeypatch.setenv("PATH", "/run", prepend=os.pathsep)

    return install


def test_tool_writes_an_image_that_only_root_can_open():
    create()
    assert (IMAGE.stat().st_uid, IMAGE.stat().st_mode & 0o777) == (0, 0o600)
    assert "1048576 bytes" in run("qemu-img", "info", "-f", "qcow2", IMAGE)


def service_setting(name):
    unit = (build.TOP / "cluster-configs/kemarid.service.in").read_text()
    return " ".join(re.findall(f"(?m)^{name}=(.*)", unit)).split()


def system_calls(names):
    """Expands systemd's groups, such as @default."""
    groups = [name for name in names if name.startswith("@")]
    if not groups:
        return set(names)
    listing = run("systemd-analyze", "syscall-filter", *groups)
    return (set(names) - set(groups)
            | system_calls(re.findall(r"(?m)^ +([@\w-]+)$", listing)))


def allow_only(calls):
    act_errno, act_allow = 0x50000, 0x7fff0000  # from <seccomp.h>
    seccomp = ctypes.CDLL("libseccomp.so.2")
    seccomp.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(seccomp.seccomp_init(act_errno | errno.EPERM))
    for call in calls:
        number = seccomp.seccomp_syscall_resolve_name(call.encode())
        seccomp.seccomp_rule_add(rules, act_allow, number, 0)
    assert seccomp.seccomp_load(rules) == 0


@pytest.mark.parametrize("denied", ["nothing", "seccomp"])
def test_tool_runs_within_the_limits_of_kemarid_service(denied):
    """A node task inherits these limits, but the lab has no systemd."""
    calls = system_calls(service_setting("SystemCallFilter")) - {denied}
    capabilities = "".join(service_setting("CapabilityBoundingSet")).lower()
    reply = run("setpriv",
                "--bounding-set=-all" + capabilities.replace("cap_", ",+"),
                program("kemarictl"), "node-task", "node2", input=CREATE,
                preexec_fn=lambda: allow_only(calls))
    assert IMAGE.exists() == (denied == "nothing"), reply


@pytest.mark.parametrize("attack", [
    "open('/etc/passwd')", "socket.socket()", "os.setuid(0)",
    "os.fchmod(image.fileno(), 0o666)", "os.kill(os.getppid(), 0)",
    "os.environ['PATH']"])
def test_tool_is_confined(hostile_tool, attack):
    hostile_tool(f"try: {attack}\n"
                 "except (PermissionError, KeyError): image.write('denied')")
    create()
    assert IMAGE.read_text() == "denied"


def test_tool_has_its_own_user_and_dies_with_kemarictl(hostile_tool):
    hostile_tool("print(os.getpid(), file=image, flush=True); signal.pause()")
    draft = IMAGE.with_name(".image.kemari-new")
    with subprocess.Popen([program("kemarictl"), "node-task", "node2"],
                          stdin=subprocess.PIPE, text=True) as parent:
        try:
            parent.stdin.write(CREATE)
            parent.stdin.close()
            pid = int(wait_for("the tool to start", lambda: draft.exists()
                               and draft.read_text(), 30))
            user, end = os.stat(f"/proc/{pid}").st_uid, os.pidfd_open(pid)
        finally:
            parent.kill()
    assert select.select([end], [], [], 30)[0]
    os.close(end)

    hostile_tool("print(os.getuid(), file=image)")
    create()
    assert len({0, 65534, user, int(IMAGE.read_text())}) == 4
