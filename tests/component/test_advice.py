# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests what the status advises, on a stored status and a file as the CIB."""

import json
from pathlib import Path
from urllib.parse import quote

import pytest

from kmrtest.component import cases, kemarictl, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel,
              pytest.mark.usefixtures("kemarid_stub")]

NODES = ["node1", "node2", "node3"]
CIB = """<cib validate-with="pacemaker-3.7" epoch="1" num_updates="0"
admin_epoch="0" have-quorum="1"><configuration><crm_config>
<cluster_property_set id="cib-bootstrap-options">
<nvpair id="p" name="no-quorum-policy" value="freeze"/></cluster_property_set>
</crm_config><nodes><node id="1" uname="node1"/><node id="2" uname="node2"/>
<node id="3" uname="node3"/></nodes><resources>
<primitive id="ipmi" class="stonith" type="fence_ipmilan"/>{clones}</resources>
<constraints><rsc_location id="vote-only" rsc-pattern=".*" node="node3"
score="-INFINITY" resource-discovery="never"/>{constraints}</constraints>
{defaults}</configuration><status/></cib>"""
CLONE = """<clone id="{0}-clone"><meta_attributes id="{0}-m">
<nvpair id="{0}-p" name="promotable" value="true"/>{1}</meta_attributes>
<primitive id="{0}" class="ocf" provider="kemari" type="vm"/></clone>"""
BAN = ("<rsc_location id='{}' rsc='vm0-clone' node='node1' role='Promoted' "
       "score='-INFINITY'/>")
ROLES = "rsc-role='Promoted' with-rsc-role='Promoted'"
APART = ("<rsc_colocation id='apart' rsc='vm0-clone' with-rsc='vm1-clone' "
         f"{ROLES} score='-INFINITY'/>")
APART_SET = ("<rsc_colocation id='apart' score='-INFINITY'>"
             "<resource_set id='s' role='Promoted'>"
             "<resource_ref id='vm1-clone'/>"
             "<resource_ref id='vm0-clone'/></resource_set></rsc_colocation>")

DOWN = dict(state="stopped", primary=None, standby=None)
ALONE = dict(state="unprotected", standby=None)
OTHER = {"disk": "vda", "finding": "other", "path": "/dev/sdb",
         "replica_path": "/dev/sdc",
         "text": "/dev/sdb is now wwid B, but the replica was wwid A"}
MOVED = [{"disk": "vda", "current": "/new.img", "defined": "/old.img"}]


def waits(kind):
    return dict(reason="waits", reason_code="blocked", waits_for=kind)


def replicas(*current, **by_node):
    return {"replicated_disks": {"current": current, "replicas": [
        {"node": node, "text": f"the replica on {node}", **facts}
        for node, facts in by_node.items()]}}


def pair(name="vm0", **changes):
    return {"name": name, "resource": name, "state": "protected",
            "voters": NODES, "owner": "node1", "primary": {"node": "node1"},
            "standby": {"node": "node2"}, **changes}


@pytest.fixture
def cluster(workdir, monkeypatch):
    """Stores what node2 sees. node3 only votes. An `off` node is fenced."""
    def store(*pairs, off=(), silent=(), constraints="", meta="", defaults="",
              lacks=()):
        online = [node for node in NODES if node not in off]
        path.write_text(CIB.format(
            clones="".join(CLONE.format(each["name"], meta) for each in pairs),
            constraints=constraints, defaults=defaults))
        run("crm_simulate", "--xml-file", path, "--simulate", "--quorum=true",
            "--save-output", path,
            *(f"--node-{'up' if node in online else 'down'}={node}"
              for node in NODES))
        Path("/run/stub-status.json").write_text(json.dumps({
            "node": "node2", "corosync": True, "quorate": len(online) > 1,
            "nodes": online,
            "members": [{"name": node, "corosync": node in online,
                         "responsive": node in online and node not in silent,
                         "vote_only": node == "node3",
                         **({"survey": {"lacks": lacks}} if lacks else {})}
                        for node in NODES],
            "pairs": [{"missing_voters": off, **each} for each in pairs]}))

    path = workdir / "cib.xml"
    monkeypatch.setenv("CIB_file", str(path))
    monkeypatch.setenv("CIB_shadow_dir", str(workdir))
    return store


def conditions():
    """Returns those of vm0 by their IDs."""
    status = json.loads(kemarictl("status", "--full", "--output-as=json"))
    return {each["id"]: each for each in status["pairs"][0]["diagnosis"]}


def all_texts():
    return "".join(kemarictl(*command, status=None) for command in (
        ["status"], ["status", "vm0"], ["overview"], ["doctor", "--here"]))


# ---- Constraints

