# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests that the doctor notices a disabled hook and an outdated emulator."""

import json
from pathlib import Path

import pytest

from kmrtest.component import cases, kemarictl, mount_tmpfs

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

HOOK = Path("/etc/libvirt/hooks/qemu.d/kemari-guard")
EMULATOR = Path("/usr/libexec/kemari/qemu-system-x86_64-10.0")
BUILT_FROM = "10.0.13+ds-0+deb13u1"


def warnings(topic):
    report = json.loads(kemarictl("doctor", "--here", "--output-as=json"))
    return [finding["text"] for finding in report["findings"]
            if (finding["what"], finding["severity"]) == (topic, "warning")]


def test_hook(empty_state):
    mount_tmpfs("/etc/libvirt")
    assert "is missing" in warnings("guard")[0]
    HOOK.parent.mkdir(parents=True)
    HOOK.touch(0o644)
    assert f"chmod +x {HOOK}" in warnings("guard")[0]
    HOOK.chmod(0o755)
    assert not warnings("guard")


@cases("version, outdated",
       same=(BUILT_FROM, False),
       rebuilt=(BUILT_FROM + "+b1", False),
       other_release=("10.2.1+ds-1", False),
       advisory=("10.0.13+ds-0+deb13u2", True),
       point_release=("10.0.14+ds-0+deb13u1", True))
def test_emulator(empty_state, fake_command, version, outdated):
    mount_tmpfs(EMULATOR.parent.parent)
    EMULATOR.parent.mkdir()
    EMULATOR.symlink_to("/bin/true")
    fake_command("dpkg-query", f"printf {BUILT_FROM}kemari0.4.0~trixie")
    fake_command("apt-cache", "\n".join(
        f"echo 'qemu-utils | 1:{each} | file:/debian trixie/main Packages'"
        for each in ("10.0.2+ds-2", version)))
    found = warnings("emulator")
    assert [version in text for text in found] == [True] * outdated
