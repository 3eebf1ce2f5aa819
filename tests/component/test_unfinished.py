# SPDX-License-Identifier: GPL-2.0-or-later
"""Tries each unfinished operation against each command that changes a VM.

Corosync and Pacemaker's tools are real, and the CIB is a file. The commands
come from the help, so a new one is tried without a change here.
"""

import json
import re
from collections import namedtuple
from pathlib import Path
from urllib.parse import quote
from xml.sax.saxutils import escape, quoteattr

import pytest

from kmrtest.component import (cases, commands, kemarictl, mount_tmpfs, program,
                               run)
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

COROSYNC = """totem {\nversion: 2\ncluster_name: test\ntransport: udpu\n}
nodelist {\nnode {\nring0_addr: 127.0.0.1\nname: node1\nnodeid: 1\n}\n}
quorum {\nprovider: corosync_votequorum\n}
logging {\nto_syslog: no\nto_stderr: yes\n}
"""
DOMAIN = ("<domain type='qemu'><name>vm0</name><memory>16384</memory>"
          "<os><type>hvm</type></os><features><acpi/></features><devices/>"
          "</domain>")
AGENT = "class='ocf' provider='kemari' type='vm'"
CIB = """<cib validate-with='pacemaker-3.5' epoch='1' num_updates='0'
 admin_epoch='0' have-quorum='1'><configuration><crm_config/>
<nodes><node id='1' uname='node1'/></nodes><resources>{templates}
<clone id='vm0-clone'><primitive id='vm0' {agent}>{parameters}</primitive>
<meta_attributes id='meta'><nvpair id='p' name='promotable' value='true'/>
<nvpair id='t' name='target-role' value='Stopped'/></meta_attributes></clone>
</resources><constraints>{constraints}</constraints></configuration><status/>
</cib>"""
PIN = """<rsc_location id='kemari-transfer-vm0' rsc='vm0-clone'>
<rule id='rule' score='-INFINITY'><expression id='e' attribute='#uname'
 operation='ne' value='node1'/></rule></rsc_location>"""
OPERANDS = {"VM": "vm0", "FILE": "/run/vm0.xml", "DISK": "vdb", "DRIVE": "sda",
            "SIZE": "1G", "DIRECTORY": "/run", "IN": "/run", "OUT": "/run",
            "NODE": "node1", "NAME": "new"}
# kemarid alone decides on the first seven. The next two change no single VM.
# The last one has to stop a guest that another site has taken over.
ALWAYS = {"handover", "takeover", "drill", "reset", "resync", "protect",
          "force-quorum", "import", "rebalance", "site sync"}
QUERIES = {"status", "events", "health", "history", "record", "rebalance"}


def attributes(**values):
    return (f"<instance_attributes id='{min(values)}'>" + "".join(
        f"<nvpair id='kemari-{name.removeprefix('kemari-')}-vm0' name='{name}' "
        f"value={quoteattr(value)}/>" for name, value in values.items())
        + "</instance_attributes>")


def template(name, **values):
    return (f"<template id='kemari-{name}-vm0' {AGENT}>{attributes(**values)}"
            "</template>")


def site(role):
    return template("sites", **{"kemari-site": json.dumps(dict(
        vm="vm0", ticket="vm0", incoming="/run/in", outgoing="/run/out",
        role=role, generation=1, disks=1, copied=0, final=""))})


def record(kind, command, operands="", undo=""):
    text = (f"{kind}\n{command}\nnode1\n{undo}\n"
            f"kemarictl {command} vm0{operands}")
    return (f"<template id='kemari-operation-vm0' {AGENT} "
            f"description='{quote(text)}'/>")


State = namedtuple("State", "finish admits templates parameters constraints",
                   defaults=("", "", ""))
