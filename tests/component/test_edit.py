# SPDX-License-Identifier: GPL-2.0-or-later
"""Tries the options of `edit`, and what follows a guest's own power-off.

Corosync and Pacemaker's tools are real, and the CIB is a file.
"""

import json
import re
import time
from pathlib import Path
from urllib.parse import quote
from xml.etree import ElementTree
from xml.sax.saxutils import quoteattr

import pytest

from kmrtest.component import cases, kemarictl, mount_tmpfs, run
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

NODES = ["node1", "node2", "node3"]
COROSYNC = """totem {\nversion: 2\ncluster_name: test\ntransport: udpu\n}
nodelist {\nnode {\nring0_addr: 127.0.0.1\nname: node1\nnodeid: 1\n}\n}
quorum {\nprovider: corosync_votequorum\n}
logging {\nto_syslog: no\nto_stderr: yes\n}
"""
DOMAIN = """<domain type='qemu'><name>{name}</name>
<uuid>00000000-0000-4000-8000-00000000000{number}</uuid>
<memory unit='MiB'>256</memory>{more}
<os><type arch='x86_64' machine='pc-q35-7.2'>hvm</type></os>
<features><acpi/></features><devices><controller type='usb' model='none'/>
<interface type='bridge'><mac address='{mac}'/><source bridge='br0'/>
<model type='virtio'/><driver name='qemu'/></interface>
<memballoon model='none'/></devices></domain>"""
AGENT = "class='ocf' provider='kemari' type='vm'"
TEMPLATE = """<template id='kemari-definition-{name}' {agent}>
<instance_attributes id='kemari-attributes-{name}'>
<nvpair id='kemari-disks-{name}' name='disks' value='shared'/>
<nvpair id='kemari-domain-{name}' name='domain' value={xml}/>
</instance_attributes></template>"""
CIB = """<cib validate-with='pacemaker-3.7' epoch='1' num_updates='0'
 admin_epoch='0' have-quorum='1'><configuration><crm_config>
<cluster_property_set id='options'><nvpair id='stonith' name='stonith-enabled'
 value='false'/></cluster_property_set></crm_config><nodes>{nodes}</nodes>
<resources>{templates}<clone id='vm0-clone'><primitive id='vm0' {agent}/>
<meta_attributes id='meta'><nvpair id='p' name='promotable' value='true'/>
</meta_attributes></clone><primitive id='service' class='ocf'
 provider='pacemaker' type='Dummy'/></resources><constraints/></configuration>
<status/></cib>"""
OWN_MAC, OTHER_MAC = "52:54:00:00:00:01", "52:54:00:0a:bc:02"
NUMA = "<cpu><numa>{}</numa></cpu>"
CELL = "<cell id='{0}' cpus='{0}' memory='{1}' unit='MiB'/>"


def set_status(memory_mib=(8192, 8192, 8192), runs=True):
    Path("/run/stub-status.json").write_text(json.dumps({
        "node": "node1", "quorate": True, "nodes": NODES,
        "members": [{"name": name, "corosync": True, "responsive": True,
                     "survey": {"libvirt": True, "memory_mib": mib}}
                    for name, mib in zip(NODES, memory_mib)],
        "pairs": [{"name": "vm0", "resource": "vm0", "voters": NODES,
                   "state": "protected" if runs else "stopped",
                   "primary": {"node": "node1"} if runs else None}]}))


