# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests how kemarictl judges the timeouts of watchdog fencing."""

import json
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.component import cases, kemarictl, mount_tmpfs, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

QDEVICE = {"quorum.device.model": "net"}
TUNED = QDEVICE | {"quorum.device.sync_timeout": 10000}


@cases("corosync, sbd_s, pacemaker, text",
       manual=(TUNED, 15, "30", "fences a node in 30 s"),
       automatic=({}, 5, "-1", "fences a node in 10 s"),
       unit=(TUNED, 15, "1min", "fences a node in 60 s"),
       slow=({}, 45, "90", "fences a node in 90 s, but Pacemaker gives up"),
       defaults=(QDEVICE, 5, "10", "SBD ignores a quorum device"),
       early=(TUNED, 10, "20s", "set stonith-watchdog-timeout=25"),
       two_node=({"quorum.two_node": 1}, 5, "10", "cannot choose"),
       unused=(TUNED, 15, "0", "no fence device is active"))
def test_timeouts(empty_state, workdir, monkeypatch, fake_command, corosync,
                  sbd_s, pacemaker, text):
    (workdir / "cib.xml").write_text(run("cibadmin", "--empty"))
    monkeypatch.setenv("CIB_file", str(workdir / "cib.xml"))
    run("crm_attribute", "-n", "stonith-watchdog-timeout", "-v", pacemaker)
    fake_command("corosync-cmapctl", "".join(
        f'[ $2 = {key} ] && exec echo "$2 (u32) = {value}"\n'
        for key, value in corosync.items()) + "exit 1")
    mount_tmpfs("/etc/default")
    Path("/etc/default/sbd").write_text(f'SBD_WATCHDOG_TIMEOUT="{sbd_s}"\n')
    report = kemarictl("doctor", "--here", status=1)
    assert text in report
    assert ("no fence device" in report) == (pacemaker == "0")

    unsafe = "fences a node" not in text and pacemaker != "0"
    boot = kemarictl("prepare-boot", "vm0", "node1", status=int(unsafe))
    request = {"xml": (build.TOP / "cluster-configs/vm0.xml").read_text(),
               "hosts": {"node1": True}, "source": "node1", "new": True}
    adoption = kemarictl("node-task", "node1", input=json.dumps(
        {"task": "provision", "request": request}))
    assert (text in boot) == (text in adoption) == unsafe
