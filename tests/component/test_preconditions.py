# SPDX-License-Identifier: GPL-2.0-or-later
"""Tries the preconditions on Pacemaker's real tools, with a file as the CIB."""

import json
import re
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.component import cases, kemarictl, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel,
              pytest.mark.usefixtures("kemarid_stub")]

NODES = ["node1", "node2", "node3"]
CIB = """<cib validate-with="pacemaker-3.7" epoch="1" num_updates="0"
admin_epoch="0" have-quorum="1"><configuration><crm_config>
<cluster_property_set id="cib-bootstrap-options">{properties}
</cluster_property_set>{sets}</crm_config><nodes>
<node id="1" uname="node1"/><node id="2" uname="node2"/>
<node id="3" uname="node3">{node3}</node></nodes><resources>{devices}
<clone id="vm0-clone"><primitive id="vm0" class="ocf" provider="kemari"
type="vm"/></clone></resources><constraints>{constraints}</constraints>
{topology}</configuration><status/></cib>"""
BAN = "<rsc_location id='ban' rsc='vm0-clone' node='node3' score='-INFINITY' "
WEEKEND = """<cluster_property_set id="weekend" score="1">
<rule id="r" score="0"><date_expression id="d" operation="date_spec">
<date_spec id="s" years="1999"/></date_expression></rule>{}
</cluster_property_set>"""
CYCLE = {"method": "cycle"}
REPLICATED = {"replicated_disks": {"current": NODES[:2], "replicas": []}}


def nvpairs(owner, **values):
    return "".join(
        f"<nvpair id='{owner}-{name}' name='{name}' value='{value}'/>"
        for key, value in values.items()
        for name in [key if "pcmk" in key else key.replace("_", "-")])


def device(name, agent="fence_ipmilan", hosts="node1 node2 node3", options={},
           **meta):
    return (f"<primitive id='{name}' class='stonith' type='{agent}'>"
            f"<instance_attributes id='{name}-i'>"
            f"{nvpairs(name, pcmk_host_list=hosts, **options)}"
            "</instance_attributes>"
            f"<meta_attributes id='{name}-m'>{nvpairs(name, **meta)}"
            "</meta_attributes></primitive>")


def levels(*devices):
    return "<fencing-topology>" + "".join(
        f"<fencing-level id='l{index}' index='{index}' target-pattern='node.*' "
        f"devices='{each}'/>" for index, each in enumerate(devices, 1)
    ) + "</fencing-topology>"


def set_status(surveys={}, **changes):
    """vm0 has shared disks, and is protected on node1 and node2."""
    healthy = {"tls": "auto", "libvirt": True, "free_mib": 4096,
               "demands": [{"vm": "vm0", "mib": 1024}]}
    Path("/run/stub-status.json").write_text(json.dumps({
        "node": "node1", "quorate": True, "nodes": NODES,
        "members": [{"name": name, "id": number, "corosync": True,
                     "responsive": True,
                     "survey": healthy | surveys.get(name, {})}
                    for number, name in enumerate(NODES, 1)],
        "pairs": [{"name": "vm0", "resource": "vm0", "state": "protected",
                   "voters": NODES, "primary": {"node": "node1"},
                   "standby": {"node": "node2"}, **changes}]}))


@pytest.fixture
def cluster(workdir, monkeypatch):
    """Writes a CIB, in which the scheduler has started what it can."""
    def create(devices=device("ipmi"), simulate=(), sets="", node3="",
               constraints="", topology="", **properties):
        properties = {"no_quorum_policy": "freeze", **properties}
        path.write_text(CIB.format(
            devices=devices, sets=sets, node3=node3, constraints=constraints,
            topology=topology, properties=nvpairs("p", **{
                name: value for name, value in properties.items() if value})))
        run("crm_simulate", "--xml-file", path, "--simulate", "--quorum=true",
            "--save-output", path, *simulate,
            *(f"--node-up={node}" for node in NODES))

    path = workdir / "cib.xml"
    monkeypatch.setenv("CIB_file", str(path))
    monkeypatch.setenv("CIB_shadow_dir", str(workdir))
    set_status()
    return create


