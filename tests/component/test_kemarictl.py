# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests how kemarictl presents fixed replies of kemarid and Pacemaker."""

import json
import re
import shlex
import signal
import time
from pathlib import Path

import pytest

from kmrtest.component import cases, kemarictl, program

pytestmark = [pytest.mark.quick, pytest.mark.parallel,
              pytest.mark.usefixtures("kemarid_stub")]

FENCE_DEVICE = ("<resource resource_agent='stonith:fence_ipmilan' "
                "active='true' failed='false'/>")
FREEZE = ("<crm_config><cluster_property_set id='a'><nvpair "
          "name='no-quorum-policy' value='freeze'/></cluster_property_set>"
          "</crm_config>")
UPGRADES = 'APT::Periodic::Unattended-Upgrade "1";\n'
BLACKLIST = 'Unattended-Upgrade::Package-Blacklist:: "corosync";\n'
REBOOT = 'Unattended-Upgrade::Automatic-Reboot "true";\n'


def primitive(name, role="Started"):
    return (f"<primitive id='{name}' provider='kemari' type='vm'>"
            f"<meta_attributes><nvpair name='target-role' value='{role}'/>"
            "</meta_attributes></primitive>")


def promotable(*names, role="Started"):
    return "".join(f"<clone id='{name}-clone'><meta_attributes>"
                   "<nvpair name='promotable' value='true'/></meta_attributes>"
                   f"{primitive(name, role)}</clone>" for name in names)


def doctor_here():
    return kemarictl("doctor", "--here", status=1)


@pytest.fixture
def set_output(fake_command):
    return lambda name, text: fake_command(name, f"echo {shlex.quote(text)}")


@pytest.fixture(autouse=True)
def pacemaker(fake_command, set_output):
    """Sets the resources and the online nodes. Until then crm_mon fails.

    Both tools print the same `resources`, and each reader skips the other's.
    """
    def configure(resources, *nodes):
        set_output("cibadmin", f"<cib have-quorum='1'><configuration>{FREEZE}"
                   f"<resources>{resources}</resources><constraints/>"
                   "</configuration></cib>")
        online = "".join(f"<node name='{node}' online='true'/>"
                         for node in nodes)
        set_output("crm_mon", f"<pacemaker-result><nodes>{online}</nodes>"
                   f"<resources>{resources}</resources></pacemaker-result>")

    fake_command("crm_mon", "exit 1")
    return configure


def test_status_table(monkeypatch):
    monkeypatch.setenv("TZ", "UTC-1")
    text = kemarictl("status", status=3)
    assert "UNKNOWN: 1 of 2 VMs protected, 1 stopped; 2 nodes, quorate" in text
    assert "vm0  syncing 40%  node1  " in text
    assert "  [standby-syncing] a <b> & c; " in text
    assert ("vm1  protected    node1    node2    3 ms  2026-02-03 15:02:11"
            in text)
    assert "old  stopped" in text


def test_status_of_one_vm():
    text = kemarictl("status", "vm0", status=1)
    assert "vm0: syncing 40% (node1): a <b> & c" in text
    assert "primary   node1" in text
    assert "p50 1  p95 2  p99 3  max 4 us" in text


def test_status_warns_of_unreadable_sectors():
    assert "worn: protected" in kemarictl("status", "worn", status=1)


def test_status_hides_vm_without_resource(pacemaker):
    pacemaker(promotable("vm0", "vm1"))
    assert "(1 without a resource not shown" in kemarictl("status", status=1)
    assert "old  stopped" in kemarictl("status", "--all", status=1)


def test_released_guest_is_shown_as_running(pacemaker):
    pacemaker("")
    Path("/run/stub-status.json").write_text(
        '{"quorate": true, "pairs": [{"name": "vm0", "state": "stopped", '
        '"unmanaged_on": "node3"}]}')
    assert "runs on node3, outside Kemari" in kemarictl("status", "--all")


def test_released_vm_is_not_shown_as_failed(pacemaker):
    pacemaker("")
    Path("/run/stub-status.json").write_text(
        '{"quorate": true, "pairs": [{"name": "vm0", "state": "failed"}]}')
    assert "failed" not in kemarictl("status")
    assert "vm0  stopped" in kemarictl("status", "--all")
    assert "vm0: stopped" in kemarictl("status", "vm0")
    assert "vm0" not in kemarictl("metrics") + kemarictl("upgrade", "--all")


