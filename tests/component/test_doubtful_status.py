# SPDX-License-Identifier: GPL-2.0-or-later
"""No command may reassure if a daemon is missing, or a guest would end."""

import json
import shlex
from pathlib import Path

import pytest

from kmrtest.component import cases, kemarictl, mount_tmpfs, program, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel,
              pytest.mark.usefixtures("kemarid_stub")]

NODES = ["node1", "node2", "node3"]
PRIMITIVE = "<resource id='vm0' resource_agent='ocf:kemari:vm'/>"
CLONE = f"<clone multi_state='true' disabled='false'>{PRIMITIVE}</clone>"
VOTES = "Total votes: 3\nQuorum: 2\n 1 1\n 2 1\n 3 1"
NO_PACEMAKER = ["online='false'", "online='true' shutdown='true'"]
CIB = """<cib validate-with="pacemaker-3.7" epoch="1" num_updates="0"
admin_epoch="0" have-quorum="1"><configuration><crm_config>
<cluster_property_set id="a"><nvpair id="b" name="stonith-enabled" value="0"/>
</cluster_property_set></crm_config><nodes>{nodes}</nodes><resources>
<primitive id="export" class="ocf" provider="pacemaker" type="Dummy"/>
<clone id="vm0-clone"><meta_attributes id="c">
<nvpair id="d" name="promotable" value="true"/></meta_attributes>
<primitive id="vm0" class="ocf" provider="kemari" type="vm"/></clone>
</resources><constraints>
<rsc_location id="e" rsc="export" node="{export}" score="10"/>
<rsc_order id="f" first="export" then="vm0-clone" kind="{kind}"/>
</constraints></configuration><status/></cib>"""
EMPTY_CIB = """echo '<cib><configuration><crm_config>
<cluster_property_set id="cib-bootstrap-options">
<nvpair id="a" name="no-quorum-policy" value="freeze"/>
</cluster_property_set></crm_config></configuration><status/></cib>'"""
NODE = """<node id="{0}" uname="node{0}"><instance_attributes id="g{0}">
<nvpair id="h{0}" name="master-vm0" value="{1}"/>
</instance_attributes></node>"""


def set_status(quorate=True, **changes):
    """By default, vm0 is protected. node3 only votes."""
    path = Path("/run/stub-status.new")
    path.write_text(json.dumps({
        "node": "node3", "quorate": quorate, "nodes": NODES,
        "members": [{"name": name, "id": number, "corosync": True,
                     "responsive": True, "vote_only": name == "node3"}
                    for number, name in enumerate(NODES, 1)],
        "pairs": [{"name": "vm0", "state": "protected", "voters": NODES,
                   "primary": {"node": "node1"}, "standby": {"node": "node2"},
                   "spare_plan": {"obstacle": "none"}, **changes}]}))
    path.rename(path.with_suffix(".json"))


def overview():
    return json.loads(kemarictl("overview", "--output-as=json"))


@pytest.fixture(autouse=True)
def pacemaker(fake_command):
    def configure(resource=CLONE, node2="online='true'", policy="freeze"):
        fake_command("crm_mon", "echo " + shlex.quote(
            f"<pacemaker-result><nodes><node name='node2' {node2}/></nodes>"
            f"<summary><cluster_options no-quorum-policy='{policy}'/></summary>"
            f"<resources>{resource}</resources></pacemaker-result>"))

    fake_command("corosync-quorumtool", f"echo '{VOTES}'")
    configure()
    return configure


@pytest.fixture
def cib(workdir, monkeypatch):
    """Gives Pacemaker's tools a CIB in which vm0 starts after `export`."""
    def create(export="node3", kind="Optional"):
        path = workdir / "cib.xml"
        nodes = "".join(map(NODE.format, [1, 2, 3], [10000, 100, -1]))
        path.write_text(CIB.format(nodes=nodes, export=export, kind=kind))
        run("crm_simulate", "--xml-file", path, "--simulate", "--save-output",
            path, *(f"--node-up={node}" for node in NODES))
        monkeypatch.setenv("CIB_file", str(path))
        return path

    monkeypatch.setenv("CIB_shadow_dir", str(workdir))
    return create


@cases("node", primary="node1", standby="node2", third="node3")
def test_drain_does_not_restart_a_dependent_vm(cib, node):
    set_status()
    cib(node, "Optional")
    assert "can be drained" in kemarictl("drain", node, "--dry-run")
    path = cib(node, "Mandatory")
    assert "vm0 would be stopped" in kemarictl("drain", node, "--dry-run",
                                               status=1)
    assert "standby" not in path.read_text()


def critical_nodes():
    """Also asserts that all outputs agree."""
    found = overview()["pairs"][0]["critical_nodes"]
    full = json.loads(kemarictl("status", "--full", "--output-as=json"))
    assert full["pairs"][0]["critical_nodes"] == found
    assert overview()["verdict"] == ("warning" if found else "ok")
    assert f'critical_nodes{{vm="vm0"}} {len(found)}' in kemarictl("metrics")
    for command in ["status"], ["status", "vm0"]:
        text = kemarictl(*command, status=int(bool(found)))
        assert bool(found) == (f"{' or '.join(found)} would stop" in text)
    return found


def test_online_node_without_a_vote_is_a_risk(fake_command):
    fake_command("cibadmin", EMPTY_CIB)
    set_status()
    assert not critical_nodes()
    set_status(missing_voters=["node3"])
    assert critical_nodes() == ["node1", "node2"]


@cases("policy, reserved, expected", reserved=("freeze", True, []),
       shared=("freeze", False, ["node1"]), stop=("stop", True, NODES))
