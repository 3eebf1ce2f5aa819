# SPDX-License-Identifier: GPL-2.0-or-later
"""kemarictl asks Pacemaker's scheduler before it moves or stops a guest."""

import json
from pathlib import Path
from xml.etree.ElementTree import Element, SubElement

import pytest

from kmrtest.component import cases, kemarictl, mount_tmpfs
from kmrtest.scheduler.cib import (KIND, NODES, VMS, Cib, after, colocation,
                                   location)

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

TOGETHER = colocation("app", "db", "INFINITY")
APART = colocation("app", "db", "-INFINITY")


@pytest.fixture
def cluster(kemarid_stub, workdir, monkeypatch, fake_command):
    """Sets constraints, and the numbers of each running VM's two nodes."""
    def configure(*constraints, **vms):
        cib = Cib(workdir / "cib.xml")
        pairs = []
        for constraint in constraints:
            cib.add(constraint)
        for vm in VMS:
            for node in NODES:
                cib.record(vm, node, "start")
        for vm, numbers in vms.items():
            primary, standby = (f"node{number}" for number in numbers)
            cib.record(vm, primary, "promote")
            cib.set_attribute(primary, f"master-{vm}", 10000)
            pairs.append({
                "name": vm, "state": "protected", "voters": NODES,
                "primary": {"node": primary}, "standby": {"node": standby},
                "spare_plan": {"obstacle": "none"}})
        Path("/run/stub-status.json").write_text(json.dumps({
            "node": "node1", "quorate": True, "nodes": NODES, "pairs": pairs,
            "members": [{"name": name, "id": number, "corosync": True,
                         "responsive": True}
                        for number, name in enumerate(NODES, 1)]}))
        cib.save()
        return cib

    mount_tmpfs("/run/kemari")
    monkeypatch.setenv("CIB_file", str(workdir / "cib.xml"))
    monkeypatch.setenv("CIB_shadow_dir", str(workdir))
    fake_command("corosync-quorumtool",
                 "echo 'Total votes: 3\nQuorum: 2\n 1 1\n 2 1\n 3 1'")
    return configure


@pytest.mark.parametrize("command", [
    "handover db", "handover db --dry-run", "drill db --dry-run",
    "drain node1 --dry-run"])
def test_move_that_stops_another_guest_is_refused(cluster, kemarid_stub,
                                                  command):
    cib = cluster(after("db", "dns"), TOGETHER, after("db", "app"),
                  db=(1, 2), app=(1, 3), dns=(3, 2))
    before = cib.path.read_text()
    output = kemarictl(*command.split(), status=1)
    assert ("app would be stopped by Pacemaker, because of the constraint "
            "app-with-db; its standby belongs on node2") in output
    assert "dns would" not in output
    assert cib.path.read_text() == before
    for request in "handover", "takeover", "move":
        assert f"\n[{request}]" not in kemarid_stub.output()


def test_maintenance_does_not_hide_that_a_guest_would_stop(cluster):
    cib = cluster(TOGETHER, db=(1, 2), app=(1, 3))
    options = SubElement(cib.root.find(".//crm_config"),
                         "cluster_property_set", id="for-now")
    SubElement(options, "nvpair", id="hands-off", name="maintenance-mode",
               value="true")
    cib.save()
    assert "app would be stopped" in kemarictl("handover", "db", status=1)


def test_constraint_counts_before_the_agent_has_given_it_roles(cluster):
    cluster(Element("rsc_colocation", {"id": "new", "rsc": "app-clone",
                                       "with-rsc": "db-clone"},
                    score="INFINITY"), db=(1, 2), app=(1, 3))
    assert "app would be stopped" in kemarictl("handover", "db", status=1)


def test_takeover_does_not_wait_for_pacemaker(cluster, kemarid_stub,
                                              fake_command, workdir):
    cluster(TOGETHER, db=(1, 2), app=(1, 3))
    assert "app would be stopped" in kemarictl("takeover", "db", "--dry-run")
    for tool in "cibadmin", "crm_mon", "crm_simulate":
        fake_command(tool, f"touch {workdir}/asked")
    kemarictl("takeover", "db", status=1)  # The stub only echoes the request.
    assert "\n[takeover][db]" in kemarid_stub.output()
    assert not (workdir / "asked").exists()


@cases("constraint, app", together=(TOGETHER, (1, 2)), apart=(APART, (2, 3)),
       swapped=(APART, (2, 1)), reunited=(TOGETHER, (3, 2)),
       finite=(colocation("app", "db", "500"), (1, 3)))
def test_harmless_move_is_allowed(cluster, constraint, app):
    cluster(constraint, db=(1, 2), app=app)
    assert "db moves" in kemarictl("handover", "db", "--dry-run")


