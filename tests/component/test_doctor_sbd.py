# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests how kemarictl judges the timeouts of watchdog fencing."""

from pathlib import Path

import pytest

from kmrtest.component import cases, kemarictl, mount_tmpfs, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

QDEVICE = {"quorum.device.model": "net"}
TUNED = QDEVICE | {"quorum.device.sync_timeout": 10000}


@pytest.fixture
def configure(empty_state, workdir, monkeypatch, fake_command):
    """Sets up one node, and returns what the doctor says."""
    def run_doctor(corosync={}, **properties):
        for name, value in properties.items():
            run("crm_attribute", "-n", name.replace("_", "-"), "-v", value)
        fake_command("corosync-cmapctl", "".join(
            f'[ $2 = {key} ] && exec echo "$2 (u32) = {value}"\n'
            for key, value in corosync.items()) + "exit 1")
        return kemarictl("doctor", "--here", status=1)

    (workdir / "cib.xml").write_text(run("cibadmin", "--empty").replace(
        "<nodes/>", "<nodes><node id='1' uname='node1'/></nodes>"))
    monkeypatch.setenv("CIB_file", str(workdir / "cib.xml"))
    mount_tmpfs("/etc/default")
    return run_doctor


@cases("corosync, sbd_s, pacemaker, text",
       manual=(TUNED, 15, "30", "fences a node in 30 s"),
       automatic=({}, 5, "-1", "fences a node in 10 s"),
       unit=(TUNED, 15, "1min", "fences a node in 60 s"),
       slow=({}, 45, "90", "fences a node in 90 s, but Pacemaker gives up"),
       defaults=(QDEVICE, 5, "10", "SBD ignores a quorum device"),
       early=(TUNED, 10, "20s", "set stonith-watchdog-timeout=25"),
       fraction=({}, 5, "500ms", "counts as fenced after 1 s"),
       two_node=({"quorum.two_node": 1}, 5, "10", "cannot choose"),
       unused=(TUNED, 15, "0", "no fence device is enabled"))
def test_timeouts(configure, corosync, sbd_s, pacemaker, text):
    Path("/etc/default/sbd").write_text(f'SBD_WATCHDOG_TIMEOUT="{sbd_s}"\n')
    report = configure(corosync, stonith_watchdog_timeout=pacemaker)
    assert text in report
    assert ("no fence device" in report) == (pacemaker == "0")

    unsafe = "fences a node" not in text and pacemaker != "0"
    boot = kemarictl("prepare-boot", "vm0", "node1", status=int(unsafe))
    assert (text in boot) == unsafe


def test_new_name_of_the_property(configure):
    Path("/etc/default/sbd").write_text("SBD_WATCHDOG_TIMEOUT=5\n")
    configure(stonith_watchdog_timeout=30, fencing_watchdog_timeout=6)
    assert "set fencing-watchdog-timeout=10" in kemarictl(
        "prepare-boot", "vm0", "node1", status=1)


def test_watchdog_without_sbd(configure):
    configure(stonith_watchdog_timeout=30)
    assert "no /etc/default/sbd" in kemarictl("prepare-boot", "vm0", "node1",
                                              status=1)
