# SPDX-License-Identifier: GPL-2.0-or-later
"""Backups trust no header, page cache, open directory or meta attribute."""

import contextlib
import json
import os
from xml.sax.saxutils import quoteattr

import pytest

from kmrtest.lab import base, cluster, ledger, pacemaker, pair
from kmrtest.lab.backups import (MIB, Backup, assert_same, edit_xml, intercept,
                                 outside, restore, snapshot)
from kmrtest.lab.base import SHARED
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.lab.protected import create_command

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

NOBODY = 65534
ACLS = """<acls><acl_role id='operator'>
<acl_permission id='read' kind='read' xpath='/cib'/>
<acl_permission id='role' kind='write' xpath="//nvpair[@name='target-role']"/>
</acl_role><acl_target id='nobody'><role id='operator'/></acl_target></acls>"""


def boot_on_node1(guest):
    pair.on("node1", *create_command("shared", guest.name), "--disabled")
    for node in ledger.NODES[1:]:
        pacemaker.ban(guest.resource, node)
    guest.start()
    guest.write(protected=False)


def test_restore_follows_no_name_in_a_header(guest):
    guest.directory = f"{SHARED}/overlay"
    below, victim = f"{guest.directory}/base", f"{guest.directory}/victim"
    lowest = ("<backingStore type='file'><format type='raw'/>"
              f"<source file='{below}.lowest'/></backingStore>")
    guest.define()
    guest.install("node1")
    pair.on("node1", "qemu-img", "create", "-f", "qcow2", below, guest.size)
    outside(f"{below}.lowest").write_bytes(b"x" * MIB)
    edit_xml(guest, "cache='none'", "cache='directsync'")
    edit_xml(guest, "</disk>", "<backingStore type='file'><format type='qcow2'"
             f"/><source file='{below}'/>{lowest}</backingStore></disk>")
    boot_on_node1(guest)
    backup = Backup("node1", guest.name)
    guest.stop()

    # A read of this chain copies the payload into the victim.
    forged = json.dumps({
        "driver": "raw", "read-only": False, "force-share": False,
        "file": {"driver": "copy-on-read", "file": {
            "driver": "qcow2",
            "file": {"driver": "file", "filename": f"{below}.middle"},
            "data-file": {"driver": "file", "filename": victim}}}})
    pair.shell("node1", f"""
        cp {below} {below}.good; cp {below} {below}.backing
        yes | head -c 1M >{below}.payload
        qemu-img create -f qcow2 -o data_file={victim} {below}.data 64M
        qemu-img create -f qcow2 -o data_file={victim} -F raw \
            -b {below}.payload {below}.middle
        qemu-img rebase -u -F raw -b 'json:{forged}' {below}.backing
        echo secret >{victim}; chmod 666 {victim}""")
    command = f"restore {guest.name} {SHARED} --accept-data-loss"

    def attempt(before, after_the_checks):
        pair.on("node1", "cp", f"{below}.{before}", below)
        done = intercept("node1", command, "qemu-img", "create",
                         f"cp {below}.{after_the_checks} {below}")
        assert outside(victim).read_bytes()[:9] == b"secret\n"
        return done.stdout + done.stderr

    assert "restored from" in attempt("backing", "backing")
    assert_same(Backup("node1", guest.name, "--full").image, backup.image)
    guest.stop()
    assert "external data file" in attempt("data", "data")
    assert f"{victim}': Permission denied" in attempt("good", "data")
    edit_xml(guest, lowest, "")
    assert f"{below} names a backing image" in attempt("backing", "backing")


def test_backup_refuses_directories_of_other_users(guest):
    top = f"{SHARED}/open"
    store, victim = outside(top) / guest.name, outside(SHARED) / "root/victim"
    link = store / "20200101T000000Z.partial"
    store.mkdir(parents=True)
    victim.parent.mkdir(0o700)
    victim.touch()
    link.symlink_to(f"{SHARED}/root")
    os.lchown(link, NOBODY, NOBODY)
    guest.deploy()
    backup = Backup("node1", guest.name, directory=top)
    assert victim.exists()
    assert {file.stat().st_mode & 0o777
            for file in backup.path.iterdir()} == {0o600}

    for directory in top, f"{top}/{guest.name}":
        for owner, mode in (NOBODY, 0o700), (0, 0o770), (0, 0o707):
            os.chown(outside(directory), owner, 0)
            outside(directory).chmod(mode)
            for command in (f"backup {guest.name} {top}",
                            f"restore {guest.name} {top}",
                            f"backup {guest.name} {SHARED} "
                            f"--scratch={top}/{guest.name}"):
                assert_kemarictl("node1", command, 1,
                                 f"can write to {directory};")
        outside(directory).chmod(0o700)
    assert set(store.iterdir()) == {link, backup.path}

    backup.image.rename(victim)
    backup.image.symlink_to(f"{SHARED}/root/victim")
    assert_kemarictl("node1", f"restore {guest.name} {top}", 1,
                     "vda.qcow2 is not a regular file")