def test_ban_of_the_voter_is_not_blamed(cluster):
    cluster(pair(**DOWN, **waits("data"), **replicas("node1", node2={})),
            off=["node1"])
    assert "data-offline" in conditions()
    assert "constraint" not in all_texts()


def test_constraint_is_deleted_only_if_that_boots_the_guest(cluster):
    stopped = pair(**DOWN, **replicas("node1", node1={"intact": True}))
    cluster(stopped, constraints=BAN.format("ban"))
    assert conditions()["boot-constrained"]["command"] == \
        "pcs constraint delete ban"
    cluster(stopped, constraints=BAN.format("ban") + BAN.format("again"))
    assert "boot-constrained" in conditions()
    assert "constraint delete" not in all_texts()


def test_constraint_on_a_stale_host_is_not_blamed(cluster):
    cluster(pair(**DOWN, **waits("data"), **replicas("node2", node1={})),
            off=["node2"], constraints=BAN.format("ban"))
    assert "constraint" not in all_texts()


@cases("constraint", plain=APART, in_a_set=APART_SET)
def test_guests_that_are_not_apart(cluster, constraint):
    cluster(pair(**ALONE), pair("vm1", **ALONE), constraints=constraint)
    found = conditions()["guests-not-apart"]
    assert found["verdict"] == "warning" and "vm1 on node1" in found["cause"]
    assert not found["command"], "no guest has a standby to move to"
    cluster(pair(), pair("vm1"), constraints=constraint)
    assert conditions()["guests-not-apart"]["command"] == "kemarictl rebalance"
    cluster(pair(), pair("vm1", **ALONE, primary={"node": "node2"}),
            constraints=constraint)
    assert "guests-not-apart" not in conditions()


@cases("name, value, where, command",
       no=("is-managed", "no", "meta", "vm0-clone is-managed=true"),
       default=("is-managed", "false", "defaults", "vm0 is-managed=true"),
       maintenance=("maintenance", "on", "meta", "vm0-clone maintenance=false"))
def test_unmanaged_resource(cluster, name, value, where, command):
    option = f"<nvpair id='o' name='{name}' value='{value}'/>"
    cluster(pair(**DOWN), **{where: option if where == "meta" else (
        f"<rsc_defaults><meta_attributes id='d'>{option}</meta_attributes>"
        "</rsc_defaults>")})
    assert conditions()["resource-unmanaged"]["command"] == \
        f"pcs resource meta {command}"


# ---- The data

def test_deleted_image_is_critical(cluster):
    cluster(pair(**ALONE, deleted_image="/vm0.img"),
            meta="<nvpair id='r' name='target-role' value='Stopped'/>")
    found = conditions()
    assert next(iter(found)) == "image-deleted"
    assert "ONLY COPY" in found["guest-stopping"]["action"]
    assert "/vm0.img was deleted" in kemarictl("status", status=2)
    assert "--force" not in all_texts()


@cases("changes, verdict", running=({}, "warning"),
       down=(DOWN | waits("choice"), "critical"))
def test_definition_that_lacks_the_data(cluster, changes, verdict):
    cluster(pair(**changes, redefined=True, redefined_disks=MOVED, **replicas(
        "node1", node1={"changed": True, "choices": [
            "to boot it, on node1: kemarictl force-boot vm0"]})))
    name, first = next(iter(conditions().items()))
    assert (name, first["verdict"]) == ("disk-redefined", verdict)
    assert "/new.img" in first["cause"]
    assert first["command"] == "kemarictl edit vm0"
    texts = all_texts()
    assert "force-boot" not in texts and "outside Kemari" not in texts


def test_definition_that_was_changed_from_outside(cluster):
    cluster(pair(redefined=True))
    assert "[definition-changed]" in kemarictl("status", status=1)


@cases("changes, current", running=(ALONE, "node1"),
       down=(DOWN | waits("choice"), "node2"))
def test_other_device_is_not_overwritten(cluster, changes, current):
    cluster(pair(**changes, **replicas(current, node2={
        "changed": True, "kept": True, "images": [OTHER]})))
    assert OTHER["text"] in conditions()["replica-other-device"]["text"]
    texts = all_texts()
    assert "discard" not in texts and "force-boot" not in texts


def test_modified_replica_may_be_discarded(cluster):
    cluster(pair(**ALONE, **replicas("node1", node2={
        "changed": True, "kept": True,
        "images": [OTHER | {"finding": "written"}]})))
    found = conditions()["replica-kept"]
    assert (found["command"], found["command_node"]) == (
        "kemarictl discard vm0", "node2")


def test_half_restored_replica_is_not_booted(cluster):
    cluster(pair(**DOWN, **waits("choice"), **replicas("node1", node1={
        "changed": True, "half_restored": True})))
    assert next(iter(conditions())) == "replica-half-restored"
    assert "force-boot" not in all_texts()


