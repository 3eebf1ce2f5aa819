# SPDX-License-Identifier: GPL-2.0-or-later
"""Changes the mock cluster under the commands that define or remove a VM."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from kmrtest.component import cases, kemarictl, run
from kmrtest.mock import cluster as mock
from kmrtest.mock.cluster import IMAGES
from kmrtest.mock.kemarid import CIB, NODES, TOP, settle
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

WORK = TOP / "work"
DATA = IMAGES / "data.img"
DELETE = "--remove-all-storage", "--accept-data-loss"
ADD_DISK = mock.DISK.replace("\n", "")


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        yield cluster


def before_task(cluster, action, **members):
    """Calls `action` once, before a task whose request has these members."""
    kemarid = cluster.kemarid

    def on_task(message):
        if members.items() <= json.loads(message)["request"].items():
            del kemarid.on_task
            action()
        return type(kemarid).on_task(kemarid, message)

    kemarid.on_task = on_task


def in_editor(monkeypatch, old, new):
    script = WORK / "script.sed"
    script.write_text(f"s|{old}|{new}|")
    monkeypatch.setenv("VISUAL", f"sed -i -f {script}")


def write_rival(name, image):
    path = WORK / "rival.xml"
    path.write_text(mock.DOMAIN.format(name=name, number=9, image=image))
    return path


def enable(vm):
    run("/usr/sbin/crm_resource", "--resource", f"{vm}-clone", "--meta",
        "--set-parameter=target-role", "--parameter-value=Started")
    settle()


def images(vm):
    return [node for node in NODES
            if (TOP / node / f"images/{vm}.img").exists()]


@cases("state, words, image",
       define=("protected", ["define", WORK / "new.xml", "--start",
                             "--disks=replicated"], "new.img"),
       edit=("stopped", ["edit", "vm0"], "data.img"),
       attach=("protected", ["attach", "vm0", WORK / "disk.xml"], "data.img"),
       move=("protected", ["move-disk", "vm0", "vda", IMAGES / "moved.img"],
             "moved.img"))
def test_image_that_is_taken_during_the_check_is_refused(
        cluster, monkeypatch, state, words, image):
    cluster.reset(state)
    # The CD makes `edit` ask the hosts.
    in_editor(monkeypatch, "<readonly/>", f"<source file='{IMAGES}/cd.iso'/>&"
              f"</disk>{ADD_DISK.removesuffix('</disk>')}")
    rival = write_rival("rival", IMAGES / image)
    before_task(cluster,
                lambda: kemarictl("define", rival, "--disks=replicated"))
    assert f"{image} belongs to the VM rival" in kemarictl(*words, status=1)
    assert CIB.read_text().count(image) == 1


def test_name_that_is_taken_during_the_check_is_refused(cluster):
    cluster.reset("stopped")
    rival = write_rival("web", DATA)
    before_task(cluster,
                lambda: kemarictl("define", rival, "--disks=replicated"))
    assert "already has a VM named web" in kemarictl("domrename", "vm0", "web",
                                                     status=1)
    assert "data.img" in kemarictl("dumpxml", "web")


@cases("words",
       undefine=["undefine", "vm0", *DELETE],
       domrename=["domrename", "vm0", "web"])
def test_vm_that_is_enabled_during_the_check_stays(cluster, words):
    cluster.reset("stopped")
    before_task(cluster, lambda: enable("vm0"))
    assert "first run: kemarictl stop vm0" in kemarictl(*words, status=1)
    assert images("vm0") == list(NODES)
    for leftover in "kemari-operation", "kemari-delete", "kemari-rename":
        assert leftover not in CIB.read_text()


def test_refused_deletion_keeps_the_ban_of_an_earlier_one(cluster):
    cluster.reset("stopped")
    run("/usr/sbin/cibadmin", "--create", "--scope=constraints", "--xml-text",
        "<rsc_location id='kemari-delete-vm0' rsc='vm0-clone' node='node1' "
        "score='-INFINITY'/>")
    before_task(cluster, lambda: enable("vm0"))
    kemarictl("undefine", "vm0", *DELETE, status=1)
    assert "kemari-delete-vm0" in CIB.read_text()


def test_vm_that_is_enabled_during_the_deletion_does_not_boot(cluster):
    cluster.reset("stopped")
    on_task = cluster.kemarid.on_task

    def enable_first(message):
        if json.loads(message)["task"] == "delete-storage":
            enable("vm0")
        return on_task(message)

    cluster.kemarid.on_task = enable_first
    assert "vm0 is not stopped" in kemarictl("undefine", "vm0", *DELETE,
                                             status=1)
    del cluster.kemarid.on_task
    kemarictl("stop", "vm0")
    kemarictl("undefine", "vm0", *DELETE)
    assert "vm0-clone" not in CIB.read_text()


@cases("words, step, result",
       domrename=(["domrename", "vm0", "web"], "rename", "is now web"),
       undefine=(["undefine", "vm0", *DELETE], "forget", "no longer defined"))
def test_command_is_repeated_for_a_node_that_fails_meanwhile(
        cluster, words, step, result):
    cluster.reset("stopped")
    before_task(cluster, lambda: cluster.kemarid.online.remove("node3"),
                op=step)
    printed = kemarictl(*words, status=1)
    assert "node3" in printed
    assert f"kemarictl {' '.join(words[:3])}" in printed
    assert "node3" in kemarictl(*words, status=1)
    cluster.kemarid.online.append("node3")
    assert result in kemarictl(*words)
    assert "kemari-operation" not in CIB.read_text()


def test_reboot_is_advised_only_if_it_would_work(cluster, monkeypatch):
    cluster.reset()
    mock.create_image(TOP / "node3/images/tools.iso")
    in_editor(monkeypatch, "<readonly/>",
              f"<source file='{IMAGES}/tools.iso'/>&")
    printed = kemarictl("edit", "vm0")
    assert "kemarictl provision vm0" in printed
    assert "kemarictl reboot" not in printed
    for node in NODES[:2]:
        mock.create_image(TOP / node / "images/tools.iso")
    assert "kemarictl reboot vm0" in kemarictl("edit", "vm0", "--vcpus=2")


@pytest.mark.parametrize("state", ["protected", "stopped"])
def test_image_of_the_guest_can_be_put_back(cluster, monkeypatch, state):
    cluster.reset(state)
    cluster.kemarid.pairs["vm0"] = {"redefined_disks": [
        dict(disk="vda", current=str(DATA), defined=f"{IMAGES}/vm0.img")]}
    if state == "protected":
        in_editor(monkeypatch, "vm0.img", "new.img")
        assert f"is in {DATA}" in kemarictl("edit", "vm0", status=1)
        assert "does not name the images" in kemarictl(
            "move-disk", "vm0", "vda", IMAGES / "moved.img", status=1)
    in_editor(monkeypatch, "vm0.img", "data.img")
    assert "next boots" not in kemarictl("edit", "vm0")
    assert str(DATA) in kemarictl("dumpxml", "vm0")


def test_disk_that_the_definition_has_lost_can_be_put_back(cluster,
                                                           monkeypatch):
    cluster.reset()
    in_editor(monkeypatch, "</devices>", f"{ADD_DISK}&")
    assert "writable disks" in kemarictl("edit", "vm0", status=1)
    cluster.kemarid.pairs["vm0"] = {"redefined_disks": [
        dict(disk="vdb", current=str(DATA), defined="")]}
    assert "next boots" not in kemarictl("edit", "vm0")


def test_move_does_not_choose_between_replicas_that_differ(cluster):
    cluster.reset()
    cluster.kemarid.pairs["vm0"] = {"verify": {"mismatch": "vda differs"}}
    assert "kemarictl verify vm0 --keep" in kemarictl(
        "move-disk", "vm0", "vda", IMAGES / "moved.img", status=1)


def test_clone_gets_no_name_with_a_control_character(cluster):
    cluster.reset("stopped")
    kemarictl("backup", "vm0", WORK)
    assert "control character U+000D" in kemarictl("recover", "vm0", WORK,
                                                   "--as=web\r", status=1)


def test_recovery_unpacks_without_the_lock_of_the_definitions(cluster):
    """`define` has that lock while it creates the replicas."""
    def recover():
        recovery.append(pool.submit(kemarictl, "recover", "vm0", WORK,
                                    "--as=web"))
        wait_for("the unpacking", lambda: list(IMAGES.glob("web-vda.qcow2?*")),
                 60)
        recovery.append((IMAGES / "web-vda.qcow2").exists())

    cluster.reset("stopped")
    kemarictl("backup", "vm0", WORK)
    recovery = []
    before_task(cluster, recover, apply=True)
    with ThreadPoolExecutor() as pool:
        kemarictl("define", WORK / "new.xml", "--start", "--disks=replicated")
    result, was_early = recovery
    assert "web is defined" in result.result() and not was_early


def test_images_without_a_definition_are_left_to_the_user(cluster):
    """A release leaves the records, but no definition and no resource."""
    cluster.reset("stopped")
    for name in "vm0-clone", "kemari-definition-vm0":
        run("cibadmin", "--delete", "--xpath",
            f"/cib/configuration/resources/*[@id='{name}']")
    printed = kemarictl("undefine", "vm0", *DELETE, status=1)
    assert "run: kemarictl undefine vm0\n" in printed
    assert "kemarictl define" not in printed
    assert images("vm0") == list(NODES)
    kemarictl("undefine", "vm0")