@pytest.fixture
def create(settings_file, kemarid_stub, spawn, monkeypatch):
    """Returns a function that defines vm0, beside the VM `other`."""
    def write(more="", mac=OWN_MAC):
        domains = {"vm0": dict(number=1, more=more, mac=mac),
                   "other": dict(number=2, more="", mac=OTHER_MAC)}
        Path("/run/cib.xml").write_text(CIB.format(
            agent=AGENT,
            nodes="".join(f"<node id='{name}' uname='{name}'/>"
                          for name in NODES),
            templates="".join(TEMPLATE.format(
                name=name, agent=AGENT,
                xml=quoteattr(quote(DOMAIN.format(name=name, **values))))
                for name, values in domains.items())))

    mount_tmpfs("/var/lib/corosync")
    Path("/run/corosync.conf").write_text(COROSYNC)
    spawn("corosync", "-f", "-c", "/run/corosync.conf")
    wait_for("a quorum", lambda: re.search(
        "Quorate: +Yes", run("corosync-quorumtool", status=None)), 60)
    monkeypatch.setenv("CIB_file", "/run/cib.xml")
    monkeypatch.setenv("CIB_shadow_dir", "/run")
    monkeypatch.setenv("TMPDIR", "/run")
    monkeypatch.setenv("VISUAL", "false")
    set_status()
    write()
    return write


def edit(*options, status=0):
    __tracebackhide__ = True
    return kemarictl("edit", "vm0", *options, status=status)


def domain():
    return ElementTree.fromstring(kemarictl("dumpxml", "vm0"))


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_file_from_windows_is_defined(create, encoding):
    set_status(runs=False)
    path = Path("/run/vm0.xml")
    path.write_text(DOMAIN.format(name="vm0", number=1, mac=OWN_MAC,
                                  more="<title>Büro</title>"),
                    encoding=encoding, newline="\r\n")
    kemarictl("define", path)
    assert domain().findtext("title") == "Büro"


@pytest.mark.parametrize("code", [0x0d, 0x09, 0x85])
def test_control_character_in_a_new_name_is_refused(create, code):
    set_status(runs=False)
    path, cib = Path("/run/new.xml"), Path("/run/cib.xml").read_text()
    path.write_text(DOMAIN.format(name=f"web&#{code};", number=3, more="",
                                  mac="52:54:00:00:00:03"))
    name = f"web{chr(code)}"
    for words in ("define", path), ("domrename", "vm0", name):
        assert f"control character U+{code:04X}" in kemarictl(*words, status=1)
    assert Path("/run/cib.xml").read_text() == cib


def test_size_is_changed_everywhere(create):
    create("<currentMemory unit='MiB'>128</currentMemory>"
           "<vcpu current='2'>4</vcpu><cpu>"
           "<topology sockets='2' cores='1' threads='2'/><numa>"
           "<cell id='0' cpus='0-3' memory='256' unit='MiB'/></numa></cpu>")
    edit("--memory", "2G", "--vcpus", "8")
    root = domain()
    for name in "memory", "currentMemory":
        assert (root.findtext(name), root.find(name).attrib) == (
            "2097152", {"unit": "KiB"})
    assert (root.findtext("vcpu"), root.find("vcpu").attrib) == ("8", {})
    assert root.find("cpu/topology").attrib == dict(sockets="2", cores="2",
                                                    threads="2")
    assert root.find("cpu/numa/cell").attrib == dict(
        id="0", cpus="0-7", memory="2097152", unit="KiB")

    edit("--vcpus=6")
    assert domain().find("cpu/topology").attrib == dict(sockets="1", cores="3",
                                                        threads="2")
    assert "is unchanged" in edit("--vcpus=6")