def test_no_loss_is_advised_beside_an_intact_replica(cluster):
    disks = replicas("node1", node1={"intact": True}, node2={
        "changed": True,
        "choices": ["to boot it, on node2: kemarictl force-boot vm0"]})
    cluster(pair(**DOWN, **waits("choice"), **disks))
    assert conditions()["boot-undecided"]["command_node"] == "node1"
    assert "on node2: kemarictl force-boot" not in all_texts()
    cluster(pair(**DOWN, **waits("disk-mode"), **disks))
    assert conditions()["disk-mode-changed"]["action"] == \
        "set disks=replicated; node1 has an intact replica"


def test_each_intact_replica_may_be_booted(cluster):
    choice = "on node2: kemarictl force-boot vm0"
    cluster(pair(**DOWN, **waits("choice"), **replicas(
        "node1", "node2", node1={"intact": True},
        node2={"intact": True, "choices": [f"to boot it, {choice}"]})))
    assert choice in all_texts()


def test_start_is_not_advised_if_the_guard_refuses(cluster):
    disabled = "<nvpair id='r' name='target-role' value='Stopped'/>"
    stopped = pair(**DOWN, **replicas("node1"))
    cluster(stopped, meta=disabled)
    assert conditions()["vm-disabled"]["command"] == "kemarictl start vm0"
    cluster(stopped, meta=disabled, off=["node1"])
    found = conditions()["vm-disabled"]
    assert "node1: it is offline" in found["action"] and not found["command"]


@cases("current, command", stale=(["node1"], "kemarictl start vm0"),
       current=(["node1", "node2"], ""))
def test_start_is_not_advised_beside_a_changed_replica(cluster, current,
                                                       command):
    cluster(pair(**DOWN, **replicas(*current, node1={"intact": True},
                                    node2={"changed": True})),
            meta="<nvpair id='r' name='target-role' value='Stopped'/>")
    found = conditions()["vm-disabled"]
    assert found["command"] == command
    assert ("node2 was changed" in found["action"]) == (not command)


def test_boot_is_not_advised_if_the_hosts_lack_a_file(cluster):
    disabled = "<nvpair id='r' name='target-role' value='Stopped'/>"
    lack = {"resource": "vm0", "kind": "file", "name": "/gone.iso"}
    cluster(pair(**DOWN), meta=disabled, lacks=[lack])
    found = conditions()["vm-disabled"]
    assert "it lacks /gone.iso" in found["action"] and not found["command"]
    cluster(pair(**DOWN), meta=disabled, lacks=[lack | {"resource": "vm1"}])
    assert conditions()["vm-disabled"]["command"] == "kemarictl start vm0"


@cases("changes, words", fit=({}, "run: kemarictl upgrade vm0"),
       alone=(ALONE, "once it is protected"),
       differs=({"verify": {"mismatch": "they differ"}}, "replicas are equal"),
       sick=({"standby_storage_fault": "its disk hangs"}, "cannot move now"))
def test_upgrade_is_advised_only_if_the_guest_can_move(cluster, changes, words):
    cluster(pair(primary={"node": "node1", "outdated": True}, **changes))
    found = conditions()["emulator-outdated"]
    assert words in found["action"]
    assert bool(found["command"]) == (not changes)


# ---- What a node cannot know

@cases("changes", standby=dict(state="holding", primary=None),
       primary=dict(state="holding", primary={"node": "node2"}, standby=None),
       stopped=DOWN | waits("choice"))
def test_isolated_node(cluster, changes):
    cluster(pair(**changes), off=["node1", "node3"])
    overview = json.loads(kemarictl("overview", "--output-as=json"))
    assert overview["pairs"][0]["state"] == "unknown"
    assert overview["counts"]["down"] == 0
    assert all("force-" not in row["command"] for row in overview["diagnosis"])
    texts = all_texts()
    assert "may run on the other hosts" in texts
    assert "frozen" not in texts and "guest is down" not in texts
    assert all("look there first" in line for line in texts.splitlines()
               if "kemarictl force-" in line)


def test_guest_that_runs_here_is_known_without_quorum(cluster):
    cluster(pair(**ALONE, primary={"node": "node2"}), off=["node1", "node3"])
    assert "guest-unreachable" not in conditions()


@cases("node, status, word", primary=("node1", 3, "UNKNOWN"),
       standby=("node2", 1, "WARNING"))
def test_silent_kemarid(cluster, node, status, word):
    cluster(pair(stale=True), silent=[node])
    assert kemarictl("status", status=status).startswith(word)


def test_vm_is_not_stopped_while_its_qemu_exists(cluster):
    cluster(pair(**DOWN, reason_code="standby-storage", reason="it hangs"),
            meta="<nvpair id='r' name='target-role' value='Stopped'/>")
    assert "vm0  stopping" in kemarictl("status", status=1)


