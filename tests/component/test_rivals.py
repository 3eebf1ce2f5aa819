# SPDX-License-Identifier: GPL-2.0-or-later
"""The guard asks the nodes what a definition needs, and who else uses it."""

import os
import re
import stat
from pathlib import Path

import pytest

from kmrtest.component import cases, kemarictl, mount_tmpfs, run
from kmrtest.mock import cluster as mock
from kmrtest.mock.cluster import IMAGES
from kmrtest.mock.kemarid import NODES, TOP, refusal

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


def write_with_device(name, number, device):
    path = write(name, number, WORK / device)
    path.write_text(path.read_text().replace("'file'", "'block'", 1)
                    .replace("<source file=", "<source dev="))
    return path


def make_devices():
    """Fakes the LUN with the paths sda and sdb, and the unrelated disk sdc."""
    mount_tmpfs("/sys/dev/block")
    for minor, (name, slaves, files) in enumerate([
            ("sda", "", {"device/wwid": "naa.1"}),
            ("sdb", "", {"device/wwid": "naa.1"}),
            ("sdc", "", {"device/wwid": "naa.2"}),
            ("sda/sda1", "", {"partition": "1"}),
            ("sda/sda2", "", {"partition": "2"}),
            ("mpath", "sda sdb", {"dm/uuid": "mpath-31"}),
            ("mpath1", "mpath", {"dm/uuid": "part1-mpath-31"}),
            ("lv0", "mpath1", {"dm/uuid": "LVM-0"}),
            ("lv1", "mpath1", {"dm/uuid": "LVM-1"}),
            ("loop", "", {"loop/backing_file": IMAGES / "vm0.img"})]):
        directory = WORK / "sys" / name
        # This major number is reserved for local use, and has no driver.
        for file, text in (files | {"dev": f"60:{minor}"}).items():
            (directory / file).parent.mkdir(parents=True, exist_ok=True)
            (directory / file).write_text(f"{text}\n")
        (directory / "slaves").mkdir()
        for slave in slaves.split():
            (directory / "slaves" / slave).symlink_to(WORK / "sys" / slave)
        Path(f"/sys/dev/block/60:{minor}").symlink_to(directory)
        os.mknod(WORK / directory.name, stat.S_IFBLK, os.makedev(60, minor))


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


def test_devices_that_overlap_are_refused(cluster):
    cluster.reset()
    make_devices()
    for taken, refused, free in (("sda", "sdb sda1 mpath mpath1 lv0", "sdc"),
                                 ("sda1", "sdb mpath mpath1 lv0", "sda2"),
                                 ("lv0", "sda1 mpath", "lv1 sda2")):
        kemarictl("define", write_with_device("a", 7, taken), REPLICATED)
        for device in refused.split():
            assert "belongs to the VM a" in kemarictl(
                "define", write_with_device("b", 8, device), REPLICATED,
                status=1)
        for device in free.split():
            kemarictl("define", write_with_device("b", 8, device), REPLICATED,
                      "--dry-run")
    assert "belongs to the VM vm0" in kemarictl(
        "define", write_with_device("b", 8, "loop"), REPLICATED, status=1)


@cases("host", named="<host name='192.0.2.{}'/>", configured="")
def test_ceph_clusters_differ_by_their_fsid(cluster, host):
    def define(name, number, fsid, status):
        config = WORK / f"{name}.conf"
        config.write_text(f"[global]\n\tfsid = {fsid:08}-0000-4000-8000-"
                          f"{0:012}\nmon_host = [v2:192.0.2.{number}:3300]\n")
        source = f"{host.format(number)}<config file='{config}'/>"
        return kemarictl("define", write_with_export(name, number, "rbd",
                                                     source),
                         "--disks=shared", status=status)

    cluster.reset()
    define("a", 7, 1, 0)
    assert "belongs to the VM a" in define("b", 8, 1, 1)
    define("b", 8, 2, 0)
    # This file does not describe the cluster of that monitor.
    other = f"<host name='192.0.2.70'/><config file='{WORK}/a.conf'/>"
    kemarictl("undefine", "a")
    assert "belongs to the VM b" in kemarictl(
        "define", write_with_export("c", 9, "rbd", other), "--disks=shared",
        status=1)


def test_new_image_needs_the_nodes(cluster):
    """kemarid sends no task for a user other than root."""
    cluster.reset("stopped")
    cluster.kemarid.on_task = lambda _: refusal("permission denied")
    (IMAGES / "link.img").symlink_to("vm1.img")
    assert "permission denied" in kemarictl(
        "define", write("vm0", 1, IMAGES / "link.img"), status=1)
    assert "link.img" not in kemarictl("dumpxml", "vm0")


def test_image_must_survive_a_reboot(cluster):
    cluster.reset()
    (IMAGES / "run").symlink_to("/run")
    (WORK / "disk.xml").write_text(mock.DISK.replace(str(IMAGES), "/dev/shm"))
    for words in (["move-disk", "vm0", "vda", "/run/moved.img"],
                  ["move-disk", "vm0", "vda", IMAGES / "run/moved.img"],
                  ["attach", "vm0", WORK / "disk.xml"],
                  ["define", write("a", 7, "/tmp/a.img"), REPLICATED]):
        assert "would be lost at a reboot" in kemarictl(*words, status=1)


def test_relative_image_path_is_named(cluster):
    cluster.reset()
    (WORK / "disk.xml").write_text(mock.DISK.replace(f"{IMAGES}/", ""))
    for words in (["attach", "vm0", WORK / "disk.xml"],
                  ["define", write("a", 7, "data.img"), REPLICATED],
                  ["define", write("a", 7, "data.img"), "--start"]):
        refusal = kemarictl(*words, status=1, cwd=IMAGES)
        assert "data.img is not an absolute path" in refusal
        assert "local storage" not in refusal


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
