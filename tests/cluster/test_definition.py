# SPDX-License-Identifier: GPL-2.0-or-later
"""One definition for the whole cluster: define, edit, dumpxml and undefine."""

import contextlib
import re
import shlex
from urllib.parse import quote

import pytest

from kmrtest.lab import admin, cluster, ledger, pacemaker, pair
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

OPERATOR = "setpriv --reuid=nobody --regid=haclient --clear-groups"
ACLS = """<acls><acl_role id='operator'>
<acl_permission id='read' kind='read' xpath='/cib'/>
<acl_permission id='meta' kind='write' xpath='//meta_attributes'/>
<acl_permission id='role' kind='write' xpath="//nvpair[@name='target-role']"/>
</acl_role><acl_target id='nobody'><role id='operator'/></acl_target></acls>"""
NIC = ("<interface type='bridge'><source bridge='br-guest'/>"
       "<model type='virtio'/><driver name='qemu'/></interface>")


def dumpxml(guest, node="node2"):
    return guest.kemarictl(node, "dumpxml")


def edit(guest, script, node="node1"):
    """Edits the XML with a sed script, and returns the command's output."""
    live_path(node, "/run/script").write_text(script)
    return pair.output(node, "TMPDIR=/run EDITOR='sed -i -f /run/script' "
                       f"kemarictl edit {guest.name}")


def memory_mib(guest, node):
    xml = pair.on(node, "virsh", "dumpxml", guest.name)
    return int(re.search(r"(\d+)</memory>", xml)[1]) // 1024


@pytest.fixture
def defined(guest):
    """A defined VM without a resource. Its file remains only on node1."""
    guest.define()
    guest.install("node1")
    guest.create_image("node2")
    for node in "node2", "node3":
        live_path(node, guest.xml).unlink()
    assert_kemarictl("node1", f"define {guest.xml}", 0,
                     "with replicated disks and the origin node1")
    return guest


@pytest.mark.ci
def test_edit_reaches_a_node_that_was_away(defined):
    guest = defined
    create = f"pcs resource create {guest.name} ocf:kemari:vm"
    assert_kemarictl("node1", f"protect {guest.name}", 1,
                     f"kemarictl start {guest.name}")
    admin.run(create)
    guest.write()
    pair.wait_for_output("node1", f"pcs resource config {guest.resource}",
                         "resource-stickiness=INFINITY", 30)
    pacemaker.wait_promoted("node1", guest.resource)
    assert not pair.failed_actions()
    assert "resources" not in admin.run("kemarictl doctor --here")
    pid = pair.qemu_pid("node1", guest.name)

    admin.run("systemctl stop pacemaker", "node2")
    assert "next boots" in edit(guest, "s/>16</>24</")
    assert "writable disks" in edit(guest, "s/vda/vdb/")
    assert_kemarictl("node1", f"define {guest.xml} --disks=shared", 1,
                     "kemarictl stop")
    assert_kemarictl("node1", f"undefine {guest.name}", 1, "is running")
    admin.run("systemctl start pacemaker", "node2")
    guest.write()
    assert pair.qemu_pid("node1", guest.name) == pid
    assert memory_mib(guest, "node2") == 16

    guest.kill("node1")
    pacemaker.wait_promoted("node2", guest.resource)
    guest.write()
    guest.stop()
    pacemaker.ban(guest.resource, "node1", promoted=True)
    guest.start()
    guest.write()
    assert guest.wait_running() == "node2"
    assert memory_mib(guest, "node2") == 24

    # The stop of a deleted resource must not wait for a handover.
    pacemaker.delete(guest.resource)
    guest.wait("to stop", lambda: not guest.qemu_nodes())
    assert_kemarictl("node3", f"undefine {guest.name}", 0)
    assert_kemarictl("node1", f"dumpxml {guest.name}", 1, "is not defined")