def test_what_cannot_be_adjusted_is_refused(create):
    two_cells = NUMA.format(CELL.format(0, 128) + CELL.format(1, 128))
    for more, option, status, text in [
            ("", "--memory=2048", 2, "with M, G or T"),
            ("", "--memory=1.5G", 2, "whole number"),
            ("", "--vcpus=0", 2, "from 1 to 4096"),
            ("", "--vcpus=", 2, "from 1 to 4096"),
            ("", "--on-poweroff=preserve", 2, "restart or destroy"),
            ("<memoryBacking><hugepages><page size='1' unit='G'/></hugepages>"
             "</memoryBacking>", "--memory=1536M", 2, "pages, 1024M"),
            (two_cells, "--memory=1G", 1, "several NUMA cells"),
            (two_cells, "--vcpus=4", 1, "several NUMA cells"),
            ("<memtune><hard_limit unit='G'>1</hard_limit></memtune>",
             "--memory=1G", 1, "<memtune>"),
            ("<maxMemory unit='G'>1</maxMemory>", "--memory=2G", 1,
             "<maxMemory>"),
            ("<cputune><vcpupin vcpu='0' cpuset='0'/></cputune>", "--vcpus=2",
             1, "single vCPUs"),
            ("<cpu><topology sockets='1' cores='1' threads='2'/></cpu>",
             "--vcpus=3", 1, "<topology>")]:
        create(more)
        before = Path("/run/cib.xml").read_text()
        assert text in edit(option, status=status)
        assert Path("/run/cib.xml").read_text() == before


def test_memory_must_fit_two_hosts(create):
    set_status((65536, 4096, 4096))
    assert re.search("each of two hosts.*node2 has 4096 MiB",
                     edit("--memory=4G", status=1))
    assert not list(Path("/run").glob("kemari-*.xml"))
    set_status((65536, 4096, 0))  # The size of node3 is unknown.
    edit("--memory=4G")
    # Hosts that have shrunk must not prevent other edits.
    set_status((1024, 1024, 1024))
    edit("--memory=3G")
    Path("/run/new.xml").write_text(DOMAIN.format(
        name="new", number=3, more="", mac="52:54:00:00:00:03").replace(
            ">256<", ">2048<"))
    assert "on its host" in kemarictl("define", "/run/new.xml",
                                      "--disks=shared", status=1)


def test_implausible_memory_needs_force(create, monkeypatch):
    def in_editor(old, new):
        monkeypatch.setenv("VISUAL", f"sed -i s,{old},{new},")

    before = Path("/run/cib.xml").read_text()
    assert "only 1 MiB" in edit("--memory=1M", status=1)
    assert "only 31 MiB" in edit("--memory=31M", status=1)
    in_editor("MiB", "KiB")
    assert "only 0.25 MiB" in edit(status=1)
    in_editor("</memory>", "</memory><currentMemory>1024</currentMemory>")
    assert "only 1 MiB" in edit(status=1)
    Path("/run/new.xml").write_text(DOMAIN.format(
        name="new", number=3, more="", mac="52:54:00:00:00:03").replace(
            ">256<", ">8<"))
    define = "define", "/run/new.xml", "--disks=shared"
    assert "add --force" in kemarictl(*define, status=1)
    assert Path("/run/cib.xml").read_text() == before

    assert "only 8 MiB" not in kemarictl(*define, "--force", status=None)
    edit("--force")
    assert domain().findtext("currentMemory") == "1024"
    edit("--vcpus=2")  # The size was accepted once.


def test_mac_address_of_another_vm_is_refused(create, monkeypatch):
    monkeypatch.setenv("VISUAL", f"sed -i s/{OWN_MAC}/52:54:0:A:BC:2/")
    assert f"the MAC address {OTHER_MAC} belongs to the VM other" in edit(
        status=1)
    create(mac=OTHER_MAC)  # An earlier release has allowed this.
    edit("--vcpus=2")


def start_nodes():
    run("crm_simulate", "--xml-file=/run/cib.xml", "--simulate",
        "--quorum=true", "--save-output=/run/cib.xml",
        *(f"--node-up={node}" for node in NODES))


def pending():
    status = json.loads(kemarictl("status", "--full", "--output-as=json"))
    return [row["text"] for row in status["pairs"][0]["diagnosis"]
            if row["id"] == "definition-pending"]