def unmet():
    """Also asserts that the verdict and the text agree."""
    status = json.loads(kemarictl("status", "--full", "--output-as=json"))
    rows = status["pairs"][0]["unmet"]
    text = kemarictl("status", "vm0", status=int(bool(rows)))
    assert all(row["text"] in text for row in rows)
    return {row["id"]: row["text"] for row in rows}


def first_condition():
    status = json.loads(kemarictl("status", "--full", "--output-as=json"))
    return status["pairs"][0]["diagnosis"][0]


@cases("exceeded, limit, cause, action",
       pool=(True, "link", "its 512 MiB of shadows hold", "replication link"),
       disk=(False, "disk", "faster than it can be replicated", "faster disk"),
       cpu=(True, "memory", "whole pages are sent", "more CPU time"))
def test_throttling_is_explained(cluster, exceeded, limit, cause, action):
    cluster()
    set_status(throttle=40, shadows_mib=512, shadows_exceeded=exceeded,
               bottleneck={"cause": limit, "percent": 90, "text": f"a {limit}"})
    row = first_condition()
    assert row["id"] == "guest-throttled" and action in row["action"]
    assert re.search(f"40 %.*{cause}.*the limit is a {limit}", row["cause"])


def test_other_users_of_memory_are_named(cluster):
    cluster()
    run("crm_resource", "--resource=vm0-clone", "--meta",
        "--set-parameter=promotable", "--parameter-value=true")

    def diagnose(others_mib):
        set_status({"node1": {"others_mib": 500},
                    "node2": {"others_mib": 500, "free_mib": 0},
                    "node3": {"others_mib": others_mib, "free_mib": 0}},
                   state="unprotected", standby=None, reason_code="no-memory",
                   reason="no node for a standby: node2 lacks 1024 MiB")
        return first_condition()

    row = diagnose(9000)
    assert (row["id"], row["verdict"]) == ("standby-memory-taken", "warning")
    assert "9000 MiB on node3" in row["cause"]
    # It would not help to stop them all.
    assert diagnose(1000)["id"] != "standby-memory-taken"


def define(workdir):
    xml = workdir / "new.xml"
    xml.write_text("<domain type='qemu'><name>new</name><memory>16384</memory>"
                   "<os><type>hvm</type></os><devices/></domain>")
    return kemarictl("define", xml, "--disks=shared", "--dry-run", status=1)


@cases("settings, row, text",
       ignore=(dict(no_quorum_policy="ignore"), "quorum-policy",
               "pcs property set no-quorum-policy=freeze"),
       suicide=(dict(no_quorum_policy="suicide"), "quorum-policy", "=suicide"),
       fence=(dict(no_quorum_policy="fence"), "quorum-policy", "=fence"),
       rule=(dict(sets=WEEKEND.format(nvpairs("w", no_quorum_policy="stop"))),
             "quorum-policy", "--id w-no-quorum-policy --update freeze"),
       no_fencing=(dict(stonith_enabled="off"), "fencing-disabled",
                   "stonith-enabled=true"),
       forgotten_node=(dict(devices=device("ipmi", hosts="node1,node2")),
                       "fence-device-missing", "for node3"),
       disabled=(dict(devices=device("ipmi", target_role="Stopped")),
                 "fence-device-missing", "for node"),
       only_kdump=(dict(devices=device("kdump", "fence_kdump")),
                   "fence-device-missing", "for node"),
       scsi=(dict(devices=device("scsi", "fence_scsi")), "fabric-fencing",
             "device scsi"),
       unfencing=(dict(devices=device("ipmi") + device(
           "san", "fence_own", provides="unfencing")), "fabric-fencing", "san"),
       cycle=(dict(devices=device("ipmi", options=CYCLE)), "fabric-fencing",
              "pcs stonith update ipmi method=onoff"),
       fallback=(dict(devices=device("ipmi") + device("scsi", "fence_mpath"),
                      topology=levels("ipmi", "scsi")), "fabric-fencing",
                 "device scsi"))