RESTORING = attributes(restoring="node1")
SITE = {"site setup", "site promote", "stop"}
each_state = cases(
    "state",
    adopt_begun=State("adopt vm0", {"adopt", "release", "cancel"},
                      record(1, "adopt")),
    release=State("release vm0", {"adopt", "release"}, record(1, "release"),
                  constraints=PIN),
    restore_begun=State("restore vm0 /b",
                        SITE | {"restore", "cancel", "backup"},
                        record(4, "restore", " /b")),
    restore=State("restore vm0", SITE | {"restore"}, parameters=RESTORING),
    promote=State("site promote vm0", SITE | {"site cancel"},
                  site("promoting")),
    promote_restoring=State("site promote vm0", SITE | {"site cancel"},
                            site("promoting"), RESTORING),
    demote=State("site demote vm0", SITE | {"site demote"}, site("demoting")),
    create=State("start vm0", {"define", "start", "undefine", "cancel", "stop",
                               "backup", "site setup"}, record(64, "start")),
    undefine=State("undefine vm0", {"undefine", "cancel", "stop", "backup",
                                    "site setup"}, record(128, "undefine")),
    domrename=State("domrename vm0 new", {"domrename", "stop"},
                    record(256, "domrename", " new")),
    attach=State("attach vm0 /run/vm0.xml",
                 {"attach", "detach", "cancel", "start", "stop", "backup",
                  "site setup", "force-boot", "discard"},
                 record(16, "attach", " /run/vm0.xml",
                        "kemarictl detach vm0 vdb")))


@pytest.fixture(scope="module")
def command_lines():
    """Maps each command that has --dry-run to its most drastic arguments."""
    lines = {}
    for name in commands("--help"):
        text = kemarictl(*name.split(), "--help")
        if "--dry-run" in text:
            words = re.findall(r" ([A-Z]+)", text.splitlines()[0])
            lines[name] = [*name.split(),
                           *(OPERANDS.get(word, "vm0") for word in words),
                           *re.findall(r"(?m)^  (--accept-data-loss)", text)]
    lines["unprotect"].append("--for=1m")
    lines["verify"].append("--keep=node1")
    return lines


@pytest.fixture
def cib(state, kemarid_stub, spawn, monkeypatch):
    mount_tmpfs("/var/lib/corosync")
    Path("/run/corosync.conf").write_text(COROSYNC)
    spawn("corosync", "-f", "-c", "/run/corosync.conf")
    wait_for("a quorum", lambda: re.search(
        "Quorate: +Yes", run("corosync-quorumtool", status=None)), 60)
    Path("/run/vm0.xml").write_text(DOMAIN)
    definition = template("definition", disks="replicated", origin="node1",
                          domain=DOMAIN)
    path = Path("/run/cib.xml")
    path.write_text(CIB.format(agent=AGENT, **state._asdict() | {
        "templates": definition + state.templates}))
    monkeypatch.setenv("CIB_file", str(path))
    monkeypatch.setenv("VISUAL", "sed -i s/16384/32768/")
    return path


@each_state
def test_only_commands_that_end_it_are_admitted(state, cib, command_lines,
                                                kemarid_stub):
    assert ALWAYS | state.admits < command_lines.keys()
    before = cib.read_text()
    refusal = re.compile(f"is unfinished; .*: kemarictl {state.finish}")
    wrong = {}
    for name in command_lines.keys() - ALWAYS - state.admits:
        text = kemarictl(*command_lines[name], status=1)
        if not refusal.search(text):
            wrong[name] = text
    assert set(re.findall(r"(?m)^\[(.*?)\]", kemarid_stub.output())) <= QUERIES
    for name in ALWAYS | state.admits:
        text = kemarictl(*command_lines[name], "--dry-run", status=None)
        if refusal.search(text):
            wrong[name] = text
    assert not wrong, json.dumps(wrong, indent=1)
    assert cib.read_text() == before


@each_state
def test_it_is_shown_with_its_advice(state, cib):
    advice = f"kemarictl {state.finish}"
    Path("/run/stub-status.json").write_text(json.dumps(dict(
        node="node1", nodes=["node1"], quorate=True, members=[],
        pairs=[dict(name="vm0", state="stopped")])))
    assert advice in kemarictl("status", status=2)
    assert advice in kemarictl("status", "vm0", status=2)
    assert re.search(f"CRITICAL +operations .*{advice}",
                     kemarictl("doctor", "--here", status=1))
    assert re.search(f'unfinished_operation{{vm="vm0".*{advice}.* 1\n',
                     kemarictl("metrics"))
    overview = json.loads(kemarictl("overview", "--output-as=json"))
    assert overview["verdict"] == "critical"
    # `attach` would be refused until the guest runs.
    assert overview["diagnosis"][0]["command"].startswith(advice) != (
        "attach" in advice)
    undo = overview["operations"][0]["undo"]
    assert not undo or re.match("kemarictl (.*) vm0", undo)[1] in state.admits