def test_one_of_four_nodes_is_off(pacemaker, fake_command, policy, reserved,
                                  expected):
    fake_command("corosync-quorumtool", f"echo 'Quorum: 3\n{VOTES}'")
    fake_command("cibadmin", EMPTY_CIB)
    pacemaker(policy=policy)
    set_status(reserved=reserved)
    assert critical_nodes() == expected


def test_unknown_quorum_policy_is_not_called_fatal(fake_command):
    fake_command("corosync-quorumtool", f"echo 'Quorum: 3\n{VOTES}'")
    fake_command("cibadmin", EMPTY_CIB)
    fake_command("crm_mon", "exit 1")
    set_status(reserved=True)
    assert not overview()["pairs"][0]["critical_nodes"]


def test_unsafe_sbd_timeout_is_a_warning(cib):
    set_status()
    cib()
    run("crm_attribute", "-n", "stonith-enabled", "-v", "true")
    run("crm_attribute", "-n", "no-quorum-policy", "-v", "freeze")
    mount_tmpfs("/etc/default")
    Path("/etc/default/sbd").write_text("SBD_WATCHDOG_TIMEOUT=15\n")
    for seconds, status in (30, 0), (16, 1):
        run("crm_attribute", "-n", "stonith-watchdog-timeout", "-v", seconds)
        text = kemarictl("status", status=status)
    assert "could run twice" in text
    assert overview()["verdict"] == "warning"


def test_protect_waits_for_a_fresh_report(spawn):
    set_status(stale=True)
    command = spawn(program("kemarictl"), "protect", "vm0")
    command.wait_output("unknown: kemarid does not report")
    set_status()
    command.wait_output("vm0 is protected")


def test_stopped_vm_is_unknown_without_pacemaker(fake_command):
    fake_command("crm_mon", "exit 102")
    set_status(state="stopped", primary=None, standby=None)
    for command in ["status"], ["status", "vm0"]:
        assert "Pacemaker does not answer" in kemarictl(*command, status=3)
    assert 'kemari_vm_verdict{vm="vm0"} 3' in kemarictl("metrics")
    assert overview()["verdict"] == "unknown"


def test_missing_cib_is_reported(pacemaker, fake_command):
    pacemaker()
    fake_command("cibadmin", "exit 102")
    set_status(state="stopped", primary=None, standby=None)
    assert "Pacemaker does not answer" in kemarictl("status", status=3)
    assert not overview()["pacemaker"]


@cases("state, status", holding=("holding", 2), degraded=("degraded", 1))
def test_guest_without_a_resource_is_judged(pacemaker, state, status):
    pacemaker("")
    set_status(state=state, standby=None, resource="")
    kemarictl("status", status=status)
    kemarictl("status", "vm0", status=status)


def test_one_vm_is_critical_without_quorum():
    set_status(quorate=False)
    assert "no quorum" in kemarictl("status", "vm0", status=2)


def test_metrics_show_a_stale_state_as_unknown():
    set_status(stale=True)
    metrics = kemarictl("metrics")
    assert 'kemari_vm_state{vm="vm0",state="protected"} 0' in metrics
    assert 'kemari_vm_state{vm="vm0",state="unknown"} 1' in metrics
    assert "kemari_vm_lag_seconds{" not in metrics


def test_non_promotable_vm_on_a_silent_node_is_not_ok(pacemaker, fake_command):
    pacemaker(PRIMITIVE)
    fake_command("cibadmin", "echo " + shlex.quote(
        "<configuration><crm_config><cluster_property_set id='a'><nvpair "
        "name='no-quorum-policy' value='freeze'/></cluster_property_set>"
        "</crm_config><resources><primitive id='vm0' provider='kemari' "
        "type='vm'/></resources></configuration>"))
    set_status(state="unprotected", standby=None)
    assert overview()["verdict"] == "ok"
    set_status(state="unprotected", primary=None, standby=None, stale=True)
    assert overview()["verdict"] == "warning"
    assert "vm0  unknown" in kemarictl("status", status=1)


@pytest.mark.parametrize("node2", NO_PACEMAKER, ids=["offline", "stopping"])
def test_node_without_pacemaker_takes_no_guest(pacemaker, cib, node2):
    def effect():
        set_status(state="unprotected", standby=None)
        return overview()["hosts"][0]["loss"]["vms"][0]["effect"]

    def drain(status):
        set_status()
        return kemarictl("drain", "node1", "--dry-run", status=status)

    cib()
    assert effect() == "reboots"
    assert "can be drained" in drain(0)
    pacemaker(node2=node2)
    assert effect() == "down"
    assert "out of service" in drain(1)


def test_drain_asks_for_the_only_replica_of_a_stopped_vm(cib):
    def drain(current, *options, status):
        set_status(state="stopped", primary=None, standby=None,
                   replicated_disks={"current": current, "replicas": [
                       {"node": node, "intact": True} for node in current]})
        return kemarictl("drain", "node1", "--dry-run", *options, status=status)

    cib()
    assert "ONLY CURRENT" in drain(["node1"], status=1)
    assert "CONSENT  --accept-unprotected" in drain(["node1"], status=1)
    drain(["node1"], "--accept-unprotected", status=0)
    drain(["node1", "node2"], status=0)
    drain(["node2"], status=0)


def test_drain_warns_if_the_quorum_needs_the_node(cib, fake_command):
    set_status(spare_plan={"obstacle": "no-node"})
    cib()
    drain = "drain", "node2", "--dry-run"
    assert "quorum" not in kemarictl(*drain, status=1)
    fake_command("corosync-quorumtool", f"echo 'Total votes: 2\n{VOTES}'")
    assert "WARNING: do not reboot node2" in kemarictl(*drain, status=1)


def test_joining_node_is_not_drained(pacemaker):
    set_status()
    pacemaker(node2="online='true' standby='true' pending='true'")
    assert overview()["hosts"][1]["state"] == "pending"
