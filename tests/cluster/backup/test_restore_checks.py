# SPDX-License-Identifier: GPL-2.0-or-later
"""A restore gives up only what it has named, and can always be finished."""

import json
import re
import sys

import pytest

from kmrtest.lab import admin, cluster, faults, ledger, pacemaker, pair
from kmrtest.lab.backups import (Backup, assert_same, edit_xml, fill, intercept,
                                 outside, restore)
from kmrtest.lab.base import SHARED
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.wait import now_us

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

HOSTS = ledger.NODES[:2]
# This closes the command's terminal at a word, and then keeps sending SIGHUP.
HANG_UP = """
import os, pty, signal, sys, time
pid, terminal = pty.fork()
if pid == 0:
    os.execvp("kemarictl", ["kemarictl", *sys.argv[2:]])
printed = b""
while sys.argv[1].encode() not in printed:
    printed += os.read(terminal, 1)
os.close(terminal)
while not (result := os.waitpid(pid, os.WNOHANG))[0]:
    os.killpg(pid, signal.SIGHUP)
    time.sleep(0.05)
sys.exit(os.waitstatus_to_exitcode(result[1]))
"""


def preview(guest, node, options=""):
    return assert_kemarictl(node, f"restore {guest.name} {SHARED} {options}", 2)


def change(guest, node):
    guest.qemu_io(node, "write -P 1 60M 4k")
    for observer in ledger.NODES:
        guest.wait_for_output(observer, "status", f"on {node} was changed")


def add_disk(guest, extra=""):
    edit_xml(guest, "</disk>", "</disk>" + ledger.DISK.format(
        form="qcow2", path=guest.image("node1", 1), target="vdb"
    ).replace("</disk>", extra + "</disk>"))
    for node in ledger.NODES:
        guest.create_image(node, disk=1)


def test_stale_node_does_not_replace_changed_replicas(guest):
    guest.deploy()
    Backup("node1", guest.name)
    guest.stop()
    add_disk(guest)
    guest.start()
    fill(guest, 7, 1, 1, disk=1)
    guest.stop()
    guest.create_image("node3")
    for node in HOSTS:
        change(guest, node)
    restore("node3", guest.name, status=1, text="run the restore on node")

    guest.file("node1", 1).rename(guest.file("node1", 2))
    restore("node1", guest.name, status=1, text="vdb is not restored")
    guest.file("node1", 2).rename(guest.file("node1", 1))
    assert "node2 is overwritten, and NOT kept" in preview(guest, "node1")
    restore("node1", guest.name)
    for node in guest.wait_protected():
        guest.qemu_io(node, "read -P 7 1M 1M", "-rU", disk=1)


def test_only_a_complete_restore_clears_lost_sectors(guest):
    def assert_lost():
        guest.start()
        assert_kemarictl(guest.wait_protected()[0],
                         f"backup {guest.name} {SHARED} --full", 1,
                         "UNREADABLE")
        guest.stop()
        assert_kemarictl("node1", f"backup {guest.name} {SHARED}", 1,
                         "UNREADABLE")

    guest.deploy()
    guest.stop()
    add_disk(guest)
    guest.start()
    Backup(guest.wait_protected()[0], guest.name)
    guest.stop()
    path = live_path("node1", f"/var/lib/kemari/{guest.name}.mismatches")
    path.write_text(json.dumps(json.loads(path.read_text()) | {"mismatches": [{
        "disk": "virtio-disk0", "offset": 32 << 20, "bytes": 65536,
        "replica": "ffffffff-ffff-ffff-9f51-0c5d0b8f3a11",
        "sectors": "AQAAAAAAAAAAAAAAAAAAAA=="}]}))
    faults.systemctl("node1", "restart", "kemarid")
    change(guest, "node1")
    guest.kemarictl("node1", "force-boot", "--accept-data-loss")
    assert_lost()
    restore("node1", guest.name, "--disk=vdb")
    guest.stop()
    assert_lost()
    restore("node1", guest.name)
    guest.wait_protected()
    assert guest.status()["verify"]["lost_bytes"] == 0


