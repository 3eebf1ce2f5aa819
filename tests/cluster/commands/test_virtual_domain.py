# SPDX-License-Identifier: GPL-2.0-or-later
"""A running VM moves between VirtualDomain and Kemari, with its constraints."""

import re
from xml.etree import ElementTree

import pytest

from kmrtest.lab import admin, ledger, pacemaker, pair, plain
from kmrtest.lab.adoption import Domain, install_wrappers
from kmrtest.lab.disks import live_path

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(1200),
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

DUMMY = "class='ocf' provider='pacemaker' type='Dummy'"
# `app` depends on the VM, but would rather run on node3.
SITE = """<configuration><resources>
<clone id='fs-clone'><primitive id='fs' {dummy}/></clone>
<primitive id='app' {dummy}/>
<primitive id='{id}' class='ocf' provider='heartbeat' type='VirtualDomain'>
<instance_attributes id='i'><nvpair id='i1' name='config' value='{xml}'/>
<nvpair id='i2' name='hypervisor' value='qemu:///system'/>
</instance_attributes>
<meta_attributes id='m'><nvpair id='m1' name='priority' value='7'/>
</meta_attributes>
<utilization id='u'><nvpair id='u1' name='seats' value='3'/></utilization>
<operations><op id='o' name='monitor' interval='10s' timeout='90s'/>
<op id='o2' name='start' interval='0' timeout='150s'/>
<op id='o3' name='stop' interval='0' timeout='5min' on-fail='block'/>
</operations>
</primitive></resources><constraints>
<rsc_location id='home' rsc='{id}' node='node1' score='500'/>
<rsc_location id='never' rsc='{id}'><rule id='r' score='-INFINITY'>
<expression id='e' attribute='unfit' operation='defined'/></rule></rsc_location>
<rsc_location id='away' rsc='app' node='node3' score='5'/>
<rsc_colocation id='on-fs' rsc='{id}' with-rsc='fs-clone' score='INFINITY'/>
<rsc_order id='after-fs' first='fs-clone' then='{id}' then-action='start'/>
<rsc_colocation id='on-vm' rsc='app' with-rsc='{id}' score='INFINITY'/>
<rsc_order id='after-vm' first='{id}' first-action='start' then='app'
 then-action='start'/>
</constraints></configuration>"""
# Each resource may run only where a constraint says so.
OPT_IN = """<configuration><crm_config><cluster_property_set id='opt-in'>
<nvpair id='oi' name='symmetric-cluster' value='false'/>
</cluster_property_set></crm_config><constraints>
<rsc_location id='all' rsc-pattern='^(app|fs|fence)'><rule id='ar' score='0'>
<expression id='ae' attribute='#uname' operation='defined'/></rule>
</rsc_location>
<rsc_location id='second' rsc='old' node='node3' score='0'/>
<rsc_order id='in-sets'>
<resource_set id='s1'><resource_ref id='fs-clone'/></resource_set>
<resource_set id='s2' sequential='false'>
<resource_ref id='old'/><resource_ref id='app'/></resource_set></rsc_order>
</constraints><tags><tag id='vms'><obj_ref id='old'/></tag></tags>
</configuration>"""
# These are the changes that only such a VM needs, in their order.
ADOPT_STEPS = ["cibadmin --patch Dummy*", "cibadmin --patch never*",
               "crm_resource --refresh", "cibadmin --patch <clone",
               "virsh destroy"]
RELEASE_STEPS = ["cibadmin --patch Dummy*", "cibadmin --patch on-vm*",
                 "virsh resume", "cibadmin --patch is-managed*"]


def merge(xml, scope="configuration"):
    pair.on("node1", "cibadmin", "--modify", "--scope", scope, "-X", xml)


def query(scope):
    return ElementTree.fromstring(admin.run(f"cibadmin -Q -o {scope}"))


def constraints():
    return {each.get("id"): each.attrib for each in query("constraints").iter()}


def lines(xml):
    return {line.strip() for line in xml.splitlines()}