def test_edit_is_pending_until_the_boot(create):
    set_status(runs=False)
    assert "reboot" not in edit("--memory=512M")
    set_status()
    assert "reboot" not in edit("--on-poweroff=destroy")
    assert not pending()

    start_nodes()
    assert "kemarictl reboot vm0" in edit("--memory=1G")
    edit("--memory=512M")
    assert not pending()
    edit("--vcpus=2")
    edit("--memory=1G")
    text, = pending()
    assert re.search("of vcpu, memory waits.*kemarictl reboot vm0", text)
    assert text in kemarictl("status", "vm0", status=None)
    assert text in kemarictl("doctor", "--here", status=None)

    kemarictl("prepare-boot", "vm0", "node1")
    assert not pending()
    assert "kemari-booted" not in Path("/run/cib.xml").read_text()


def test_each_part_of_an_edit_is_pending(create):
    create("<currentMemory unit='MiB'>256</currentMemory>"
           "<vcpu placement='static'>1</vcpu>")
    edit("--memory", "192M", "--vcpus", "2")
    text, = pending()
    assert "of memory, currentMemory, vcpu waits" in text


def set_meta(name, value):
    run("cibadmin", "--modify", "--allow-create", "--scope=resources",
        "--xml-text", "<primitive id='vm0'><meta_attributes id='m'><nvpair "
        f"id='{name}-vm0' name='{name}' value='{value}'/></meta_attributes>"
        "</primitive>")


def reboot_was_asked(age_s):
    return lambda: set_meta("kemari-reboot", int(time.time()) - age_s)


def unmanage():
    set_meta("is-managed", "false")


def shut_node_down():
    run("cibadmin", "--modify", "--scope=status", "--allow-create",
        "--xml-text", "<status><node_state id='node1' uname='node1'>"
        "<transient_attributes id='node1'><instance_attributes id='s'>"
        "<nvpair id='s-s' name='shutdown' value='1'/></instance_attributes>"
        "</transient_attributes></node_state></status>")


def add_dependent():
    run("cibadmin", "--create", "--scope=constraints", "--xml-text",
        "<rsc_order id='o' first='vm0-clone' then='service'/>")
    start_nodes()


def off(cause):
    return kemarictl("resource", "off", "vm0", "node=node1",
                     f"cause={cause}").splitlines()[-1]


def is_disabled():
    return 'value="Stopped"' in Path("/run/cib.xml").read_text()


def test_only_its_own_shutdown_keeps_a_guest_off(create):
    assert off("shutdown") == "boot"
    edit("--on-poweroff=destroy")
    chosen = Path("/run/cib.xml").read_text()
    for prepare, cause, verdict, disabled in [
            (None, "shutdown", "wait", True),
            (None, "reboot", "boot", False),
            (None, "none", "boot", False),
            (reboot_was_asked(60), "shutdown", "boot", False),
            (reboot_was_asked(7200), "shutdown", "wait", True),
            (unmanage, "shutdown", "none", False),
            (unmanage, "reboot", "boot", False),
            (shut_node_down, "shutdown", "none", False),
            (add_dependent, "shutdown", "boot", False),
            (lambda: set_meta("target-role", "Stopped"), "reboot", "wait",
             True)]:
        Path("/run/cib.xml").write_text(chosen)
        if prepare:
            prepare()
        assert (off(cause), is_disabled()) == (verdict, disabled), (
            prepare, cause)
        assert "kemari-reboot" not in Path("/run/cib.xml").read_text()

    Path("/run/cib.xml").write_text(chosen)
    edit("--on-poweroff=restart")
    assert off("shutdown") == "boot" and domain().find("metadata") is None


@cases("operations, seconds",
       stated=("<op id='d' name='demote' interval='0' timeout='4min'/>", 180),
       default=("", 15))
def test_stop_gives_its_limit_in_seconds(create, operations, seconds):
    run("cibadmin", "--modify", "--allow-create", "--scope=resources",
        "--xml-text", "<primitive id='vm0'>"
        f"<operations>{operations}</operations></primitive>")
    assert f"after {seconds} s" in kemarictl("stop", "vm0", "--dry-run")