def test_last_replica_is_kept_after_a_destroy_and_a_loss(guest):
    """A guest that is destroyed during its stop leaves one current replica."""
    guest.deploy()
    Backup("node1", guest.name)
    pair.on("node1", "virsh", "suspend", guest.name)
    since_us = now_us()
    with cluster.spawn("node1", "kemarictl", "stop", guest.name) as stop:
        admin.wait_for_phase(since_us, "SHUTTING_DOWN", guest.name)
        pair.output("node1", f"virsh destroy {guest.name}")
        assert "is stopped" in stop.stdout.read()
    admin.assert_never_entered(since_us, "TAKING_OVER", vm=guest.name)

    guest.file("node1").unlink()
    for node in HOSTS:
        assert "up to date on" not in pair.wait_for_output(
            node, f"kemarictl status {guest.name}",
            "on node2: kemarictl force-boot")
    assert "restore on node2 instead" in preview(guest, "node1")
    assert restore("node2", guest.name)
    guest.write(protected=False)


def test_replica_that_changes_after_the_preview_is_spared(guest):
    guest.deploy()
    Backup("node1", guest.name)
    guest.write()
    guest.stop()
    assert "node2" not in preview(guest, "node1")
    gate = outside(SHARED) / f"{guest.name}.gate"
    with cluster.spawn("node2", "sh", "-c", f"""
            until [ -e {SHARED}/{gate.name} ]; do sleep 0.1; done
            qemu-io -c 'write -P 1 60M 4k' {guest.image('node2')}"""):
        done = intercept(
            "node1", f"restore {guest.name} {SHARED} --accept-data-loss",
            "cibadmin", "kemari-operation",
            f"touch {SHARED}/{gate.name}; until kemarictl status {guest.name} "
            "| grep -q 'node2 was changed'; do sleep 0.2; done")
        gate.touch()
    assert done.returncode == 1 and "replica on node2" in done.stderr
    assert guest.ledger_on("node1") == guest.ledger


@pytest.mark.parametrize("old, new, text", [
    ("</disk>", "<serial>database</serial></disk>", "serial 'database'"),
    ("disk0", "disk1", "disk0.qcow2' in the backup"),
    (r"(?<=<uuid>)\w+", "00000000", "another UUID")],
    ids=["serial", "source", "uuid"])
def test_backup_of_something_else(guest, old, new, text):
    guest.deploy()
    backup = Backup("node1", guest.name)
    xml = live_path("node1", guest.xml)
    original = xml.read_text()
    xml.write_text(re.sub(old, new, original))
    assert text in preview(guest, "node1", f"--from={backup.name}")
    restore("node1", guest.name, status=1, text=f"add --from={backup.name}")
    xml.write_text(original)


def test_newer_backup_in_another_directory(guest):
    guest.deploy()
    old = Backup("node1", guest.name)
    guest.write()
    Backup("node1", guest.name, "--local", guest.directory)
    assert "a newer backup" in preview(guest, "node1", f"--from={old.name}")
    restore("node1", guest.name, status=1, text=f"add --from={old.name}")


def test_skipped_disks_and_dry_runs(guest):
    def state():
        return (sorted(outside(SHARED).glob(f"{guest.name}/**/")),
                sorted(live_path("node1", guest.directory).iterdir()),
                pair.on("node1", "cibadmin", "-Q", "--scope=configuration"))

    def dry_run(command, options=""):
        before = state()
        assert_kemarictl("node1", f"{command} {guest.name} {SHARED} --dry-run "
                         + options, 0, "has changed nothing")
        assert state() == before

    guest.define()
    add_disk(guest, "<readonly/>")
    guest.install("node1")
    guest.create()
    guest.write(protected=False)
    assert "vdb is NOT backed up" in Backup("node1", guest.name).text
    dry_run("backup", "--full --keep=1")
    dry_run("restore", "--accept-data-loss")


def test_lost_terminal_harms_neither_backup_nor_restore(guest):
    def hang_up(word, command, *options):
        pair.on("node1", sys.executable, "-c", HANG_UP, word, command,
                guest.name, SHARED, *options)

    guest.deploy()
    fill(guest, 1, 20, 30)
    hang_up("starting", "backup")
    image, = outside(SHARED).glob(f"{guest.name}/*-full/vda.qcow2")
    assert_same(image, guest.file("node1"))
    guest.write()
    hang_up("shutting", "restore", "--accept-data-loss")
    for node in guest.wait_protected():
        assert_same(image, guest.file(node))