def test_status_is_critical_if_enabled_vm_is_down(pacemaker):
    pacemaker(promotable("vm0", "vm1", "vm2"))
    assert ("CRITICAL: 1 of 3 VMs protected, 1 down; 2 nodes, quorate"
            in kemarictl("status", status=2))
    assert "old: stopped" in kemarictl("status", "old", status=2)


def test_status_accepts_non_promotable_and_disabled_vms(pacemaker):
    pacemaker(primitive("vm0") + promotable("vm1")
              + primitive("vm2", "Stopped"))
    assert ("OK: 1 of 1 VMs protected, 1 non-promotable; 2 nodes"
            in kemarictl("status"))
    assert "old: stopped" in kemarictl("status", "old")


def test_status_accepts_disabled_clone(pacemaker):
    pacemaker(promotable("vm0", role="Stopped"))
    assert "OK: 1 of 1 VMs protected; 2 nodes" in kemarictl("status")


def test_status_counts_resource_that_kemarid_lacks(pacemaker):
    pacemaker(primitive("vm0") + promotable("vm1", "new"))
    assert ("WARNING: 1 of 2 VMs protected, 1 not started"
            in kemarictl("status", status=1))
    assert "[guest-not-started]" in kemarictl("status", "new", status=1)


def test_overview_cannot_judge_stopped_vm_without_pacemaker():
    overview = json.loads(kemarictl("overview", "--output-as=json"))
    stopped = overview["pairs"][0]
    assert stopped["state"] == "stopped"
    assert stopped["verdict"] == overview["verdict"] == "unknown"


def test_status_as_json():
    pair = json.loads(kemarictl("--output-as=json", "status"))["pairs"][0]
    assert (pair["name"], pair["progress"]) == ("vm0", 40)


def test_status_as_xml():
    assert ("<reason>a &lt;b&gt; &amp; c</reason>"
            in kemarictl("status", "--output-as=xml"))


def test_doctor_finds_missing_daemons(pacemaker):
    pacemaker(FENCE_DEVICE, "node1", "node3")
    text = doctor_here()
    assert "ERROR    kemarid      libvirt is away" in text
    assert ("WARNING  hardware     the hardware of node1 is not monitored "
            "(no kemari-mced)" in text)
    assert "ERROR    nodes        node3 has no kemarid" in text


def test_doctor_wants_tested_fencing(pacemaker, set_output):
    pacemaker(FENCE_DEVICE, "node1", "node3")
    assert "WARNING  fencing      fencing has not been tested" in doctor_here()
    set_output("stonith_admin", "reboot of node2 successful: delegate=node1")
    assert "ok       fencing      1 device" in doctor_here()


def test_doctor_counts_nested_fence_devices(pacemaker, set_output):
    a, b = (FENCE_DEVICE.replace("/>", f" id='{name}'/>") for name in "ab")
    pacemaker(f"<clone>{a}{a}</clone><group>{b}</group>")
    set_output("stonith_admin", "reboot of node2 successful: delegate=node1")
    assert "ok       fencing      2 devices" in doctor_here()


@cases("totem, verdict, text",
       default=({"cluster_name": "a"}, "ERROR", "update crypto cipher=aes256"),
       cipher=({"crypto_cipher": "aes128"}, "ok", "aes128"),
       secauth=({"secauth": "on"}, "ok", "aes256"),
       misspelled=({"secauth": "yes"}, "ERROR", "not encrypted"),
       overruled=({"secauth": "on", "crypto_cipher": "none"}, "ERROR",
                  "not encrypted"),
       udpu=({"transport": "udpu"}, "ERROR", "transport to knet"),
       stopped=({}, "WARNING", "does not answer"))
def test_doctor_wants_encryption(set_output, totem, verdict, text):
    set_output("corosync-cmapctl", "\n".join(
        f"totem.{name} (str) = {value}" for name, value in totem.items()))
    assert re.search(f"{verdict} +encryption .*{text}", doctor_here())


def test_doctor_warns_of_unattended_upgrades(set_output):
    warning = "WARNING  updates      unattended-upgrades may"
    set_output("apt-config", UPGRADES)
    assert f"{warning} restart corosync" in doctor_here()
    set_output("apt-config", UPGRADES + BLACKLIST)
    assert "ok       updates" in doctor_here()
    set_output("apt-config", UPGRADES + BLACKLIST + REBOOT)
    assert f"{warning} reboot" in doctor_here()


