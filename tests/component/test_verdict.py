# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests which CIBs make a demote or a stop end the guest, move it, or not."""

import time

import pytest

from kmrtest.component import cases, kemarictl

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

NODES = ("node1", "node2", "node3")
ALL = " ".join(NODES)
KEMARI = "class='ocf' provider='kemari' type='vm'"
# These are plans for node1, which runs the guest.
STOP_ALL = {"stop": ALL}
RESTART_ALL = {"stop": ALL, "start": ALL}
STOP_HERE = {"stop": "node1"}
NO_PARAMETERS = "f2317cad3d54cec5d7d7aa7d0bf35cf8"  # Pacemaker's digest
OVERDUE = int(time.time()) - 1000
# A shutdown waits for 900 s, and a test can run hours after its collection.
PENDING = int(time.time()) + 86400


def nvset(kind, owner, values):
    pairs = "".join(f"<nvpair id='{owner}-{name}' name='{name}' "
                    f"value='{value}'/>" for name, value in values.items())
    return f"<{kind} id='{owner}'>{pairs}</{kind}>"


def primitive(name, agent=KEMARI, meta={}, parameters={}):
    return (f"<primitive id='{name}' {agent}>"
            + nvset("instance_attributes", f"{name}-parameters", parameters)
            + nvset("meta_attributes", f"{name}-meta", meta) + "</primitive>")


def clone(name, meta={}, inner={}, parameters={}):
    return (f"<clone id='{name}-clone'>"
            + primitive(name, meta=inner, parameters=parameters)
            + nvset("meta_attributes", f"{name}-clone-meta",
                    {"promotable": "true", **meta}) + "</clone>")


def service(kind, meta={}):
    return primitive("service", "class='ocf' provider='heartbeat' "
                     f"type='{kind}'", meta)


def ban(node, resource="vm0-clone", more=""):
    return (f"<rsc_location id='ban-{resource}-{node}' rsc='{resource}' "
            f"node='{node}' score='-INFINITY' {more}/>")


def ban_rule(*expressions):
    return ("<rsc_location id='ban' rsc='vm0-clone'>"
            f"<rule id='rule' score='-INFINITY'>{''.join(expressions)}</rule>"
            "</rsc_location>")


def attribute(name, operation, value):
    return (f"<expression id='attribute' attribute='{name}' "
            f"operation='{operation}' value='{value}'/>")


def until(date):
    return f"<date_expression id='date' operation='lt' end='{date}'/>"


def order(first, then="vm0-clone", more=""):
    return (f"<rsc_order id='{first}-{then}' first='{first}' then='{then}' "
            f"{more}/>")


def history(resource, operation, code, agent=KEMARI):
    return (f"<lrm_resource id='{resource}' {agent}><lrm_rsc_op "
            f"id='{resource}_last_0' operation='{operation}' call-id='1' "
            f"rc-code='{code}' op-status='0' interval='0' transition-key="
            f"'1:1:0:{'0' * 36}' transition-magic='0:{code};1:1:0:{'0' * 36}' "
            f"op-digest='{NO_PARAMETERS}' "
            "crm_feature_set='3.16.2'/></lrm_resource>")


@pytest.fixture
def verdict(workdir, monkeypatch):
    """Returns the verdict for node1. Without a plan, kemarid is asking."""
    monkeypatch.setenv("CIB_file", str(workdir / "cib.xml"))

    def ask(plan, *arguments, resources=clone("vm0"), constraints="",
            properties={}, quorum=1, permanent={}, transient={}, offline=(),
            ticket="", lrm="", more="", action="demote"):
        nodes = states = ""
        for node in NODES:
            nodes += (f"<node id='{node}' uname='{node}'>" + nvset(
                "instance_attributes", f"set-{node}", permanent.get(node, {}))
                + "</node>")
            crmd, join = (("offline", "down") if node in offline
                          else ("online", "member"))
            states += (
                f"<node_state id='{node}' uname='{node}' in_ccm='true' "
                f"crmd='{crmd}' join='{join}' expected='{join}'>"
                f"<transient_attributes id='{node}'>"
                + nvset("instance_attributes", f"status-{node}",
                        transient.get(node, {}))
                + f"</transient_attributes><lrm id='{node}'><lrm_resources>"
                + (lrm if node == "node1" else "")
                + "</lrm_resources></lrm></node_state>")
        options = nvset("cluster_property_set", "cib-bootstrap-options",
                        {"stonith-enabled": "false", **properties})
        (workdir / "cib.xml").write_text(
            "<cib validate-with='pacemaker-3.7' epoch='1' num_updates='0' "
            f"admin_epoch='0' have-quorum='{quorum}' dc-uuid='node1'>"
            f"<configuration><crm_config>{options}</crm_config>"
            f"<nodes>{nodes}</nodes><resources>{resources}</resources>"
            f"<constraints>{constraints}</constraints>{more}</configuration>"
            f"<status>{states}<tickets><ticket_state id='site' {ticket}/>"
            "</tickets></status></cib>")
        if plan is not None:
            lists = {"promoted": "node1", "unpromoted": "node2 node3", **plan}
            arguments += (f"action={action}", *(
                f"{name}-nodes={value}" for name, value in lists.items()))
        return kemarictl("resource", "verdict", "vm0", "node=node1",
                         "resource=vm0:0", *arguments).strip()

    return ask