@cases("constraint, db, advice",
       together=(TOGETHER, (1, 2), "kemarictl handover db"),
       apart=(APART, (2, 3), "belongs on node3"),
       banned=(location("app", "node2", "-INFINITY"), (1, 2),
               "belongs on node3"))
def test_refusal_names_the_next_command(cluster, constraint, db, advice):
    cluster(constraint, db=db, app=(1, 2))
    output = kemarictl("handover", "app", "--dry-run", status=1)
    assert constraint.get("id") in output and advice in output


def test_guest_of_another_agent_counts(cluster):
    cib = cluster(Element("primitive", {"class": "ocf"}, id="old",
                          provider="heartbeat", type="VirtualDomain"),
                  Element("rsc_colocation", {
                      "id": "beside", "rsc": "old", "with-rsc": "db-clone",
                      "with-rsc-role": "Promoted", "score": "INFINITY"}),
                  db=(1, 2))
    cib.add(location("old", "node1", "1"))
    cib.root.find(".//rsc_location").set("rsc", "old")
    cib.record("old", "node1", "start")
    cib.save()
    output = kemarictl("handover", "db", "--dry-run", status=1)
    assert "old would be stopped" in output and "delete beside" in output


def test_handover_needs_no_pacemaker(cluster):
    cluster(TOGETHER, db=(1, 2), app=(1, 3)).path.unlink()
    output = kemarictl("handover", "db", "--dry-run")
    assert "are not checked" in output and "db moves" in output


def test_stop_is_refused_only_if_it_stops_more(cluster):
    cluster(TOGETHER, db=(1, 2), app=(1, 2))
    assert "app-with-db" in kemarictl("stop", "db", "--dry-run", status=1)
    assert "shuts down" in kemarictl("stop", "app", "--dry-run")


def chain(tag, **options):
    constraint = Element(tag, id="chain", **options)
    members = SubElement(constraint, "resource_set", id="members")
    for vm in VMS:
        SubElement(members, "resource_ref", id=f"{vm}-clone")
    return constraint


@cases("constraint, count, role",
       order=(after("db", "app", ("start", "start")), 2, "promote"),
       half=(after("db", "app", ("promote", "start")), 2, "promote"),
       order_set=(chain("rsc_order"), 4, "promote"),
       apart=(colocation("app", "db", "-INFINITY", False), 2, "Promoted"),
       apart_set=(chain("rsc_colocation", score="-INFINITY"), 1, "Promoted"))
def test_constraint_gets_the_promoted_role(cluster, constraint, count, role):
    def complete():
        status = Path("/run/stub-status.json")
        status.write_text(json.dumps({"members": [{"protocol": 20}]}))
        return kemarictl("resource", "complete", "db", "resource=db")

    cib = cluster(constraint)
    assert f"constraint {constraint.get('id')} now applies" in complete()
    cib.load()
    assert [value for each in cib.root.iterfind(".//constraints//*")
            for value in each.attrib.values()].count(role) == count
    assert complete() == ""


@cases("constraint, role",
       preferred=(location("db", "node1", "INFINITY"), "Promoted"),
       dependent=(location("app", "node1", "50", role="Started"), "Promoted"),
       not_colocated=(location("dns", "node1", "INFINITY"), None),
       avoided=(location("db", "node1", "-50"), None),
       allowed=(location("db", "node1", "0"), None),
       standby=(location("db", "node1", "50", role="Unpromoted"), "Unpromoted"))
def test_only_a_colocated_preference_gets_a_role(cluster, constraint, role):
    cib = cluster(APART, constraint)
    Path("/run/stub-status.json").write_text(
        json.dumps({"members": [{"protocol": 20}]}))
    kemarictl("resource", "complete", "db", "resource=db")
    cib.load()
    assert cib.root.find(".//rsc_location").get("role") == role


def test_vm_that_depends_on_another_can_be_protected(cluster):
    cib = cluster(Element("primitive", KIND, id="new"),
                  Element("rsc_order", {"first-action": "promote",
                                        "then-action": "start"},
                          id="later", first="db-clone", then="new"))
    kemarictl("make-promotable", "new", "new")
    cib.load()
    assert cib.root.find(".//rsc_order").get("then-action") == "promote"


def test_status_shows_a_broken_colocation(cluster):
    cib = cluster(TOGETHER, db=(1, 2), app=(3, 1))
    assert "app-with-db" not in kemarictl("status", "app", status=None)
    cib.record("app", "node3", "demote")
    cib.save()
    assert "colocation app-with-db" in kemarictl("status", "app", status=1)


def test_rebalance_moves_a_standby_to_its_colocation(cluster):
    cluster(TOGETHER, db=(1, 2), app=(1, 3))
    assert ("Would move the standby of app from node3 to node2"
            in kemarictl("rebalance", "--dry-run"))
    cluster(TOGETHER, db=(1, 2), app=(1, 2))
    assert "Would move" not in kemarictl("rebalance", "--dry-run")