def test_doctor_compares_all_nodes():
    text = kemarictl("doctor", status=1)
    assert "ERROR    nodes        node3 did not answer" in text
    assert ("ok       clock        node1: synchronized\n"
            "ERROR    clock        node2: stands\n"
            "WARNING  clock        the clock of node2 is 60 s behind") in text
    assert "ok       updates      node1, node2: restart nothing" in text
    assert ("QEMU versions differ (node1: QEMU 10.0.7, node2: QEMU 10.0.8)"
            in text)
    assert "WARNING  processors   the CPUs differ" in text
    assert ("WARNING  memory       10.0 GiB are in use; without node1 the "
            "cluster has 4.0") in text
    # Release 0.3 quotes the line.
    assert "kemari.conf  node2: the file has an error" in text
    assert "3 errors, 4 warnings" in text and "s3cret" not in text
    assert '"severity": "error"' in kemarictl("doctor", "--output-as=json",
                                              status=1)


def test_protect_reports_protected_vm(pacemaker):
    pacemaker(promotable("vm1"))
    assert ("vm1 is protected: it runs on node1, its standby is on node2"
            in kemarictl("protect", "vm1"))


@cases("name, advice",
       known_vm=("vm0", "vm0 has no resource; run: pcs resource create vm0 "),
       unknown_vm=("new", "no such VM: new; see: kemarictl status"))
def test_protect_needs_resource(pacemaker, name, advice):
    pacemaker(promotable("vm1"))
    assert advice in kemarictl("protect", name, status=1)


def test_dry_run_of_reset_has_a_plan():
    assert "vm1 is reset on node1" in kemarictl("reset", "vm1", "--dry-run")


def test_protect_waits_for_new_resource(pacemaker, spawn):
    pacemaker(promotable("new"))
    protect = spawn(program("kemarictl"), "protect", "new")
    protect.wait_output("Pacemaker has not started it yet")


def test_metric_values():
    text = kemarictl("metrics")
    assert 'kemari_vm_state{vm="vm0",state="syncing"} 1' in text
    assert 'kemari_vm_freeze_seconds{vm="vm0",quantile="0.95"} 2e-06' in text
    assert 'kemari_vm_unreadable_bytes{vm="vm1"} 0' in text
    assert 'kemari_node_health{node="node1",color="green"} 1' in text


def test_event_list():
    assert ("node1 vm0: DEGRADED -> SYNCING (x)"
            in kemarictl("events", "--verbose"))
    assert "No events yet" in kemarictl("events", "vm0")
    assert '"to": "SYNCING"' in kemarictl("events", "--output-as=json")


@cases("command, status, received",
       resource=("resource monitor vm0 --config=/x --timeout-ms=50 'a=b c'", 8,
                 "[resource][monitor][vm0][config=/x][timeout-ms=50][a=b c]"),
       fence=("fence node2 --action=off --confirm-ms=7", 1,
              "[fence][node2][action=off][confirm-ms=7]"),
       fence_status=("fence --status node2", 1, "[fence][--status][node2]"),
       option_first=("resource --config /x stop vm0", 8,
                     "[resource][stop][vm0][config=/x]"),
       handover=("handover vm1", 1, "[handover][vm1]"),
       alias=("failover vm0", 1, "[takeover][vm0]"))
def test_arguments_reach_kemarid(command, status, received):
    assert received in kemarictl(*shlex.split(command), status=status)


@pytest.mark.parametrize("command", ["handover", "drill"])
def test_error_of_kemarid_is_shown(command):
    assert "it failed" in kemarictl(command, "vm1", status=1)


def test_drill_fails_if_handover_fails_silently():
    Path("/run/stub-status.json").write_text(json.dumps({
        "quorate": True, "pairs": [{"name": "mute", "state": "protected"}]}))
    assert "handover of mute failed" in kemarictl("drill", "mute", status=1)


def test_frozen_kemarid_times_out(kemarid_stub):
    """The kernel still accepts the connection."""
    kemarid_stub.send_signal(signal.SIGSTOP)
    began = time.monotonic()
    assert "did not answer" in kemarictl("resource", "monitor", "vm0",
                                         "--timeout-ms=300", status=1)
    assert time.monotonic() - began < 10, "the default timeout was used"


def test_death_of_kemarid_is_noticed_before_timeout(kemarid_stub, spawn):
    fence = spawn(program("kemarictl"), "fence", "never")
    kemarid_stub.wait_output("not answering")
    kemarid_stub.kill()
    assert fence.wait(10) == 3
    assert "no kemarid" in fence.output()