@pytest.mark.ci
def test_operator_cannot_change_the_definition(defined):
    def as_operator(script):
        return cluster.in_node("node1", "bash", "-c", f"{OPERATOR} {script}")

    def merge(kind, set_id, nvpair):
        xml = (f"<template id='kemari-definition-{name}'><{kind} id='{set_id}'>"
               f"<nvpair {nvpair} value='{forged}'/></{kind}></template>")
        return as_operator("cibadmin --modify --scope resources --xml-text "
                           + shlex.quote(xml)).returncode == 0

    name, before = defined.name, dumpxml(defined)
    forged = quote(before.replace(">16<", ">66<"))
    pair.on("node1", "cibadmin", "--create", "--scope", "configuration",
            "--xml-text", ACLS)
    admin.run("crm_attribute --name enable-acl --update true")
    assert as_operator(f"kemarictl dumpxml {name}").stdout == before

    ours = "instance_attributes", f"kemari-attributes-{name}"
    assert not merge(*ours, f"id='kemari-domain-{name}'")
    assert not merge(*ours, f"id='kemari-domain-{name}' name='target-role'")
    assert as_operator(f"kemarictl undefine {name}").returncode == 1
    # Pacemaker allows these, but they must have no effect.
    assert merge("meta_attributes", "set", "id='one' name='domain'")
    assert merge(*ours, "id='two' name='target-role'")
    merge(*ours, "id='two' name='domain'")
    assert dumpxml(defined) == before
    assert defined.kemarictl("node1", "definition") == before


@pytest.mark.ci
def test_bad_edits_change_nothing(defined):
    before = dumpxml(defined)
    for script, message in {
        "s|</devices>|<graphics type='vnc' passwd='s3cret'/>&|": "password",
        "s|<target|<source query='token=s3cret'/>&|": "query of a URL",
        "s|<os>|<sysinfo type='fwcfg'><entry name='opt/a'>s3cret</entry>"
        "</sysinfo>&|": "provisioning data",
        "s|<name>|&other|": f"must be {defined.name}",
        "s|<uuid>........|<uuid>00000000|": "already exists with the UUID",
        "s|</devices>||": "mismatch",
        f"s|<os>|<description>{'x' * 65536}</description>&|": "the limit is",
        "s|virtio|usb|": "cannot be protected",
    }.items():
        printed = edit(defined, script)
        assert message in printed and "Your version is kept" in printed
    assert "the editor has failed" in edit(defined, "s")
    assert "is unchanged" in edit(defined, "")
    assert_kemarictl("node1", f"define {defined.xml} --origin=node9", 1,
                     "no node node9")
    assert dumpxml(defined) == before
    assert "s3cret" not in admin.run("cibadmin --query")


def test_dry_runs_change_nothing(defined):
    query = "cibadmin --query --scope configuration; ls /run/{*.xml,a} || true"
    before = admin.run(query)
    admin.run(f"sed -i 's/>16</>24</' {defined.xml}")
    for line in (f"define {defined.xml}", f"edit {defined.name}",
                 f"undefine {defined.name}", f"release {defined.name}",
                 f"import {defined.xml} --disks=replicated --output=/run/a"):
        assert "dry run" in admin.run(
            "TMPDIR=/run EDITOR='sed -i /memory/s/16/24/' "
            f"kemarictl {line} --dry-run")
    assert admin.run(query) == before


def test_copy_needs_its_own_uuid_and_image(defined):
    xml = dumpxml(defined).replace("<name>", "<name>copy")
    copy = live_path("node1", "/run/copy.xml")
    for text, what in ((xml, re.search("<uuid>(.*)</uuid>", xml)[1]),
                       (re.sub("<uuid>.*</uuid>", "", xml), "disk0.qcow2")):
        copy.write_text(text)
        assert_kemarictl("node1", "define /run/copy.xml --disks=replicated", 1,
                         f"{what} belongs to the VM {defined.name}")
    copy.write_text(text.replace("disk0", "disk1"))
    assert_kemarictl("node1", "define /run/copy.xml --disks=replicated", 0)


def test_identity_is_pinned_and_text_is_preserved(defined):
    text = "Größe\t100%41\n\\n &amp; \"a\" 'b'"
    file = live_path("node1", defined.xml)
    identifier = re.search("<uuid>.*</uuid>", file.read_text())[0]
    file.write_text(file.read_text().replace("</devices>", NIC + "</devices>")
                    .replace(identifier, f"<description>{text}</description>"))
    assert_kemarictl("node1", f"define {defined.xml}", 0, "replicated disks")
    first = dumpxml(defined)
    for part in text, identifier, 'machine="pc-q35-', 'address="52:54:00:':
        assert part in first
    assert_kemarictl("node1", f"define {defined.xml}", 0)
    assert dumpxml(defined) == first


def test_machine_type_is_one_that_the_distribution_has(defined):
    machine = re.search('machine="(.*?)"', dumpxml(defined))[1]
    assert f"alias of {machine})" in pair.on(
        "node1", "/usr/bin/qemu-system-x86_64", "-machine", "help")