def test_cluster_is_refused(cluster, workdir, settings, row, text):
    cluster(**settings)
    assert text in unmet()[row]
    assert f"[{row}]" in define(workdir)
    findings = json.loads(kemarictl("doctor", "--here", "--output-as=json"))
    assert {"error"} == {finding["severity"] for finding in findings["findings"]
                         if finding.get("id") == row}
    # Only a risk to the disks keeps a guest from booting after a failure.
    kemarictl("prepare-boot", "vm0", "node1")


def test_fabric_device_can_be_harmless(cluster):
    scsi = device("scsi", "fence_scsi")
    cluster(devices=device("ipmi") + scsi, topology=levels("scsi,ipmi"))
    assert not unmet()
    cluster(devices=scsi)
    set_status(**REPLICATED)
    assert not unmet()
    set_status(**REPLICATED, voters=NODES[:2])
    assert "fabric-fencing" in unmet()


@cases("agent, options, is_proof",
       capitals=("fence_ilo4", {"method": "Cycle"}, False),
       by_default=("fence_rcd_serial", {}, False),
       default_replaced=("fence_gce", {"method": "onoff"}, True),
       sbd=("fence_sbd", CYCLE, True),
       only_off=("fence_idrac", CYCLE | {"pcmk_reboot_action": "off"}, True),
       nmi=("fence_ipmilan", {"pcmk_reboot_action": "diag"}, False))
def test_device_must_see_the_power_go(cluster, agent, options, is_proof):
    cluster(devices=device("bmc", agent, options=options))
    assert list(unmet()) == ([] if is_proof else ["fabric-fencing"])


@cases("options, is_proof", switched_off=(CYCLE, True),
       rebooted=(CYCLE | {"pcmk_off_action": "reboot"}, False))
def test_level_of_two_devices_is_not_cycled(cluster, options, is_proof):
    cluster(devices=device("ipmi", options=options)
            + device("scsi", "fence_scsi"), topology=levels("ipmi,scsi"))
    assert list(unmet()) == ([] if is_proof else ["fabric-fencing"])


def test_installed_agents_that_cycle_are_known(cluster):
    cycling = [agent.name for agent in Path("/usr/sbin").glob("fence_*")
               if re.search(rb'"method"]\["default"] *= *"cycle"',
                            agent.read_bytes())]
    assert "fence_sbd" in cycling
    for agent in set(cycling) - {"fence_sbd"}:
        cluster(devices=device("bmc", agent))
        assert "fabric-fencing" in unmet(), agent


def test_fence_device_can_have_a_template(cluster):
    cluster(devices="<template id='t' class='stonith' type='fence_scsi'/>"
            "<group id='g'><primitive id='scsi' template='t'/></group>")
    assert list(unmet()) == ["fabric-fencing"]


def test_fence_device_must_have_started(cluster):
    cluster(symmetric_cluster="false", constraints="".join(
        f"<rsc_location id='{node}' rsc='vm0-clone' node='{node}' score='0'/>"
        for node in NODES))
    assert list(unmet()) == ["fence-device-stopped"]
    cluster(simulate=[f"--op-fail=ipmi_start_0@{node}=1" for node in NODES])
    name, text = next(iter(unmet().items()))
    assert name == "fence-device-failed" and "check its power" in text


def test_host_whose_kemarid_answers_is_not_offline(cluster):
    cluster()
    run("cibadmin", "--modify", "--xml-text",
        "<node_state id='3' join='pending'/>")
    text = unmet()["no-next-standby"]
    assert "has not joined" in text and "offline" not in text


@cases("sets", plain="",
       rule=WEEKEND.format(nvpairs("w", no_quorum_policy="freeze")))