def test_host_whose_pacemaker_stops_is_not_offline(cluster):
    cluster(pair(**ALONE))
    run("cibadmin", "--modify", "--allow-create", "--scope=status",
        "--xml-text",
        "<node_state id='2'><transient_attributes id='2'>"
        "<instance_attributes id='a'><nvpair id='b' name='shutdown' value='1'/>"
        "</instance_attributes></transient_attributes></node_state>")
    text = conditions()["no-standby-host"]["text"]
    assert "its Pacemaker is stopped" in text and "offline" not in text


# ---- The doctor

def test_each_problem_has_an_identifier(cluster):
    cluster(pair())
    report = json.loads(kemarictl("doctor", "--here", "--output-as=json"))
    problems = [each.get("id") for each in report["findings"]
                if each["severity"] != "ok"]
    assert {"definition-missing", "monitor-missing"} <= set(problems)
    assert all(problems)


def findings():
    report = json.loads(kemarictl("doctor", "--here", "--output-as=json"))
    return {each.get("id"): str(each) for each in report["findings"]}


def add_to_vm0(xml):
    run("cibadmin", "--modify", "--allow-create", "--scope=resources",
        "--xml-text", f"<primitive id='vm0'>{xml}</primitive>")


def test_utilization_of_a_clone(cluster):
    cluster(pair())
    add_to_vm0("<utilization id='u'><nvpair id='c' name='cpu' value='2'/>"
               "<nvpair id='m' name='hv_memory' value='512'/></utilization>")
    assert "clone-utilization" not in findings()
    run("crm_attribute", "--name=placement-strategy", "--update=balanced")
    assert "pcs resource utilization vm0 cpu= hv_memory=" in findings()[
        "clone-utilization"]


def test_advice_keeps_the_time_to_shut_down(cluster):
    cluster(pair())
    add_to_vm0("<operations><op id='d' name='demote' interval='0' "
               "timeout='20min' on-fail='fence'/></operations>")
    assert "op demote timeout=1200s op stop timeout=120s" in findings()[
        "on-fail-set"]


def test_survey_has_only_the_members_of_its_task(cluster):
    """kemarid lays them over its own."""
    cluster(pair(network={"bridges": ["br-gone"]}))
    survey = json.loads(kemarictl("node-task", "node2", input=json.dumps(
        {"task": "survey", "request": {"links": "127.0.0.1"}})))
    assert survey["lacks"] == [
        {"resource": "vm0", "kind": "bridge", "name": "br-gone"}]
    assert survey["bond"] == {} and survey["unreachable"] == []
    assert not {"tls", "libvirt", "findings"} & set(survey)


def test_doctor_repeats_no_private_text(cluster, settings_file, fake_command):
    cluster(pair())
    for tool in "apt-config", "corosync-cmapctl", "stonith_admin", "wrapper":
        fake_command(tool, "echo password s3cret | tee /dev/stderr")
    wrapper = run("sh", "-c", "command -v wrapper").strip()
    settings_file.write_text(f"[engine]\nemulator = {wrapper}\n")
    report = kemarictl("doctor", "--here", "--output-as=json")
    assert wrapper in report and "s3cret" not in report
    settings_file.write_text("[cluster]\n-u ops:s3cret https://a/?room=ops\n")
    report = kemarictl("doctor", "--here", "--output-as=json")
    assert "settings-invalid" in report and "s3cret" not in report


# ---- Unfinished operations

def advice_on_record(record):
    """Stores the record of an operation on vm0, and returns the VM's status."""
    run("cibadmin", "--create", "--scope=resources", "--xml-text",
        "<template id='kemari-operation-vm0' class='ocf' provider='kemari' "
        f"type='vm' description='{quote(record)}'/>")
    return " ".join(kemarictl("status", "vm0", status=None).split())


@cases("now", stopped=DOWN | replicas("node1"), running={})
def test_demotion_is_finished_where_the_data_is(cluster, now):
    """It began on node2, which has lost the guest since."""
    cluster(pair(**now))
    assert "to finish it, on node1: kemarictl site demote" in advice_on_record(
        "8\nsite demote\nnode2\n\nkemarictl site demote vm0")
    assert "to finish it, on node1" in kemarictl("drain", "node1", "--dry-run",
                                                 status=1)


def test_removal_is_not_advised_for_a_started_vm(cluster):
    cluster(pair())
    assert "first run: kemarictl stop vm0; then" in advice_on_record(
        "128\nundefine\nnode2\n\nkemarictl undefine vm0")


@cases("now", stopped=DOWN | replicas("node1"), running=replicas("node1"))
def test_restore_without_a_marker_follows_the_data(cluster, now):
    cluster(pair(**now))
    assert "to finish it, on node1: kemarictl restore" in advice_on_record(
        "4\nrestore\nnode2\n\nkemarictl restore vm0 /backup")