def test_nightly_backup_spares_an_unfinished_restore(guest):
    guest.deploy()
    wanted, old_ledger = Backup("node1", guest.name), guest.ledger
    guest.write()
    assert intercept(
        "node1", f"restore {guest.name} {SHARED} --accept-data-loss",
        "cibadmin", "Stopped", "kill -9 $KEMARICTL; exit").returncode == -9
    Backup("node1", guest.name, "--full --keep=1")
    restore("node1", guest.name, f"--from={wanted.name}")
    guest.ledger = old_ledger
    guest.wait_running()


def test_first_restore_is_finished_without_the_origin(guest):
    guest.deploy()
    backup, old_ledger = Backup("node1", guest.name), guest.ledger
    guest.delete()
    guest.__init__(guest.name + "new")
    backup.path.parent.rename(outside(SHARED) / guest.name)
    guest.define()
    guest.create_image("node1")
    pair.shell("node1", f"""
        kemarictl define {guest.xml} --disks=replicated
        pcs resource create {guest.name} ocf:kemari:vm promotable --disabled""")
    options = f"--from={backup.name} --accept-data-loss"
    assert intercept("node1", f"restore {guest.name} {SHARED} {options}",
                     "cibadmin", "delete*restoring").returncode == -9
    restore("node2", guest.name, options)
    guest.ledger = old_ledger
    assert guest.wait_running() == "node2"


def test_canceled_restore_leaves_no_file(guest):
    """A link to the old image would change with the guest's next write."""
    guest.deploy()
    Backup("node1", guest.name)
    guest.write()
    store = f"{SHARED}/{guest.name}"  # Without it, the whole image is kept.
    pair.on("node1", "mount", "--bind", "-o", "ro", store, store)
    done = intercept(
        "node1", f"restore {guest.name} {SHARED} --accept-data-loss",
        "cibadmin", "patch", f"[ ! -e {guest.directory}/*.kemari-restore ] || "
                             "{ kill -9 $KEMARICTL; exit; }")
    assert "shutting down" in done.stdout and done.returncode == -9
    assert_kemarictl("node1", f"cancel {guest.name}", 0)
    assert "restore" not in pair.on("node1", "ls", guest.directory)
    assert_kemarictl("node1", f"start {guest.name}", 0)
    guest.write()


def test_restore_is_refused_during_a_drain(guest):
    """The restored replica would be the only one, on a node in standby mode."""
    guest.deploy()
    Backup("node1", guest.name)
    intercept("node1", "drain node1", "crm_mon", "xml",
              f"kemarictl restore {guest.name} {SHARED} "
              "--accept-data-loss >/run/restore.out 2>&1; kill -9 $KEMARICTL")
    assert "is being drained" in pair.on("node1", "cat", "/run/restore.out")
    guest.write()


def test_restore_is_finished_without_its_node(guest):
    name = guest.name
    guest.deploy()
    Backup("node1", name)
    old_ledger = guest.ledger
    guest.write()
    done = intercept("node1", f"restore {name} {SHARED} --accept-data-loss",
                     "cibadmin", "delete*restoring")
    assert "selecting" in done.stdout and done.returncode == -9
    advice = f"on node1: kemarictl restore {name} {SHARED}"
    for command in f"cancel {name}", f"start {name}", f"backup {name} {SHARED}":
        assert "if node1 is lost, finish it on another host" in (
            assert_kemarictl("node2", command, 1, advice))
    pair.on("node1", "pcs", "node", "standby", "node1")
    restore("node1", name, status=1, text="kemarictl drain node1 --cancel")
    pair.on("node1", "pcs", "node", "unstandby", "node1")

    faults.vanish("node1")
    pacemaker.confirm_fenced("node1")
    guest.wait("to miss node1", lambda: all(
        item["node"] != "node1" for item in guest.replicas()))
    assert "node1, which is offline" in preview(guest, "node2")
    restore("node2", name)
    guest.ledger = old_ledger
    guest.write(protected=False)
    faults.power_on("node1")
    cluster.wait_for_cluster()
    guest.wait("to keep node1's replica", lambda: guest.kept() == {"node1"})