def test_boot_sets_the_quorum_policy(cluster, sets):
    cluster(no_quorum_policy=None, sets=sets)
    assert list(unmet()) == ["quorum-policy-unset"]
    assert "no-quorum-policy=freeze" in kemarictl("prepare-boot", "vm0", "n")
    assert not unmet()
    assert 'no-quorum-policy="freeze"' in run("crm_mon", "--output-as=xml")
    assert not kemarictl("prepare-boot", "vm0", "node1")


@cases("survey, row",
       no_key=({"lacks_key": True}, "key-missing"),
       other_key=({"awaits_key": True}, "key-differs"),
       clear_text=({"tls": "no"}, "tls-differs"),
       full=({"state_full": True}, "state-directory-full"),
       uefi=({"uncopied_nvram": ["vm0"]}, "uefi-not-copied"),
       name=({"names": [{"name": "nas", "resolves": False}]},
             "name-unresolved"),
       multipath=({"lacks": [{"resource": "vm0", "kind": "multipath",
                              "name": "/dev/mapper/lun"}]}, "multipath-key"))
def test_status_knows_the_other_nodes(cluster, survey, row):
    cluster()
    assert not unmet()
    set_status({"node3": survey})
    assert list(unmet()) == [row]
    assert "1 with an unmet precondition" in kemarictl("status", status=1)
    assert 'unmet_preconditions{vm="vm0"} 1' in kemarictl("metrics")


@cases("settings, survey, text",
       reinstalled=({}, {"lacks": [{"resource": "vm0", "kind": "image",
                                    "name": "/{vm}.img"}]},
                    "without /{vm}.img; run: kemarictl provision vm0"),
       small=({}, {"free_mib": 1000}, "lacks 24 MiB"),
       no_libvirt=({}, {"libvirt": False}, "restart libvirtd"),
       standby=(dict(node3="<instance_attributes id='a'>" + nvpairs(
           "a", standby="on") + "</instance_attributes>"), {},
           "kemarictl drain node3 --cancel"),
       banned=(dict(constraints=BAN + "/>"), {}, "does not run vm0"))
def test_a_new_standby_must_be_possible(cluster, settings, survey, text):
    cluster(**settings)
    set_status({"node3": survey})
    assert text in unmet()["no-next-standby"]
    # This says that the VM is meant to have only two hosts.
    cluster(**settings | dict(constraints=BAN + "resource-discovery='never'/>"))
    assert not unmet()


@cases("node, simulate, warns", there=("node1", [], False),
       elsewhere=("node2", [], True),
       given_up=("node2", [f"--op-fail=vm1_start_0@{each}=1"
                           for each in NODES], True))
def test_pacemaker_must_know_where_a_primitive_runs(cluster, node, simulate,
                                                    warns):
    cluster(devices=device("ipmi") + "<primitive id='vm1' class='ocf' "
            "provider='kemari' type='vm'/>", simulate=simulate,
            constraints=f"<rsc_location id='l' rsc='vm1' node='{node}' "
            "score='100'/>")
    set_status(resource="vm1", state="unprotected", standby=None)
    assert list(unmet()) == ["guest-unmonitored"] * warns


def test_vm_that_is_down_waits_for_a_fencing(cluster, workdir):
    def rows():
        doctor = kemarictl("doctor", "--here", "--output-as=json")
        return json.dumps([finding for finding in json.loads(doctor)["findings"]
                           if finding.get("id") == "node-not-fenced"])

    cluster()
    run("crm_simulate", "--xml-file", workdir / "cib.xml", "--node-fail=node3",
        "--save-output", workdir / "cib.xml")
    assert rows() == "[]"
    set_status(state="stopped", primary=None, standby=None)
    assert rows() == "[]", "node3 is still a member of Corosync"
    path = Path("/run/stub-status.json")
    status = json.loads(path.read_text())
    status["members"][2].update(corosync=False, responsive=False)
    path.write_text(json.dumps(status))
    assert "pcs stonith confirm node3" in rows()
    assert "pcs stonith confirm node3" in kemarictl("status", status=2)