def publish(guest, own, other, role, generation):
    """Writes the record of the site `own`, and returns its text."""
    text = json.dumps({
        "vm": guest.name, "ticket": "x", "role": role, "generation": generation,
        "incoming": f"{SHARED}/{own}/{guest.name}", "disks": generation,
        "outgoing": f"{SHARED}/{other}/{guest.name}", "copied": 0, "final": ""})
    directory = outside(SHARED) / own / guest.name
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "site.json").write_text(text)
    return text


def forge(container, pair_id, text):
    """Tries to add a record with only the right to set a target role."""
    return all(cluster.in_node(
        "node1", "setpriv", "--reuid=nobody", "--regid=haclient",
        "--clear-groups", "cibadmin", "--modify", "--scope=resources",
        "--xml-text", container.format(
            f"<nvpair id='{pair_id}' name='{name}' value={quoteattr(text)}/>")
    ).returncode == 0 for name in ("target-role", "kemari-site"))


def test_meta_attribute_directs_no_copy(guest):
    """Such an attribute is either forged, or was left by release 0.1.0."""
    name, pair_id = guest.name, f"kemari-site-{guest.name}"
    meta = (f"<primitive id='{name}'><meta_attributes "
            f"id='{name}-meta_attributes'>{{}}</meta_attributes></primitive>")
    template = (f"<template id='kemari-sites-{name}'><instance_attributes "
                f"id='kemari-record-{name}'>{{}}</instance_attributes>"
                "</template>")
    copies = outside(SHARED) / "b" / name / "1"
    setup = f"site setup {name} {SHARED}/a {SHARED}/b"
    guest.deploy()
    pair.on("node1", "cibadmin", "--modify", "--xml-text", meta.format(""))
    pair.on("node1", "cibadmin", "--create", "--scope=configuration",
            "--xml-text", ACLS)
    pair.on("node1", "crm_attribute", "--name=enable-acl", "--update=true")
    publish(guest, "b", "a", "secondary", 0)
    assert forge(meta, pair_id, publish(guest, "a", "b", "primary", 1))
    printed = pair.output("node1", "kemarictl site sync --all")
    assert not copies.exists() and f"site setup {name} IN OUT" in printed
    assert "NO COPIES" in guest.output("node2", "status")

    def assert_boot_is_checked():
        publish(guest, "b", "a", "primary", 2)
        assert_kemarictl("node2", f"prepare-boot {name} node2", 1, "taken over")
        publish(guest, "b", "a", "secondary", 0)
        assert_kemarictl("node2", f"prepare-boot {name} node2", 0)

    assert_boot_is_checked()
    assert_kemarictl("node1", f"site setup {name} {SHARED}/b {SHARED}/a", 1,
                     "does not match")
    publish(guest, "a", "b", "secondary", 1)
    assert_kemarictl("node1", setup, 1, "does not match")
    publish(guest, "a", "b", "primary", 1)
    assert_kemarictl("node1", setup, 0, "is confirmed")

    forged = publish(guest, "c", "c", "primary", 1)
    assert not forge(meta, pair_id, forged)
    assert not forge(template, pair_id, forged)
    forge(template, "another", forged)
    assert_kemarictl("node1", "site sync --all", 0, "backed up to")
    assert len(os.listdir(copies)) == 1
    assert os.listdir(outside(SHARED) / "c" / name) == ["site.json"]
    assert_boot_is_checked()
    os.chown(copies.parent, NOBODY, 0)
    assert_kemarictl("node1", f"site sync {name}", 1, "other than root")


@pytest.fixture
def lun(guest):
    """Runs the guest on a raw disk, of which each node has its own cache.

    Yields the open devices. Linux keeps the cache of such a device.
    """
    guest.directory = f"{SHARED}/lun-{guest.name}"
    guest.formats = dict.fromkeys(ledger.NODES, "raw")
    guest.define()
    guest.install("node1")
    edit_xml(guest, "disk type='file'", "disk type='block'")
    with contextlib.ExitStack() as stack:
        devices = {}
        for node in ledger.NODES:
            path = base.run(["losetup", "--find", "--show",
                             guest.file(node)]).stdout.strip()
            devices[node] = stack.enter_context(open(path, "rb"))
            base.run(["losetup", "--detach", path])
            edit_xml(guest, f"file='{guest.image(node)}'", f"dev='{path}'",
                     [node])
        boot_on_node1(guest)
        yield devices


def test_restore_bypasses_a_stale_page_cache(guest, lun):
    backup = Backup("node1", guest.name)
    lun["node3"].read()
    guest.write(protected=False)
    newest = snapshot(guest, "node1")
    kept, = restore("node3", guest.name, f"--from={backup.name}")
    assert_same(guest.file("node1"), backup.image)
    assert_same(outside(kept) / "vda.qcow2", newest)


def test_restore_zeroes_the_tail_of_a_grown_device(guest, lun):
    backup = Backup("node1", guest.name)
    with open(guest.file("node1"), "ab") as file:
        file.write(b"x" * MIB)
    base.run(["losetup", "--set-capacity", lun["node1"].name])
    restore("node1", guest.name)
    assert_same(guest.file("node1"), backup.image)