def everywhere(values):
    return dict.fromkeys(NODES, values)


STOPPED = {"target-role": "Stopped"}
TICKET = "<rsc_ticket id='ticket' rsc='vm0-clone' ticket='site'/>"
STANDBY = {"standby": "on"}


@cases("plan, cib",
       recovery=(RESTART_ALL, {}),
       demote_alone=({}, {}),
       no_quorum=(STOP_ALL, {"quorum": 0}),
       no_quorum_in_standby=(STOP_ALL, {"quorum": 0,
                                        "permanent": {"node1": STANDBY}}),
       all_red=(STOP_ALL, {
           "properties": {"node-health-strategy": "migrate-on-red"},
           "transient": everywhere({"#health-kemari": "red"})}),
       no_connectivity=(STOP_ALL, {
           "constraints": ban_rule(attribute("pingd", "lt", 1)),
           "transient": everywhere({"pingd": 0})}),
       opt_in=(STOP_ALL, {"properties": {"symmetric-cluster": "false"}}),
       other_vm_fails=(STOP_ALL, {
           "resources": clone("vm0") + clone("db"),
           "constraints": order("db-clone")}),
       optional_order=(STOP_ALL, {
           "resources": clone("vm0") + clone("db", STOPPED),
           "constraints": order("db-clone", more="kind='Optional'")}),
       ordered_before=(STOP_ALL, {
           "resources": clone("vm0") + clone("db", STOPPED),
           "constraints": order("vm0-clone", "db-clone")}),
       expired_ban=(STOP_ALL, {
           "constraints": ban_rule(until("2020-01-01 10:00:00 +01:00"))}),
       primitive_overrides_clone=(RESTART_ALL, {
           "resources": clone("vm0", STOPPED, {"target-role": "Started"})}),
       granted=(STOP_ALL, {"constraints": TICKET, "quorum": 0,
                           "ticket": "granted='true'"}))
def test_guest_stays(verdict, plan, cib):
    assert verdict(plan, **cib) == "stay"
    assert verdict(plan, action="stop", **cib) == "stay"
    assert verdict(None, **cib) == "stay"


@cases("plan, cib",
       promotion=({"promote": "node2"}, {}),
       too_many_failures=(STOP_HERE, {}),
       standby=(STOP_HERE, {"permanent": {"node1": STANDBY}}),
       standby_with_others_off=(STOP_ALL, {"permanent": {"node1": STANDBY},
                                           "offline": NODES[1:]}),
       last_host=(STOP_ALL, {"permanent": {"node1": STANDBY},
                             "transient": {"node2": STANDBY},
                             "constraints": ban("node3")}),
       opted_in_elsewhere=({}, {
           "properties": {"symmetric-cluster": "false"},
           "constraints": ban("node2").replace("-INFINITY", "0")}),
       role_banned=({}, {"constraints": ban("node1", more="role='Promoted'")}),
       ban_with_lifetime=({}, {"constraints": ban_rule(
           attribute("#uname", "eq", "node1"),
           until("2999-01-01 10:00:00 +01:00"))}),
       shutdown=(STOP_HERE, {"transient": {"node1": {"shutdown": PENDING}}}))
def test_guest_leaves(verdict, plan, cib):
    assert verdict(plan, **cib) == "leave"


@cases("reason, cib",
       clone=("disabled", {"resources": clone("vm0", STOPPED)}),
       primitive=("disabled", {"resources": clone("vm0", {}, STOPPED)}),
       unpromoted=("disabled", {
           "resources": clone("vm0", {"target-role": "Unpromoted"})}),
       by_default=("disabled", {"more": "<rsc_defaults>" + nvset(
           "meta_attributes", "defaults", STOPPED) + "</rsc_defaults>"}),
       all_resources=("disabled", {
           "properties": {"stop-all-resources": "yes"}}),
       without_quorum=("disabled", {"resources": clone("vm0", STOPPED),
                                    "quorum": 0}),
       deleted=("deleted", {"resources": ""}),
       revoked=("ticket", {"constraints": TICKET,
                           "ticket": "granted='false'"}),
       lapsed=("ticket", {"constraints": TICKET, "quorum": 0,
                          "ticket": "granted='true' expires='1'"}),
       standby=("nowhere", {"permanent": everywhere(STANDBY)}),
       bans=("nowhere", {"constraints": ban("node1") + ban("node2", "vm0")
                         + ban("node3", more="role='Promoted'")}),
       rule=("nowhere", {"constraints": ban_rule(attribute("rack", "ne", "b")),
                         "permanent": {"node1": {"rack": "a"}}}),
       order=("dependency", {
           "resources": clone("vm0") + clone("db") + service("Dummy", STOPPED),
           "constraints": order("db-clone") + order("service", "db-clone")}),
       order_set=("dependency", {
           "resources": clone("vm0") + clone("db", STOPPED),
           "constraints": "<rsc_order id='order'><resource_set id='set'>"
           "<resource_ref id='db-clone'/><resource_ref id='vm0-clone'/>"
           "</resource_set></rsc_order>"}),
       cluster=("cluster-shutdown", {
           "transient": dict.fromkeys(NODES[:2], {"shutdown": PENDING}),
           "offline": ["node3"]}),
       escalation=("node-shutdown", {
           "transient": {"node1": {"shutdown": OVERDUE}}}))