def test_pacemaker_must_run_the_clone(cluster):
    cluster(symmetric_cluster="false")
    assert "vm0, which runs on node1" in unmet()["guest-unmonitored"]


def test_only_one_instance_may_be_promoted(cluster):
    cluster()
    run("crm_resource", "--resource=vm0-clone", "--meta",
        "--set-parameter=promoted-max", "--parameter-value=2")
    assert "vm0-clone promoted-max=1" in unmet()["promoted-max"]


@cases("source", primary="node1", standby="node2")
def test_third_host_must_be_reachable(cluster, source):
    cluster()
    set_status({source: {"unreachable": ["node3"]}})
    assert f"node3: {source} cannot reach" in unmet()["no-next-standby"]
    set_status({"node3": {"unreachable": [source]}})
    assert not unmet()


def test_two_hosts_must_reach_each_other(cluster):
    cluster(constraints=BAN + "resource-discovery='never'/>")
    set_status({"node2": {"unreachable": ["node1"]},
                "node1": {"listener": {"range": "5000-5063"}}})
    assert re.search("node1: node2 cannot reach.* 5000-5063",
                     unmet()["no-next-standby"])


def test_one_of_two_hosts_must_admit_a_standby_again(cluster):
    """The primary's host may be over its limit, because no boot is refused."""
    cluster(constraints=BAN + "resource-discovery='never'/>")
    set_status({"node1": {"free_mib": 0}})
    assert not unmet()
    set_status({"node1": {"free_mib": -24}})
    assert "node1: it lacks 24 MiB" in unmet()["no-next-standby"]
    cluster()
    set_status({"node1": {"free_mib": -24}})
    assert not unmet()


@cases("state, value", unchecked=("unchecked", 0), separate=("separate", 1))
def test_unchecked_network_is_no_fault(cluster, state, value):
    cluster()
    set_status(network={"state": state, "reason": "a reason"})
    assert f'_network_fault{{vm="vm0"}} {value}' in kemarictl("metrics")


@cases("has_key, action", firewall=(True, "open 4711/udp"),
       keyless=(False, "corosync-keygen"))
def test_heartbeats_must_arrive(cluster, has_key, action):
    cluster()
    set_status({"node3": {"heartbeat_port": 4711, "has_key": has_key,
                          "silent_links": [{"node": "node1",
                                            "address": "::7"}]}})
    assert re.search(rf"node3 gets no heartbeats from node1 \(::7\).*{action}",
                     unmet()["heartbeats-missing"])


@cases("heartbeat_ms, text", derived=(910, "waits for a heartbeat_ms of 910"),
       configured=(60, "node2 would take that for a dead node"))
def test_doctor_names_the_only_bond(cluster, heartbeat_ms, text):
    cluster()
    set_status({"node1": {"bond": {"name": "bond0", "pause_ms": 850},
                          "heartbeat_ms": 910, "stream_ms": 2020},
                "node2": {"heartbeat_ms": heartbeat_ms, "stream_ms": 2020}})
    assert not unmet()
    assert text in kemarictl("doctor", "--here", "--output-as=json")


@cases("disks", replicated=REPLICATED, reserved={"reserved": True})
def test_clone_max_must_cover_the_hosts(cluster, disks):
    def limit(count):
        run("crm_resource", "--resource=vm0-clone", "--meta",
            "--set-parameter=clone-max", f"--parameter-value={count}")

    cluster()
    limit(2)
    assert not unmet(), "shared disks wait for fencing anyway"
    set_status(**disks)
    assert "pcs resource meta vm0-clone clone-max=" in unmet()["clone-max"]
    limit(3)
    assert not unmet()
    cluster(constraints=BAN + "resource-discovery='never'/>")
    limit(2)
    assert not unmet()


def test_exposed_settings_refuse_a_new_vm(cluster, settings_file, workdir):
    cluster()
    settings_file.chmod(0o646)
    assert re.search(r"node1: .*\[settings-exposed]", define(workdir))
    settings_file.chmod(0o644)
    assert "settings-exposed" not in define(workdir)