@pytest.mark.ci
@pytest.mark.parametrize("wwids, status, text", [
    (("", "", ""), 1, "has no WWID or serial number"),
    (("naa.1", "naa.1", "naa.2"), 1, "is not the same disk on node"),
    (("naa.1", "naa.1", "naa.1"), 0, "with shared disks")],
    ids=["anonymous", "look_alike", "shared"])
def test_shared_disk_is_proved(guest, wwids, status, text):
    """Each node has a device of one name and size, behind a RAID controller."""
    guest.formats = dict.fromkeys(ledger.NODES, "raw")
    guest.define()
    with guest.block_devices(), contextlib.ExitStack() as stack:
        for node, wwid in zip(ledger.NODES, wwids):
            pair.shell(node, f"""
                mkdir -p /run/raid/sda; echo {wwid} >/run/raid/sda/wwid
                mount -t tmpfs none /sys/dev/block
                ln -s /run/raid/sda /sys/dev/block/$(
                    stat -Lc %Hr:%Lr {guest.directory}/device)""")
            stack.callback(pair.on, node, "umount", "/sys/dev/block")
        assert_kemarictl("node1", f"define {guest.xml} --dry-run", 0,
                         "with replicated disks")
        assert_kemarictl(
            "node1", f"define {guest.xml} --disks=shared --dry-run", status,
            text)


def test_edit_does_not_undo_another_change(defined):
    inner = f"EDITOR='sed -i s/>16</>24</' kemarictl edit {defined.name} >&2"
    assert "has changed" in edit(defined, f"s/>16</>32</\n1e {inner}")
    assert ">24<" in dumpxml(defined)


@pytest.mark.parametrize("stored", [False, True])
def test_killed_define_is_all_or_nothing(defined, stored):
    before = dumpxml(defined)
    wrapper = live_path("node1", "/run/cibadmin")
    real = '/usr/sbin/cibadmin "$@"'
    wrapper.write_text(f'#!/bin/sh\n[ "$1" = --patch ] || exec {real}\n'
                       f'{real if stored else ""}\nkill -9 $PPID\n')
    wrapper.chmod(0o755)
    assert "status 137" in pair.output(
        "node1", f"sed -i 's/>16</>24</' {defined.xml}; PATH=/run:$PATH "
        f"kemarictl define {defined.xml}; echo status $?")
    after = before.replace(">16<", ">24<")
    assert dumpxml(defined) == (after if stored else before)
    assert_kemarictl("node1", f"define {defined.xml}", 0)
    assert dumpxml(defined) == after


def test_primitive_needs_no_parameter(guest):
    guest.directory = f"/run/kemari-lab/shared/{guest.name}"
    guest.formats = dict.fromkeys(ledger.NODES, "raw")
    guest.define()
    guest.install("node1")
    # The lab has no shared file system that the checker would accept.
    pair.on("node1", "sed", "-i", "s|</disk>|<readonly/>&|", guest.xml)
    assert_kemarictl("node1", f"define {guest.xml}", 0, "with shared disks")
    admin.pcs(f"resource create {guest.name} ocf:kemari:vm")
    first = guest.wait_running()

    assert "next boots" in edit(guest, "s/>16</>24</")
    admin.run(f"crm_resource -r {guest.name} --meta -p allow-migrate -v true")
    pacemaker.ban(guest.name, first)
    pacemaker.settle()
    second = guest.wait_running()
    assert second != first and memory_mib(guest, second) == 16
    assert not pair.failed_actions()
    admin.pcs(f"resource delete {guest.name}")
    assert not guest.qemu_nodes()


def test_bare_clone_gets_its_options(defined):
    admin.pcs(f"resource create {defined.name} ocf:kemari:vm promotable")
    defined.write()
    pair.wait_for_output("node1", f"pcs resource config {defined.resource}",
                         "resource-stickiness=INFINITY", 30)


def test_primitive_in_a_group_says_why_it_fails(defined):
    name, reason = defined.name, "a group cannot contain a clone"
    admin.pcs(f"resource create {name} ocf:kemari:vm --group both")
    defined.wait_for_output("node2", "status", reason)
    assert_kemarictl("node2", f"protect {name}", 1, reason)
    admin.pcs("resource ungroup both")
    assert_kemarictl("node2", f"protect {name}", 0, "is protected")
    defined.write()
