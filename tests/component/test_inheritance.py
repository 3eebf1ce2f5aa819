# SPDX-License-Identifier: GPL-2.0-or-later
"""What the plans of adopt and release make of a resource and its neighbors."""

import shutil
from urllib.parse import quote

import pytest

from kmrtest.component import kemarictl, run
from kmrtest.mock import cluster as mock
from kmrtest.mock.kemarid import NODES, TOP, settle

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

AGENT = "class='ocf' provider='heartbeat' type='VirtualDomain'"
DUMMY = "class='ocf' provider='pacemaker' type='Dummy'"


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        yield cluster


def pairs(kind, owner, values):
    return f"<{kind} id='{owner}-{kind}'>" + "".join(
        f"<nvpair id='{owner}-{name}' name='{name}' value='{value}'/>"
        for name, value in values.items()) + f"</{kind}>"


def virtual_domain(id, vm, inner="", agent=AGENT, **parameters):
    parameters["config"] = TOP / f"work/{vm}.xml"
    return (f"<primitive id='{id}' {agent}>"
            + pairs("instance_attributes", id, parameters)
            + f"{inner}</primitive>")


def configure(**sections):
    run("cibadmin", "--modify", "--scope=configuration", "--xml-text",
        "<configuration>" + "".join(
            f"<{name}>{xml}</{name}>" for name, xml in sections.items())
        + "</configuration>")


def by_utilization():
    """Each host has three seats."""
    return dict(
        crm_config=pairs("cluster_property_set", "placing",
                         {"placement-strategy": "utilization"}),
        nodes="".join(f"<node id='{node[-1]}' uname='{node}'>"
                      + pairs("utilization", node, {"seats": 3}) + "</node>"
                      for node in NODES))


def large(id, priority):
    return (pairs("meta_attributes", id, {"priority": priority})
            + pairs("utilization", id, {"seats": 2}))


def only_on(id, node):
    return (f"<rsc_location id='{id}-home' rsc='{id}'>"
            f"<rule id='{id}-rule' score='-INFINITY'><expression id='{id}-is' "
            f"attribute='#uname' operation='ne' value='{node}'/>"
            "</rule></rsc_location>")


def plan_adoption(cluster, status=0, **sections):
    cluster.reset()
    shutil.copy(TOP / "work/new.xml", TOP / "node1/domains/new")
    configure(**sections)
    return kemarictl("adopt", "new", "--disks=replicated", "--dry-run",
                     status=status)


def test_each_setting_is_kept_or_named(cluster):
    template = f"""<template id='base' {AGENT}>
        {pairs("instance_attributes", "base",
               {"force_stop": "true", "shutdown_mode": "agent"})}
        <operations><op id='slow' name='stop' interval='0' timeout='1h'/>
        <op id='watch' name='monitor' interval='30' on-fail='ignore'/>
        </operations></template>"""
    plan = plan_adoption(
        cluster,
        resources=template + virtual_domain(
            "old", "new", agent="template='base'", shutdown_mode="acpi",
            inner=pairs("meta_attributes", "old",
                        {"priority": 3, "tint": "red"}),
            migration_transport="ssh", migration_speed=9, of_tomorrow=1),
        constraints="<rsc_location id='like' rsc-pattern='^ol' node='node1' "
                    "score='5'/>",
        acls="<acl_role id='owner'><acl_permission id='own' kind='write' "
             "xpath='//primitive[@id=\"old\"]'/></acl_role>",
        rsc_defaults="<meta_attributes id='vms'><rule id='r' score='0'>"
                     "<rsc_expression id='e' type='VirtualDomain'/></rule>"
                     "<nvpair id='n' name='requires' value='quorum'/>"
                     "</meta_attributes>")
    for named in ("param force_stop=true", "op monitor on-fail=ignore",
                  "migration_transport=ssh, param migration_speed=9: ",
                  "param of_tomorrow=1", "meta tint=red",
                  "meta requires=quorum",
                  "op stop timeout=1h: a guest that shuts down is killed after "
                  "2700 s", "acl own", "location like"):
        assert named in plan
    for kept in "priority", "shutdown_mode", "interval", "config=":
        assert kept not in plan