def test_maintenance_mode_is_a_warning(cluster):
    cluster()
    run("crm_attribute", "--name=maintenance-mode", "--update=true")
    assert list(unmet()) == ["maintenance-mode"]


def test_lock_manager_refuses_only_a_new_vm(cluster, workdir):
    cluster()
    set_status({"node2": {"lock_manager": True}})
    assert re.search(r"node2: .*\[lock-manager]", define(workdir))
    assert not unmet()


def test_node_of_release_0_2_is_named(cluster, workdir):
    """node3 has 0.3, and uses the old protocol for the sake of node2."""
    cluster()
    path = Path("/run/stub-status.json")
    status = json.loads(path.read_text())
    for member, protocol in zip(status["members"][1:], (19, 20)):
        member.update(refused=True, responsive=False, protocol=protocol)
    path.write_text(json.dumps(status))
    for text in unmet()["kemarid-too-old"], define(workdir):
        assert re.search("node2 runs Kemari 0.2.*upgrade it to 0.3 first", text)
        assert "node3 runs" not in text


def replicas(**facts):
    return {"current": NODES[:2], "replicas": [
        {"node": node, **facts} for node in NODES[:2]]}


DOWN = dict(state="stopped", primary=None, standby=None)
HOSTILE = 'a "b" \\ {vm} <i> %s'


def waits(kind, node=""):
    return dict(reason="waits to X", reason_code="blocked", waits_for=kind,
                wait_node=node)


@cases("surveys, changes, row, verdict, text",
       fencing=({}, dict(waits("fencing", "node3"), state="holding"),
                "node-not-fenced", "critical", "pcs stonith confirm node3"),
       voter=({}, DOWN | waits("node", "node3"), "node-awaited", "critical",
              "waits to X; switch node3 on, or run there"),
       lost_votes=({}, dict(waits("votes", "node1"), state="holding",
                            missing_voters=NODES[1:]), "votes-lost",
                   "critical", "X; run on node1: kemarictl force-quorum vm0"),
       choice=({}, DOWN | waits("choice"), "boot-undecided", "critical",
               "with the right data: kemarictl force-boot vm0"),
       data=({}, DOWN | waits("data"), "data-offline", "critical",
             "permanently lost, run: kemarictl force-boot vm0"),
       disk_mode=({}, DOWN | waits("disk-mode"), "disk-mode-changed",
                  "critical", "X; set disks=replicated"),
       last_standby=({}, dict(waits("last-standby", "node1"), standby=None,
                              state="degraded"), "standby-awaited", "warning",
                     "run on node1: kemarictl resync vm0"),
       duplicate=({}, dict(unmanaged_on="node3"), "guest-duplicated",
                  "critical", "on node3: virsh destroy vm0"),
       lost_owner=({}, dict(DOWN, state="unprotected", stale=True, owner="n"),
                   "guest-down", "critical", "kemarictl start vm0"),
       changed=({}, dict(DOWN, replicated_disks=replicas()),
                "replicas-changed", "critical", "kemarictl force-boot vm0"),
       no_vote=({"node2": {"state_full": True}}, dict(state="holding"),
                "state-directory-full", "critical", "free some space"),
       panic=({}, dict(reason_code="guest-fault", reason=HOSTILE),
              "guest-fault", "critical", HOSTILE),
       no_uplink=({}, dict(network=dict(state="primary-down", reason="br0")),
                  "guest-network-down", "critical", "br0; repair that bridge"),
       asleep=({}, dict(reason_code="guest-paused", primary=dict(
           node="node1", run_state="suspended")), "guest-paused", "warning",
           "on node1: virsh dompmwakeup vm0"),
       nat=({}, dict(network=dict(state="host-only", reason="ends; use a LAN")),
            "network-host-only", "warning", "ends; use a LAN"),
       unprobed=({}, dict(network=dict(state="unchecked", reason="no; try it")),
                 "network-unchecked", "warning", "no; try it"),
       kept=({}, dict(replicated_disks=replicas(kept=True)), "replica-kept",
             "warning", "kemarictl discard vm0"),
       copy_stalls=({"node1": {"unreachable": NODES[1:]}},
                    dict(state="syncing"), "no-standby-host", "warning",
                    "node1 cannot reach its replication ports"),
       notification=({"node2": {"notify_error": HOSTILE}}, {},
                     "notification-failing", "warning", HOSTILE))