@cases("state", secondary=State("", set(), site("secondary")))
def test_new_definition_does_not_escape_the_second_site(state, cib):
    Path("/run/stub-status.json").write_text('{"node": "node1", "pairs": []}')
    run("cibadmin", "--delete", "--xml-text", "<clone id='vm0-clone'/>")
    assert "kemarictl site setup vm0" in kemarictl("start", "vm0", status=1)
    kemarictl("undefine", "vm0")
    assert "kemari-definition-vm0" not in cib.read_text()
    assert "kemari-sites-vm0" in cib.read_text()


@cases("state", restore_begun=State("", set(), record(4, "restore", " /b")))
def test_cancel_deletes_the_unpacked_images(state, cib):
    Path("/run/stub-status.json").write_text('{"node": "node1", "pairs": []}')
    disk = "<devices><disk><source file='/run/link'/></disk></devices>"
    cib.write_text(cib.read_text().replace(escape("<devices/>"), escape(disk)))
    image, unpacked = Path("/run/image"), Path("/run/image.kemari-restore")
    Path("/run/link").symlink_to(image)
    image.touch()
    unpacked.touch()
    kemarictl("cancel", "vm0")
    assert image.exists() and not unpacked.exists()


@cases("state", finished=State("", set()))
def test_consent_covers_only_the_preview(state, cib, kemarid_stub):
    def force_boot(current, *options, status):
        Path("/run/stub-status.json").write_text(json.dumps(dict(
            node="node1", pairs=[dict(
                name="vm0", replicated_disks=dict(current=[current]))])))
        return kemarictl("force-boot", "vm0", *options, status=status)

    Path("/run/kemari").mkdir()
    force_boot("node1", status=2)
    assert "writes on node2 are lost" in force_boot(
        "node2", "--accept-data-loss", "--output-as=text", status=2)
    assert "--accept-data-loss" not in kemarid_stub.output()
    force_boot("node2", "--accept-data-loss", status=0)
    assert "[force-boot][vm0][--accept-data-loss]" in kemarid_stub.output()


@cases("state", finished=State("", set()))
def test_stopped_vm_gets_the_advice_to_start(state, cib):
    Path("/run/stub-status.json").write_text('{"node": "node1", "pairs": []}')
    assert "run: kemarictl start vm0" in kemarictl("grow", "vm0", "vda", "1G",
                                                   status=1)
    Path("/run/stub-status.json").unlink()
    assert "start" not in kemarictl("status", "new", status=1)
    cib.write_text(cib.read_text().replace("vm0", "new"))
    assert "run: kemarictl start new" in kemarictl("status", "new", status=1)


@cases("state", adopt=State("", set(), record(1, "adopt"), constraints=PIN))
def test_adopted_guest_is_not_advised_to_shut_down(state, cib):
    Path("/run/stub-status.json").write_text(json.dumps(dict(
        node="node1", quorate=True, members=[], pairs=[dict(
            name="vm0", state="stopped", unmanaged_on="node1",
            reason="on that node, run: virsh shutdown vm0")])))
    for text in (kemarictl("status", status=2),
                 kemarictl("status", "vm0", status=2)):
        assert "kemarictl adopt vm0" in text and "virsh" not in text


@cases("state", finished=State("", set()))
def test_repair_of_a_mismatch_needs_consent(state, cib, kemarid_stub):
    Path("/run/stub-status.json").write_text(json.dumps(dict(
        node="node1", pairs=[dict(
            name="vm0", state="protected", primary=dict(node="node1"),
            replicated_disks={},
            verify=dict(mismatch="they differ", mismatch_bytes=65536))])))
    assert "64 KiB" in kemarictl("verify", "vm0", "--keep=node1", status=2)
    assert "[verify]" not in kemarid_stub.output()