def test_unsafe_losses_are_refused(cluster):
    old = virtual_domain("old", "new")
    assert "param stateless=yes" in plan_adoption(
        cluster, 1, resources=virtual_domain("old", "new", stateless="yes"))
    assert "ban never" in plan_adoption(
        cluster, 1, resources=old,
        constraints="<rsc_location id='never' rsc-pattern='^old$' "
                    "node='node3' score='-INFINITY'/>")
    assert "reference from twin" in plan_adoption(
        cluster, 1, resources=old + f"<primitive id='twin' {DUMMY}>"
        "<instance_attributes id-ref='old-instance_attributes'/></primitive>")


def test_clone_takes_no_room_from_another_resource(cluster):
    plan = plan_adoption(
        cluster, **by_utilization(),
        resources=virtual_domain("old", "new", large("old", 10))
        + f"<primitive id='other' {DUMMY}>{large('other', 0)}</primitive>",
        constraints=only_on("other", "node2"))
    assert "utilization seats=2" in plan and "NO ROOM" in plan
    assert "other" not in plan


def test_guard_sees_the_whole_adoption(cluster):
    """A ban by pattern holds the clone back, but not the former resource."""
    assert "the constraint clones holds it back" in plan_adoption(
        cluster, 1, resources=virtual_domain("old", "new"),
        constraints="<rsc_location id='clones' rsc-pattern='^new-clone$' "
                    "node='node1' score='-INFINITY'/>")


def plan_release(cluster, status, former=None, **sections):
    cluster.reset()
    if former:
        record = quote(f"<former>{former}</former>")
        configure(resources="<template id='kemari-former-vm0' class='ocf' "
                  f"provider='kemari' type='vm' description='{record}'/>")
    if sections:
        configure(**sections)
    settle()
    return kemarictl("release", "vm0", "--dry-run", status=status)


def test_release_to_virtual_domain_needs_room(cluster):
    """Another resource has taken the room that the adoption has freed."""
    for priority, victim in (10, "other"), (-10, "old"):
        assert f"{victim} would be stopped" in plan_release(
            cluster, 1, virtual_domain("old", "vm0", large("old", priority)),
            **by_utilization(), constraints=only_on("other", "node1"),
            resources=f"<primitive id='other' {DUMMY}>{large('other', 0)}"
                      "</primitive>")
    assert "refers to gone" in plan_release(
        cluster, 1, virtual_domain("old", "vm0", agent="template='gone'"))


def test_release_asks_the_scheduler_for_dependents(cluster):
    def in_order(*ids):
        return "<rsc_order id='chain'><resource_set id='set'>" + "".join(
            f"<resource_ref id='{id}'/>" for id in ids
        ) + "</resource_set></rsc_order>"

    assert "service would be stopped" in plan_release(
        cluster, 1, constraints=in_order("vm0-clone", "service"))
    assert "taken out of the constraint chain" in plan_release(
        cluster, 0, constraints=in_order("service", "vm0-clone"))
    assert "service would be stopped" in plan_release(
        cluster, 1, tags="<tag id='vms'><obj_ref id='vm0-clone'/></tag>",
        constraints="<rsc_order id='after' first='vms' then='service'/>")
    # After a clone with clone-min, even an optional ordering binds.
    assert "service would be stopped" in plan_release(
        cluster, 1, constraints="<rsc_order id='after' first='vm0-clone' "
                                "then='service' kind='Optional'/>")
    assert "The constraint likes is deleted" in plan_release(
        cluster, 0, constraints="<rsc_colocation id='likes' rsc='service' "
                                "with-rsc='vm0-clone' score='10'/>")
