# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs each crmsh command of the manual, on nodes that have no pcs."""

import re

import pytest

from kmrtest import build
from kmrtest.lab import (admin, base, cluster, cockpit, disks, faults,
                         pacemaker, pair)
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import now_us, wait_for

pytestmark = pytest.mark.parallel

REFERENCE = build.TOP / "docs/crmsh.md"
PAGES = list(build.TOP.glob("docs/*.md"))
COMMAND = re.compile(r"(?s:crm configure <<END.*?\nEND)|(?<=[ `])crm [^`\n]*")
CREATE = "configure <<END"


class Manual:
    def __init__(self):
        text = "".join(page.read_text() for page in PAGES)
        self.commands = set(COMMAND.findall(re.sub(r"\\\n *# *", "", text)))
        self.unused = set(self.commands)

    def __call__(self, start, *edits, prefix=""):
        """Runs the one command that begins so, after re.sub() of `edits`."""
        command, = (each for each in self.commands
                    if each.startswith(f"crm {start}"))
        self.unused.discard(command)
        for pattern, replacement in edits:
            command = re.sub(pattern, replacement, command)
        return admin.run(f"{prefix} {command}", "node1")


def cib_has(xpath):
    return cluster.in_node("node1", "cibadmin", "--query", "--xpath",
                           xpath).returncode == 0


def has_value(name, value):
    return cib_has(f"//nvpair[@name='{name}'][@value='{value}']")


def doctor():
    return pair.output("node1", "kemarictl doctor")


def configure_absent_devices(crm):
    """The lab has no IPMI and no booth, so this changes a copy of the CIB."""
    copy = "CIB_file=/run/cib.xml"
    admin.run(f"cibadmin --query >/run/cib.xml; {copy} crm configure "
              "primitive fence-kemari stonith:fence_kemari")
    for start in ("primitive ipmi1", "fencing_topology", "primitive booth-ip",
                  "primitive booth-site", "group booth"):
        crm(f"configure {start}", prefix=copy)
    shown = crm("configure show", prefix=copy)
    assert "node1: fence-kemari ipmi1" in shown and "group booth" in shown
    for name in "db", "app":
        admin.run(f"{copy} crm configure primitive {name} "
                  "ocf:pacemaker:Stateful")
        admin.run(f"{copy} crm configure clone {name}-clone {name} "
                  "meta promotable=true")
    crm("configure order", prefix=copy)
    crm("configure colocation", prefix=copy)
    crm("configure modgroup", ("web", "booth"), ("vm0", "booth-ip"),
        prefix=copy)
    assert "group booth booth-site" in crm("configure show", prefix=copy)


def protect(crm):
    class DefinedVM(ProtectedVM):
        def create(self, _):
            disks.prepare(self.kind)
            admin.run("kemarictl define /etc/kemari/vm0.xml --disks=replicated")
            crm(CREATE)

    admin.run("crm_attribute --name no-quorum-policy --delete")
    crm("configure property no-quorum")
    assert has_value("no-quorum-policy", "freeze")
    vm = DefinedVM("replicated")
    vm.start_client(connections=2, interval_ms=200)
    pacemaker.settle()
    assert "Promoted" in crm("status")
    findings = doctor()
    assert "where a message names a pcs command" in findings
    assert "operations" not in findings and "needlessly" not in findings
    return vm


def change_settings(crm):
    """crmsh rewrites what it edits, which must not damage the definition."""
    definition = admin.run("kemarictl dumpxml vm0")
    crm("node attribute")
    crm("configure property node-health")
    assert has_value("kemari-room", "east")
    assert has_value("allow-unhealthy-nodes", "true")
    assert has_value("node-health-strategy", "migrate-on-red")
    faults.install_wrapper("node1", "edit", 'sed -i s/=3600s/=3601s/ "$1"')
    crm("configure edit", ("crm (.*) vm0", r"'crm --force \1' /dev/null"),
        prefix="EDITOR=edit script -qec")  # It insists on a terminal.
    assert cib_has("//op[@timeout='3601s']")
    assert admin.run("kemarictl dumpxml vm0") == definition