def test_all_interfaces_have_the_root_cause(cluster, surveys, changes, row,
                                            verdict, text):
    cluster()
    run("crm_resource", "--resource=vm0-clone", "--meta",
        "--set-parameter=promotable", "--parameter-value=true")
    set_status(surveys, **changes)
    overview = json.loads(kemarictl("overview", "--output-as=json"))
    first = overview["diagnosis"][0]
    assert (first["id"], overview["verdict"]) == (row, verdict)
    assert text in first["text"]
    assert overview["pairs"][0]["diagnosis"][0] == first
    for command in ["status"], ["status", "vm0"]:
        assert f"[{row}] {first['text']}" in kemarictl(
            *command, status=1 + (verdict == "critical"))
    assert f'{{id="{row}",verdict="{verdict}"' in kemarictl("metrics")


def change_status(change):
    path = Path("/run/stub-status.json")
    status = json.loads(path.read_text())
    change(status)
    path.write_text(json.dumps(status))


def lose(*numbers, corosync=False):
    """Pacemaker has not noticed that yet."""
    def change(status):
        for number in numbers:
            status["members"][number - 1].update(corosync=corosync,
                                                 responsive=False)
            if not corosync:
                status["nodes"].remove(f"node{number}")
        status["quorate"] = len(status["nodes"]) > 1

    change_status(change)


def test_wait_has_one_reason_and_one_action(cluster):
    cluster()
    set_status(**DOWN | waits("choice"))
    assert kemarictl("overview").count("waits to X") == 1
    set_status(**DOWN | waits("choice"), unmanaged_on="node2")
    text = kemarictl("overview")
    assert "waits to X" in text and "force-boot" not in text
    set_status(**waits("node", "node2"), state="holding")
    lose(2, 3)
    text = kemarictl("overview")
    assert "[guest-held] waits to X\n" in text and "node-awaited" not in text


@cases("corosync", silent=True, left=False)
def test_lost_host_is_named_and_needs_no_kemarid(cluster, corosync):
    cluster()
    assert "; 3 nodes, quorate" in kemarictl("status")
    lose(3, corosync=corosync)
    for text in kemarictl("overview"), kemarictl("status", status=1):
        assert "; 2 of 3 nodes (missing: node3), quorate" in text
        assert "kemarid-missing" not in text


def test_host_without_kemarid_is_named(cluster):
    cluster()
    lose(3, corosync=True)
    change_status(lambda status: status["nodes"].remove("node3"))
    assert "kemarid-missing" in unmet()


@cases("changes, summary",
       nat=(dict(network=dict(state="host-only", reason="ends")),
            "1 of 1 VMs protected, 1 whose connections would not survive;"),
       paused=(dict(reason_code="guest-paused"), "1 of 1 VMs protected;"),
       no_uplink=(dict(network=dict(state="standby-down", reason="br0")),
                  "0 of 1 VMs protected, 1 whose standby could not take over;"))
def test_summary_agrees_with_the_table(cluster, changes, summary):
    cluster()
    run("crm_resource", "--resource=vm0-clone", "--meta",
        "--set-parameter=promotable", "--parameter-value=true")
    set_status(**changes)
    text = kemarictl("status", status=1)
    assert summary in text and "vm0  protected" in text
    overview = json.loads(kemarictl("overview", "--output-as=json"))
    assert overview["counts"]["protected"] == int(summary[0])


def test_manual_has_each_row():
    run(build.TOP / "docs/tools/conditions.py", "--check")