def test_guest_ends(verdict, reason, cib):
    assert verdict(STOP_ALL, **cib) == reason
    assert verdict(None, **cib) == reason


@cases("cib", maintenance={"properties": {"maintenance-mode": "true"}},
       node={"permanent": {"node1": {"maintenance": "on"}}},
       not_joined={"offline": ["node1"]})
def test_kemarid_ends_nothing_that_pacemaker_would_not(verdict, cib):
    assert verdict(None, resources=clone("vm0", STOPPED), **cib) == "stay"


def test_vm_outlives_the_one_that_it_boots_after(verdict):
    resources = clone("vm0") + clone("db", {**STOPPED, "clone-min": 1})
    after = order("db-clone", more="first-action='promote'")
    assert verdict(None, resources=resources, constraints=after) == "stay"


@cases("needs, expected", start=("start", "stay"),
       promote=("promote", "dependency"))
def test_promotion_counts_only_if_the_vm_needs_it(verdict, needs, expected):
    resources = clone("vm0") + clone("db") + service("Dummy", STOPPED)
    constraints = (
        order("db-clone", more=f"first-action='{needs}' then-action='start'")
        + order("service", "db-clone", more="then-action='promote'"))
    assert verdict(None, resources=resources,
                   constraints=constraints) == expected


@cases("disks, expected", alias=("own", "stay"),
       other_mode=("shared", "reconfigured"))
def test_changed_parameter(verdict, disks, expected):
    resources = clone("vm0", parameters={"config": __file__, "disks": disks})
    assert verdict(RESTART_ALL, f"config={__file__}", "disks=replicated",
                   resources=resources, action="stop") == expected


@cases("typo", config={"config": "/typo.xml"}, disks={"disks": "replicted"},
       no_origin={"disks": "replicated"})
def test_mistyped_parameter_ends_no_guest(verdict, typo):
    resources = clone("vm0", parameters={"config": __file__, **typo})
    assert verdict(RESTART_ALL, f"config={__file__}", resources=resources,
                   action="stop") == "stay"


@cases("cib, expected",
       recovery=({}, "stay"),
       no_quorum=({"quorum": 0}, "stay"),
       banned=({"constraints": ban("node1", "vm0")}, "relocated"),
       moved=({"constraints": "<rsc_location id='cli-prefer-vm0' rsc='vm0' "
               "node='node2' score='INFINITY'/>"}, "relocated"),
       failed_migration=({"constraints": ban("node1", "vm0"),
                          "lrm": history("vm0", "migrate_to", 1)}, "leave"),
       no_target=({"constraints": ban("node1", "vm0"), "offline": NODES[1:]},
                  "leave"),
       stop_is_pending=({"constraints": ban("node1", "vm0"),
                         "lrm": history("vm0", "stop", 193).replace(
                             "op-status='0'", "op-status='-1'")}, "relocated"),
       shutdown=({"transient": {"node1": {"shutdown": PENDING}}},
                 "node-shutdown"))
def test_primitive(verdict, cib, expected):
    assert verdict({}, "promotable=0", action="stop",
                   resources=primitive("vm0"), **cib) == expected


@cases("kind, code, expected", storage_fails=("Filesystem", 1, "storage"),
       storage_works=("Filesystem", 0, "stay"),
       address_fails=("IPaddr2", 1, "stay"))
def test_only_storage_takes_the_guest_with_it(verdict, kind, code, expected):
    agent = f"class='ocf' provider='heartbeat' type='{kind}'"
    assert verdict(
        {}, "promotable=0", action="stop",
        resources=f"<group id='all'>{service(kind)}{primitive('vm0')}</group>",
        lrm=history("service", "start", code, agent)
        + history("vm0", "start", 0)) == expected


def test_no_verdict_without_the_cib(workdir, monkeypatch):
    monkeypatch.setenv("CIB_file", str(workdir / "none.xml"))
    assert "cibadmin" in kemarictl("resource", "verdict", "vm0", "node=node1",
                                   "resource=vm0", status=1)
