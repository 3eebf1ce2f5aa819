# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests what one host deletes for `undefine --remove-all-storage`."""

import json
import os
from pathlib import Path
from xml.sax.saxutils import quoteattr

import pytest

from kmrtest.component import kemarictl, mount_tmpfs, program, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

TOP = Path("/var/lib/libvirt")
UUID = "6b656d61-7269-4000-8000-766d30000000"
DOMAIN = (f"<domain type='kvm'><name>vm0</name><uuid>{UUID}</uuid>"
          "<memory>65536</memory><os><type>hvm</type><loader type='pflash'/>"
          f"</os><devices><disk><source file='{TOP}/images/link'/>"
          "<target dev='vda'/></disk><disk device='cdrom'>"
          f"<source file='{TOP}/images/cd.iso'/></disk></devices></domain>")
CIB = f"""<cib validate-with='pacemaker-3.5' epoch='1' num_updates='0'
 admin_epoch='0'><configuration><crm_config/><nodes/><resources>
<template id='kemari-definition-vm0' class='ocf' provider='kemari' type='vm'>
<instance_attributes id='all'>
<nvpair id='kemari-disks-vm0' name='disks' value='shared'/>
<nvpair id='kemari-domain-vm0' name='domain' value={quoteattr(DOMAIN)}/>
</instance_attributes></template></resources><constraints/></configuration>
<status/></cib>"""
OURS = {"images/disk", "images/disk.before-restore-20270105T095609.1Z",
        "qemu/nvram/vm0_VARS.fd", f"swtpm/{UUID}/tpm2/tpm2-00.permall",
        f"swtpm/{UUID}.before-kemari-0123456789ab",
        "qemu/domain-2-vm0/master-key.aes",
        "qemu/channel/target/domain-2-vm0/agent"}
OTHERS = {"images/cd.iso", "images/disk.old", "images/disk2",
          "qemu/domain-3-vm0-b/master-key.aes", "qemu/domain-4-a-vm0/key"}


@pytest.fixture(autouse=True)
def host(workdir, monkeypatch):
    mount_tmpfs(TOP)
    for name in OURS | OTHERS:
        (TOP / name).parent.mkdir(parents=True, exist_ok=True)
        (TOP / name).write_bytes(bytes(512))
    (TOP / "images/link").symlink_to("disk")
    (workdir / "cib.xml").write_text(CIB)
    (workdir / "virsh").symlink_to("/bin/true")  # There is no domain.
    monkeypatch.setenv("CIB_file", str(workdir / "cib.xml"))
    monkeypatch.setenv("PATH", f"{workdir}:{os.environ['PATH']}")
    yield
    run("umount", TOP)


def task(name, **request):
    return json.loads(kemarictl("node-task", "node1", input=json.dumps(
        {"task": f"{name}-storage", "request": request})))


def test_only_the_files_of_the_vm_are_deleted():
    survey = task("survey", vm="vm0")
    assert not survey["errors"]
    elsewhere = survey["storage"] | {"node": "node2"}
    assert not task("delete", hosts=[elsewhere])["errors"]
    assert task("survey", vm="vm0") == survey
    for _ in range(2):
        assert not task("delete", hosts=[survey["storage"]])["errors"]
        assert OTHERS == {str(path.relative_to(TOP)) for path in TOP.rglob("*")
                          if not path.is_dir()}


def test_overlay_with_a_relative_name_is_found():
    run("qemu-img", "create", "-f", "qcow2", "-b", "link", "-F", "raw",
        TOP / "images/template")
    error, = task("survey", vm="vm0")["errors"]
    assert error.endswith(f"is used by the overlay {TOP}/images/template")


def test_overlay_behind_a_link_of_another_user_is_found():
    run("qemu-img", "create", "-f", "qcow2", "-b", TOP / "images/disk",
        "-F", "raw", TOP / "template")
    link = TOP / "images/template"
    link.symlink_to(TOP / "template")
    os.lchown(link, 1, 1)
    error, = task("survey", vm="vm0")["errors"]
    assert error.endswith(f"is used by the overlay {link}")


def test_overlay_of_a_network_image_is_no_obstacle():
    base = json.dumps({"driver": "null-co", "node-name": "x" * 300})
    run("qemu-img", "create", "-f", "qcow2", "-u", "-b", f"json:{base}",
        "-F", "raw", TOP / "images/template", "1M")
    assert not task("survey", vm="vm0")["errors"]


def test_unreadable_image_is_told_from_an_unreadable_overlay():
    def errors_without(name):
        (TOP / name).chmod(0)
        return json.loads(run(
            "setpriv", "--bounding-set=-dac_override,-dac_read_search",
            "--inh-caps=-all", program("kemarictl"), "node-task", "node1",
            input=json.dumps({"task": "survey-storage",
                              "request": {"vm": "vm0"}})))["errors"]

    assert errors_without("images/disk2") == [
        f"cannot search {TOP}/images/disk2 for an overlay: Permission denied"]
    assert errors_without("images") == [
        f"cannot inspect {TOP}/images/link: Permission denied"]