@cases("state", finished=State("", set()))
def test_large_guest_gets_time_to_boot(state, cib, spawn):
    """kemarid allows 30 s, and a second for each GiB above 16."""
    Path("/run/stub-status.json").write_text(json.dumps(dict(
        node="node1", quorate=True, nodes=["node1"], pairs=[],
        members=[dict(name="node1", corosync=True, responsive=True,
                      survey=dict(libvirt=True, memory_mib=512 << 10))])))
    cib.write_text(cib.read_text().replace("16384", str(256 << 20)).replace(
        "</primitive>", "<operations><op id='op' name='promote' interval='0s' "
        "timeout='90s'/></operations></primitive>"))
    run("crm_simulate", "--xml-file", cib, "--save-output", cib, "--simulate",
        "--quorum=true", "--node-up=node1")
    spawn(program("kemarictl"), "start", "vm0")
    wait_for("the timeout", lambda: 'timeout="330s"' in cib.read_text(), 60)


@cases("state", finished=State("", set(), parameters="""<operations>
       <op id='o' name='promote' interval='0' timeout='90s'/></operations>"""))
def test_promote_timeout_follows_an_edit(state, cib, settings_file,
                                         monkeypatch):
    def timeout_s():
        return int(re.search(r"timeout=.(\d+)s", cib.read_text())[1])

    Path("/run/stub-status.json").write_text(
        '{"node": "node1", "quorate": true, "pairs": []}')
    cib.write_text(cib.read_text().replace("id='disks'",
                                           "id='kemari-attributes-vm0'"))
    kemarictl("edit", "vm0")
    assert timeout_s() == 90
    monkeypatch.setenv("VISUAL", f"sed -i s/32768/{256 << 20}/")
    kemarictl("edit", "vm0", "--dry-run")
    assert timeout_s() == 90
    kemarictl("edit", "vm0")
    assert timeout_s() > 256


@pytest.fixture
def volume(cib, fake_command):
    """Runs vm0 on a block device, and returns a setter of that one's size."""
    def set_mib(mib):
        fake_command("virsh", f"""case "$*" in
            *dumpxml*) cat /run/vm0.xml ;;
            *domstats*) printf 'block.0.%s\\n' name=vda capacity={64 << 20} \\
                physical={mib << 20} ;;
            esac""")

    disk = ("<devices><disk type='block'><source dev='/dev/vg/vm0'/>"
            "<target dev='vda'/></disk></devices>")
    cib.write_text(cib.read_text().replace(escape("<devices/>"), escape(disk)))
    Path("/run/vm0.xml").write_text(DOMAIN.replace("<devices/>", disk))
    Path("/run/stub-status.json").write_text(json.dumps(dict(
        node="node1", quorate=True,
        pairs=[dict(name="vm0", state="degraded",
                    primary=dict(node="node1"))])))
    return set_mib


@cases("state", grow=State("", set(), record(16, "grow", " vda 96M")))
def test_growth_goes_back_only_before_the_extension(state, cib, volume):
    """No other host answers here, which must not prevent either way out."""
    grow = "grow", "vm0", "vda", "96M", "--dry-run"
    volume(96)
    assert "until you run: kemarictl grow vm0 vda 96M" in kemarictl(
        "cancel", "vm0", status=1)
    kemarictl(*grow)
    volume(64)
    assert "Checking all hosts" in kemarictl(*grow, status=1)
    kemarictl("cancel", "vm0")
    assert "kemari-operation-vm0" not in cib.read_text()


@cases("state", grow=State("", set(), record(16, "grow", " vda 96M")))
def test_half_grown_volume_is_never_given_up(state, cib, volume, fake_command):
    """Each query of the CIB fails once, and then the definition is damaged."""
    volume(96)
    for number in range(1, 9):
        Path("/run/calls").write_text("")
        fake_command("cibadmin", f"""echo >>/run/calls
            [ "$(wc -l </run/calls)" != {number} ] &&
            exec /usr/sbin/cibadmin "$@" """)
        kemarictl("cancel", "vm0", status=1)
    cib.write_text(cib.read_text().replace("replicated", "unknown"))
    assert "is damaged" in kemarictl("cancel", "vm0", status=1)
    assert "kemari-operation-vm0" in cib.read_text()


@cases("state", grow=State("", set(), record(16, "grow", " vda 96M").replace(
    "/>", f">{attributes(device='vdz', size='1G', digest='0')}</template>")))
def test_operands_of_a_replaced_record_are_ignored(state, cib, volume):
    """Release 0.3 replaces only the description."""
    volume(96)
    assert "disk vda on node1 is already extended" in kemarictl(
        "cancel", "vm0", status=1)
