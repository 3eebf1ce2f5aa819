# SPDX-License-Identifier: GPL-2.0-or-later
"""The guard asks the nodes what a definition needs, and who else uses it."""

import re

import pytest

from kmrtest.component import cases, kemarictl, run
from kmrtest.mock import cluster as mock
from kmrtest.mock.cluster import IMAGES
from kmrtest.mock.kemarid import NODES, TOP

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

WORK = TOP / "work"
DATA = IMAGES / "data.img"
REPLICATED = "--disks=replicated"


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        yield cluster


def write(name, number, image=DATA, devices=""):
    path = WORK / f"{name}.xml"
    path.write_text(mock.DOMAIN.format(name=name, number=number, image=image)
                    .replace("</devices>", f"{devices}</devices>"))
    return path


def write_with_export(name, number, protocol, host):
    path = write(name, number)
    path.write_text(re.sub(
        "<source file=[^>]*>",
        f"<source protocol='{protocol}' name='pool/a'>{host}</source>",
        path.read_text().replace("'file'", "'network'", 1)))
    return path


def add_virtual_domain(image):
    run("cibadmin", "--create", "--scope=resources", "--xml-text",
        "<primitive id='stock' class='ocf' provider='heartbeat' "
        "type='VirtualDomain'><instance_attributes id='stock-all'>"
        "<nvpair id='stock-config' name='config' "
        f"value='{write('old', 8, image)}'/></instance_attributes></primitive>")


def test_link_to_the_image_of_another_vm_is_refused(cluster):
    cluster.reset()
    (IMAGES / "link.img").symlink_to("vm1.img")
    (IMAGES / "hard.img").hardlink_to(IMAGES / "vm1.img")
    (IMAGES / "again").symlink_to(".")
    (TOP / "node3/images/far.img").symlink_to("vm1.img")
    (WORK / "disk.xml").write_text(mock.DISK.replace("data", "again/vm1"))
    for words in (
            ["define", write("a", 7, IMAGES / "link.img"), REPLICATED],
            ["define", write("b", 8, IMAGES / "hard.img"), REPLICATED],
            ["define", write("c", 9, IMAGES / "far.img"), REPLICATED],
            ["attach", "vm0", WORK / "disk.xml"],
            ["cd", "vm0", "sda", IMAGES / "link.img"]):
        assert f"belongs to the VM vm1, as the image {IMAGES}/vm1.img" in (
            kemarictl(*words, status=1))


def test_older_node_does_not_end_the_checks_of_the_others(cluster):
    cluster.reset("node3-old", "stopped")
    (IMAGES / "link.img").symlink_to("vm1.img")
    assert "belongs to the VM vm1" in kemarictl(
        "define", write("a", 7, IMAGES / "link.img"), REPLICATED, status=1)
    cluster.kemarid.protocols = {"node2": 20}
    cluster.kemarid.pairs["vm0"] = {
        "replicated_disks": {"current": ["node1", "node3"]}}
    for node in "node1", "node3":
        (TOP / node / "images/vm0.img").unlink()
    assert "it lacks" in kemarictl("start", "vm0", "--dry-run", status=1)


@cases("protocol, first, second",
       address=("nbd", "<host name='store'/>", "<host name='192.0.2.9'/>"),
       monitor=("rbd", "<host name='192.0.2.9' port='6789'/>",
                "<host name='192.0.2.10'/>"))
def test_export_under_another_name_is_refused(cluster, protocol, first, second):
    cluster.reset()
    (WORK / "hosts").write_text("192.0.2.9 store\n")
    run("mount", "--bind", WORK / "hosts", "/etc/hosts")
    kemarictl("define", write_with_export("a", 7, protocol, first),
              "--disks=shared")
    assert "belongs to the VM a" in kemarictl(
        "define", write_with_export("b", 8, protocol, second), "--disks=shared",
        status=1)
    run("umount", "/etc/hosts")


def test_guest_of_virtual_domain_keeps_what_it_has(cluster):
    cluster.reset("stopped")
    add_virtual_domain(DATA)
    twin = write("twin", 7, IMAGES / "new.img")
    twin.write_text(twin.read_text().replace("00:07", "00:08"))
    for words, what in ((["define", write("a", 7), REPLICATED], "data.img"),
                        (["define", twin, REPLICATED], "52:54:00:00:00:08"),
                        (["domrename", "vm0", "old"], "the name old")):
        assert f"{what} belongs to the VirtualDomain resource stock" in (
            kemarictl(*words, status=1))
    # The same guest may still be defined, as for its adoption.
    kemarictl("define", WORK / "old.xml", REPLICATED)


def test_image_of_virtual_domain_is_not_deleted(cluster):
    cluster.reset("stopped")
    add_virtual_domain(IMAGES / "vm0.img")
    assert "is used by the VirtualDomain resource stock" in kemarictl(
        "undefine", "vm0", "--remove-all-storage", "--accept-data-loss",
        status=1)
    assert all((TOP / node / "images/vm0.img").exists() for node in NODES)
    # The conflict is not new, and so prevents no other change.
    kemarictl("edit", "vm0", "--vcpus=2")


def test_running_domain_of_another_node_keeps_its_image(cluster):
    cluster.reset()
    (TOP / "node3/domains/plain").write_text(write("plain", 8).read_text())
    assert f"on node3, the image {DATA} belongs to the libvirt domain" in (
        kemarictl("define", write("a", 7), REPLICATED, status=1))


def test_image_that_a_definition_has_lost_is_not_free(cluster):
    cluster.reset()
    cluster.kemarid.pairs["vm0"] = {"redefined_disks": [
        dict(disk="vda", current=str(DATA), defined=f"{IMAGES}/vm0.img")]}
    assert "has the data of the VM vm0" in kemarictl(
        "define", write("a", 7), REPLICATED, status=1)


def test_one_image_is_not_two_disks(cluster):
    cluster.reset()
    assert "vda and vdb both use" in kemarictl(
        "define", write("a", 7, devices=mock.DISK), REPLICATED, status=1)


def test_guest_is_not_ended_if_its_host_has_lost_a_reference(cluster):
    cluster.reset("stopped")
    logs = IMAGES / "logs"
    for node in NODES:
        (TOP / node / "images/logs").mkdir()
    serial = f"<serial type='pty'><log file='{logs}/vm0'/></serial>"
    kemarictl("define", write("vm0", 1, IMAGES / "vm0.img", serial))
    kemarictl("start", "vm0")
    logs.rmdir()
    assert f"needs the directory {logs}" in kemarictl("reboot", "vm0",
                                                      "--dry-run", status=1)