def drain(crm):
    for leave, back in (("node standby", "node online"),
                        ("resource ban", "resource clear")):
        node = pair.sides()[0]
        crm(leave, ("node1", node))
        wait_for(f"the pair to leave {node}",
                 lambda: node not in (pair.roles() or [node]), 180, 1)
        crm(back, ("node1", node))
        pair.wait_for_output(node, "crm_resource --locate -r vm0-clone", node)
        pacemaker.settle()
    crm("resource cleanup")
    crm("resource refresh")
    pacemaker.settle()


def remove(crm, vm):
    admin.run("kemarictl stop vm0")
    admin.wait_stopped()
    pacemaker.settle()
    crm("resource start")
    vm.start_client()
    vm.verify()
    crm("--wait resource stop")
    admin.run("crm_resource -r vm0 -p restoring -v node1")
    crm("resource param")
    assert not has_value("restoring", "node1")
    crm("configure delete vm0")
    assert not cib_has("//clone")


def migrate(crm):
    """The edits are those of the manual's table for a plain primitive."""
    vm1 = "vm0", "vm1"
    for node in base.nodes():
        pair.shell(node, "sed -i '/<disk /,/<.disk>/d; s/workload.disk=[^<]*//'"
                   " /etc/kemari/vm1.xml")
    crm("configure location")
    assert cib_has("//rsc_location[@rsc-pattern='.*'][@node='node3']"
                   "[@score='-INFINITY'][@resource-discovery='never']")
    crm("configure delete ID", ("ID", "vote-only-node3"))
    assert not cib_has("//rsc_location")
    crm(CREATE, vm1, ("clone .*\n.*\n|op monitor interval=10s \\S+", ""),
        (":vm", ":vm config=/etc/kemari/vm1.xml meta allow-migrate=true"))
    pacemaker.settle()
    crm("resource meta vm0 set", vm1)
    assert has_value("kemari-migration", "hybrid")
    crm("resource meta vm0 delete", vm1, ("site", "migration"))
    assert not has_value("kemari-migration", "hybrid")
    target = pair.others(pair.status("vm1")["primary"]["node"])[0]
    began = now_us()
    crm("resource move", vm1, ("node2", target))
    pacemaker.settle()
    assert pair.status("vm1")["primary"]["node"] == target
    admin.assert_never_entered(began, "BOOTING", vm="vm1")


def fence(crm):
    """--force answers the question that crmsh asks on a terminal."""
    edits = ("node1", "node3"), ("crm", "crm --force")
    began = now_us()
    crm("node fence", *edits)
    faults.wait_fenced("node3", began)
    pair.wait_for_output("node1", "crm_mon -1", "Online: [ node1 node2 node3")
    began = now_us()
    faults.vanish("node3")
    faults.wait_fencing_failed("node3", began)
    crm("node clearstate", *edits)
    pair.wait_for_output("node1", "crm_mon -1", "OFFLINE: [ node3")


@pytest.mark.timeout(1200)
@pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)
def test_commands_of_the_manual(lab):
    cockpit.install("node1", "crmsh")
    for node in base.nodes():
        pair.shell(node, "rm /usr/sbin/pcs; ! command -v pcs")
    crm = Manual()
    configure_absent_devices(crm)
    vm = protect(crm)
    change_settings(crm)
    drain(crm)
    vm.verify()
    remove(crm, vm)
    crm(CREATE, (r"op \w+( \w+=\w+)+", ""),
        ("meta", "meta target-role=Stopped"), ("crm", "crm --force"))
    findings = doctor()
    assert "does not monitor" in findings and "no demote timeout" in findings
    migrate(crm)
    fence(crm)
    assert not crm.unused


@pytest.mark.ci
def test_each_pcs_command_has_an_equivalent():
    """That covers the manual, and the advice in the programs' messages."""
    sources = [*PAGES, *build.TOP.glob("kemarid/**/*.[ch]"),
               *build.TOP.glob("resource-agents/*.in"),
               *build.TOP.glob("docs/man/*.in")]
    text = re.sub(r'"\s+"', "", "".join(path.read_text() for path in sources))
    named = set(re.findall(r"pcs (?:cluster|constraint|host|node|property|"
                           r"qdevice|quorum|resource|stonith) [-a-z]+", text))
    assert len(named) > 20
    reference = REFERENCE.read_text()
    assert sorted(each for each in named if each not in reference) == []