def last_action_of_app():
    return query("status").find("node_state[@uname='node1']//"
                                "lrm_rsc_op[@id='app_last_0']").get("call-id")


class ManagedDomain(Domain):
    def __init__(self, guest, resource):
        self.resource = resource
        super().__init__(guest)
        self.constraints, self.app = constraints(), last_action_of_app()

    def boot(self):
        for node in ledger.NODES:  # VirtualDomain reads the file by lines.
            pair.on(node, "xmllint", "--format", "--output", self.guest.xml,
                    self.guest.xml)
        merge(SITE.format(dummy=DUMMY, id=self.resource, xml=self.guest.xml))
        pacemaker.settle()

    def assert_undisturbed(self):
        pacemaker.settle()
        self.assert_runs()
        assert last_action_of_app() == self.app
        assert "placeholder" not in admin.run("cibadmin -Q -o configuration")

    def assert_returned(self):
        self.assert_undisturbed()
        now = constraints()
        assert {name: now[name] for name in self.constraints} \
            == self.constraints
        assert now[f"kemari-released-{self.name}-node"]["value"] == "node1"
        status = ElementTree.fromstring(admin.run("crm_mon --output-as=xml"))
        assert status.findall(f"resources/resource[@id='{self.resource}']"
                              "[@managed='true']/node[@name='node1']")
        assert not query("resources").findall("template")
        assert self.guest.qemu_nodes() == ["node1"]


@pytest.fixture
def domain(request, guest):
    """By default, the resource has the ID that Kemari's will need."""
    install_wrappers()
    return ManagedDomain(guest, getattr(request, "param", guest.name))


def test_adoption_and_release(domain, guest):
    former = ElementTree.tostring(query("resources").find("*[utilization]"))
    domain.run("adopt", 0, "does not keep utilization seats=3")
    domain.assert_undisturbed()
    assert not pair.failed_actions()
    now = constraints()
    assert now["home"]["role"] == now["on-vm"]["with-rsc-role"] == "Promoted"
    assert now["after-vm"]["first-action"] == "promote"
    assert now["on-fs"]["rsc"] == now["never"]["rsc"] == guest.resource
    assert "rsc-role" not in now["on-fs"] and "role" not in now["r"]
    clone = query("resources").find(f"clone[@id='{guest.resource}']")
    assert clone.findall("*/nvpair[@name='priority'][@value='7']")
    assert not clone.findall(".//utilization")
    assert {(op.get("name"), op.get("timeout"), op.get("on-fail"))
            for op in clone.iter("op")} >= {
        ("promote", "150s", None), ("monitor", "90s", None),
        ("demote", "400s", None), ("stop", "400s", "block")}

    domain.run("release", 0, "may run only on node1")
    domain.assert_returned()
    assert lines(former) <= lines(ElementTree.tostring(query("resources")))


def test_killed_commands_are_finished(domain, guest):
    """A repeated adoption first goes back, unless the guest is saved."""
    for step in ADOPT_STEPS[0], ADOPT_STEPS[-1]:
        domain.interrupt("adopt", step)
        domain.run("cancel", 1, "is unfinished")
    domain.run("adopt")
    domain.assert_undisturbed()
    for step in RELEASE_STEPS:
        domain.interrupt("release", step)
    domain.run("release")
    domain.assert_returned()


@pytest.mark.parametrize("domain", ["old"], indirect=True)
def test_killed_adoption_is_undone(domain):
    for step in ADOPT_STEPS:
        domain.interrupt("adopt", step)
        domain.undo()
        domain.assert_returned()


