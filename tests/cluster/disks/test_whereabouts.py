# SPDX-License-Identifier: GPL-2.0-or-later
"""What is known about a replica stays with it, and with its images."""

import concurrent.futures

import pytest

from kmrtest.lab import base, faults, ledger, pacemaker, pair
from kmrtest.lab.backups import fill, intercept, outside
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]


def create(guest, targets=("vda",)):
    guest.define(targets)
    for disk in range(1, len(targets)):
        guest.create_image("node1", disk)
    guest.install("node1")
    pair.on("node1", "kemarictl", "define", guest.xml, "--disks=replicated",
            "--start")
    guest.write()


def replica_on(guest, node):
    return next((each for each in guest.replicas() if each["node"] == node), {})


def test_deleted_image_outlasts_its_guest(guest):
    guest.deploy()
    guest.file("node2").unlink()
    guest.wait_only_on("node1")
    guest.write(protected=False)
    guest.file("node1").unlink()
    guest.wait("to name the image", lambda: pair.status(guest.name)[
        "deleted_image"] == guest.image("node1"))
    guest.stop()
    assert guest.ledger_on("node1") == guest.ledger
    guest.create_image("node2")
    guest.start()
    guest.write()
    assert not guest.status()["deleted_image"]


def test_deleted_target_of_a_link_returns_to_its_place(guest):
    guest.deploy()
    guest.stop()
    link, target = guest.image("node1"), f"{guest.directory}/target.qcow2"
    pair.shell("node1", f"mv {link} {target}; ln -s target.qcow2 {link}")
    guest.start()
    guest.file("node2").unlink()
    guest.wait_only_on("node1")
    guest.write(protected=False)
    pair.on("node1", "rm", target)
    guest.wait("to name the image",
               lambda: pair.status(guest.name)["deleted_image"])
    guest.stop()
    pair.shell("node1", f"test -L {link} && test -f {target}")
    guest.create_image("node2")
    guest.start()
    guest.write()


def test_older_cib_is_noticed_and_taken_back(guest):
    create(guest)
    old, new = guest.image("node1"), f"{guest.directory}/moved.qcow2"
    pair.shell("node1", "cibadmin --query --scope resources >/run/saved.xml")
    guest.kemarictl("node1", "move-disk", "vda", new)
    guest.image = lambda node, disk=0: new
    guest.write()
    assert not guest.status()["redefined"]

    pair.shell("node1", "cibadmin --query --scope resources >/run/moved.xml; "
               "cibadmin --replace --scope resources --xml-file /run/saved.xml")
    expected = [{"disk": "vda", "current": new, "defined": old}]
    guest.wait("to notice", lambda: guest.status()["redefined_disks"])
    assert guest.status()["redefined_disks"] == expected
    assert guest.status()["redefined"]
    primary, standby = guest.wait_protected()
    guest.kill(standby)
    guest.wait_for_output(primary, "events --verbose", f"no longer names {new}")

    guest.stop()
    guest.start()
    guest.assert_stays_down(primary, "the definition names other images")
    assert guest.status()["redefined_disks"] == expected
    assert "force-boot" not in guest.output(primary, "status")
    pair.shell("node1",
               "cibadmin --replace --scope resources --xml-file /run/moved.xml")
    guest.write()


def test_stale_origin_does_not_boot_under_a_new_name(guest):
    create(guest)
    pacemaker.ban(guest.resource, "node1")
    guest.wait("to leave node1",
               lambda: "node1" not in (pair.roles(guest.name) or ["node1"]))
    guest.write()
    guest.kemarictl("node1", "stop")
    old, guest.name = guest.name, f"{guest.name}b"
    guest.resource = f"{guest.name}-clone"
    pair.shell("node1", f"""
        kemarictl dumpxml {old} >/run/new.xml
        sed -i s/'>{old}<'/'>{guest.name}<'/ /run/new.xml
        kemarictl undefine {old}; kemarictl define /run/new.xml
        kemarictl start {guest.name}""")
    assert guest.wait_running() != "node1"
    guest.write()
    assert not guest.kept()


def test_rename_waits_for_a_node_that_fails_meanwhile(guest):
    create(guest)
    guest.kemarictl("node1", "stop")
    new = f"{guest.name}c"
    rename, gate = f"domrename {guest.name} {new}", f"{base.SHARED}/{new}"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        done = pool.submit(
            intercept, "node2", rename, "cibadmin", "patch",
            f"touch {gate}.reached; until [ -e {gate} ]; do sleep 0.1; done")
        guest.wait("to be renamed", outside(f"{gate}.reached").exists)
        faults.systemctl("node1", "stop", "kemarid")
        outside(gate).touch()
    assert done.result().returncode == 1
    assert "node1" in done.result().stderr

    faults.systemctl("node1", "start", "kemarid")
    pair.wait_for_output("node2", f"kemarictl {rename}", f"is now {new}")
    guest.name, guest.resource = new, f"{new}-clone"
    guest.kemarictl("node2", "start")
    guest.write()


def test_half_restored_replica_is_neither_offered_nor_kept(guest):
    create(guest, ("vda", "vdb"))
    guest.kemarictl("node1", "backup", base.SHARED)
    saved = guest.ledger
    guest.write()
    fill(guest, 7, 20, 2, disk=1)
    first, second = guest.wait_protected()
    restore = f"restore {guest.name} {base.SHARED} --accept-data-loss"
    done = intercept(
        first, f"{restore} >/run/out", "qemu-nbd", "",
        "grep -q 'replacing.*disk1' /run/out && { kill -9 $KEMARICTL; exit; }")
    assert done.returncode in (-9, 137), done.stderr
    guest.wait("to know", lambda: replica_on(guest, first).get("half_restored"))
    assert not replica_on(guest, first)["choices"]

    assert_kemarictl(second, restore, 0)
    guest.ledger = saved
    pacemaker.ban(guest.resource, (set(ledger.NODES) - {first, second}).pop())
    guest.wait("to use the half restored replica's node",
               lambda: first in (pair.roles(guest.name) or ()))
    guest.write()