def test_release_after_a_takeover_and_an_edit(domain, guest):
    for name, xml, text in [
            ("c", "<rsc_colocation id='c' rsc='{}' with-rsc='app' "
             "score='INFINITY'/>", "it would stop the guest"),
            ("s", "<rsc_order id='s'><resource_set id='t'>"
             "<resource_ref id='{}'/><resource_ref id='app'/>"
             "</resource_set></rsc_order>", "a set")]:
        merge(f"<constraints>{xml.format(guest.name)}</constraints>",
              "constraints")
        domain.run("adopt", 1, text)
        admin.run(f"cibadmin -D --xpath \"//constraints/*[@id='{name}']\"")
    domain.run("adopt")
    _, standby = guest.wait_protected()
    guest.kill("node1")
    pacemaker.wait_promoted(standby, guest.resource)
    guest.write()
    assert standby in pair.on(standby, "crm_resource", "-W", "-r", "app")

    pair.shell(standby, "TMPDIR=/run EDITOR='sed -i s/16384/24576/' "
               f"kemarictl edit {guest.name}")
    domain.run("release --reboot", 0, f"only on {standby}", node=standby)
    pacemaker.settle()
    assert "24576" in live_path(standby, guest.xml).read_text()
    assert plain.domains(standby) == [guest.name]
    assert guest.qemu_nodes() == [standby]
    guest.wait("to boot", lambda: guest.written(standby) == len(guest.ledger))


def test_release_updates_a_file_that_missed_a_snapshot(domain, guest):
    pair.shell("node1", f"virsh snapshot-create-as {guest.name} s1 "
               "--disk-only --no-metadata")
    domain.run("adopt")
    domain.run("release", 0, "Writing the present definition")
    assert "disk0.s1" in live_path("node1", guest.xml).read_text()


@pytest.mark.parametrize("domain", ["old"], indirect=True)
def test_voter_gets_no_replica(domain, guest):
    merge("<constraints><rsc_location id='voter' rsc='old' node='node2' "
          "score='-INFINITY' resource-discovery='never'/></constraints>",
          "constraints")
    domain.run("adopt")
    assert guest.wait_protected() == ("node1", "node3")
    assert not guest.file("node2").exists()


@pytest.mark.parametrize("domain", ["old"], indirect=True)
def test_opt_in_cluster_with_resource_sets(domain, guest):
    merge(OPT_IN)
    domain.constraints = constraints()
    domain.run("adopt")
    domain.assert_undisturbed()
    assert guest.wait_protected() == ("node1", "node3")
    assert "node2" not in admin.run(f"crm_resource -W -r {guest.resource}")
    domain.run("release")
    domain.assert_returned()
    assert not [name for name in constraints() if "kemari-allow" in str(name)]

    other = Domain(ledger.LedgerVM("plain"))
    other.run("adopt", 0, "is protected")
    other.assert_runs()


@pytest.mark.parametrize("domain", ["old"], indirect=True)
def test_refusals_leave_the_guest_running(domain, guest):
    admin.run("crm_attribute -n maintenance-mode -v true")
    domain.run("adopt", 1, "maintenance mode")
    admin.run("""
        crm_attribute -n maintenance-mode -D
        pcs resource create drbd ocf:pacemaker:Stateful promotable --disabled
        pcs constraint location drbd-clone avoids node2 node3
        pcs resource enable drbd-clone drbd --wait
        pcs constraint colocation add old with Promoted drbd-clone id=on-drbd
        """)
    domain.run("adopt", 1, "colocation on-drbd")
    admin.run("""
        pcs constraint delete on-drbd
        pcs resource group add web old
        pcs resource create address ocf:pacemaker:Dummy --group web --wait""")
    advice = re.findall("^  (pcs .*)", domain.run("adopt", 1, "group web"),
                        re.MULTILINE)
    admin.run("\n".join(advice))
    admin.pcs("constraint delete home")
    domain.assert_undisturbed()

    # Earlier moves have left these constraints behind.
    pacemaker.ban("old", "node2")
    merge("<constraints><rsc_location id='cli-prefer-old' rsc='old' "
          "role='Started' node='node1' score='INFINITY'/></constraints>",
          "constraints")
    domain.run("adopt")
    domain.assert_undisturbed()
    assert guest.wait_protected() == ("node1", "node3")
    pacemaker.clear(guest.resource)
    assert "cli-" not in admin.run("cibadmin -Q -o constraints")
