# SPDX-License-Identifier: GPL-2.0-or-later
"""`kemarictl backup` saves exactly the guest's disks, or nothing."""

import os
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from kmrtest.lab import base, ledger, pair
from kmrtest.lab.backups import (MIB, Backup, assert_same, fill, intercept,
                                 outside, restore, snapshot)
from kmrtest.lab.base import SHARED
from kmrtest.lab.disks import IMAGE_DIR, live_path

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]


def back_up(guest, node, kind, options="", directory=SHARED):
    backup = Backup(node, guest.name, options, directory)
    assert backup.name.endswith(kind)
    assert_same(backup.image, guest.file(node))
    return backup


def stored(guest):
    return sorted(os.listdir(outside(SHARED) / guest.name))


def assert_no_job(guest):
    assert pair.on("node1", "virsh", "-q", f"domjobinfo {guest.name}; "
                   f"checkpoint-list {guest.name}").split()[2:] == ["None"]
    assert not list(live_path("node1", IMAGE_DIR).glob("*scratch"))


@pytest.mark.ci
def test_chain_survives_a_failover_and_a_restore(guest, record_property):
    guest.size = "128M"
    guest.deploy()
    fill(guest, 1, 100, 20)
    generation, began = guest.status()["generation"], int(time.time())
    back_up(guest, "node1", "full")
    fill(guest, 2, 32, 64)
    second, old_ledger = back_up(guest, "node1", "inc"), guest.ledger
    size = second.image.stat().st_size
    record_property("increment_mib", round(size / MIB, 1))
    assert size <= 80 * MIB
    assert second.compared_mib == 64
    assert guest.status()["generation"] == generation
    assert re.search(r"backup .* ago", guest.output("node3", "status"))
    assert began <= int(re.search(
        rf'backup_timestamp_seconds{{vm="{guest.name}"}} (\d+)',
        pair.on("node3", "kemarictl", "metrics"))[1]) <= time.time()

    fill(guest, 0, 40, 1)
    guest.kill("node1")
    guest.wait("to move", lambda: pair.roles(guest.name) == ("node2", "node1"))
    guest.write()
    third = back_up(guest, "node2", "inc")
    assert third.image.stat().st_size < MIB
    base.run(["env", "-C", third.path, "sha256sum", "-c", "SHA256SUMS"])

    newest = snapshot(guest, "node2")
    kept, = restore("node2", guest.name, f"--from={second.name}")
    assert_same(outside(kept) / "vda.qcow2", newest)
    assert_same(guest.file("node2"), second.image)
    guest.ledger = old_ledger
    guest.write()
    back_up(guest, "node2", "inc")


def test_chains_do_not_disturb_each_other(guest):
    other = f"{SHARED}/other"
    outside(other).mkdir()
    guest.deploy()
    back_up(guest, "node1", "full")
    fill(guest, 1, 20, 1)
    back_up(guest, "node1", "full", directory=other)
    pair.on("node1", "virtnbdbackup", "-n", "-d", guest.name, "-l", "full",
            "-o", f"{other}/virtnbdbackup")
    fill(guest, 2, 30, 1)
    assert back_up(guest, "node1", "inc").compared_mib == 2
    assert back_up(guest, "node1", "inc", directory=other).compared_mib == 1

    last = back_up(guest, "node1", "full", "--full --keep=2")
    assert len(stored(guest)) == 3
    assert not pair.assert_kemarictl("node2", f"backup --all {SHARED}", 0)
    pair.assert_kemarictl("node1", f"backup --all --keep=1 {SHARED}", 0)
    assert stored(guest)[:-1] == [last.name]
    assert len(re.findall(r'"name":"kemari-', pair.on(
        "node1", "virsh", "qemu-monitor-command", guest.name,
        "query-named-block-nodes"))) == 4


def test_damaged_chain_displaces_no_good_one(guest):
    guest.deploy()
    good = back_up(guest, "node1", "full")
    back_up(guest, "node1", "full", "--full").image.write_text("damaged")

    back_up(guest, "node1", "full", "--keep=2")
    assert good.name in stored(guest)

    back_up(guest, "node1", "full", "--full --keep=2")
    assert len(stored(guest)) == 2


def test_scattered_changes_of_a_large_disk(guest):
    def scatter(byte, first_kib):
        """Writes 40 clusters across each of two boundaries of 1 GiB."""
        device = "/machine/peripheral/virtio-disk0/virtio-backend"
        pair.on("node1", "virsh", ";".join(
            f"qemu-monitor-command --hmp {guest.name} 'qemu-io -d {device} "
            f'"aio_write -q -P {byte} {(gib << 20) + first_kib + 192 * i}k 4k"'
            "'" for gib in (1, 2047) for i in range(-20, 20)))
        fill(guest, byte, 20, 1)

    guest.size = "2T"
    guest.deploy()
    scatter(1, 0)
    back_up(guest, "node1", "full")
    scatter(0, 0)
    scatter(2, 64)
    began = int(time.time())
    assert back_up(guest, "node1", "inc").compared_mib == 11
    status = pair.kemarictl("node3", "status", guest.name, "--backups")
    assert began <= status["pairs"][0]["last_backup"] <= time.time()


def test_pair_changes_during_a_backup(guest):
    name = guest.name
    command = f"backup {name} {SHARED}"
    guest.deploy()
    generation = guest.status()["generation"]
    gate = f"{SHARED}/gate"
    with ThreadPoolExecutor() as pool:
        backup = pool.submit(
            intercept, "node1", command, "qemu-img", "create",
            f"touch {gate}; while [ -e {gate} ]; do sleep 0.1; done")
        guest.wait("to have a backup job", outside(gate).exists)
        ignored = pair.shell("node1", "ps -o ignored= "
                             "$(pgrep -of '^kemarictl backup ')")
        assert int(ignored, 16) & 1 << signal.SIGTSTP - 1
        before = snapshot(guest, "node1")
        guest.kill("node2")
        guest.wait("to get a new standby",
                   lambda: guest.status()["generation"] > generation + 1)
        guest.write()
        outside(gate).unlink()
    assert backup.result().returncode == 0, backup.result().stderr
    assert_same(outside(SHARED) / name / stored(guest)[0] / "vda.qcow2", before)

    done = intercept(
        "node1", command, "qemu-img", "create", f"kemarictl handover {name} "
        f"|| exit; while virsh backup-dumpxml {name}; do :; done >/dev/null")
    assert done.returncode == 1 and "has moved" in done.stderr
    guest.write()
    guest.kemarictl("node2", "handover")
    guest.wait("to return", lambda: pair.roles(name) == ("node1", "node2"))
    back_up(guest, "node1", "inc")
    assert_no_job(guest)


def test_killed_backup_leaves_a_working_chain(guest):
    guest.deploy()
    first = back_up(guest, "node1", "full")
    command = f"backup {guest.name} {SHARED}"
    fill(guest, 1, 20, 1)
    for step in (("virsh", "checkpoint-create"), ("virsh", "backup-begin"),
                 ("qemu-nbd", "qcow2"), ("virsh", "domjobabort")):
        assert intercept("node1", command, *step).returncode != 0, step
        assert_no_job(guest)
    assert intercept("node1", command, "virsh", "domjobabort",
                     "kill -9 $KEMARICTL $PPID; exit 1").returncode != 0
    guest.write()
    last = back_up(guest, "node1", "inc")
    assert stored(guest) == [first.name, last.name]
    assert_no_job(guest)


def test_bad_input_harms_neither_guest_nor_chain(guest):
    name, small = guest.name, "/run/small"
    guest.deploy()
    fill(guest, 1, 20, 8)
    generation = guest.status()["generation"]
    first = back_up(guest, "node1", "full")
    for node in "node1", "node2":
        pair.assert_kemarictl(node, f"backup {name} /none", 1,
                              "on node1, /none is not")
    pair.shell("node1", f"mkdir {small}\n"
               f"mount -t tmpfs -o size=2m,mode=755 x {small}")
    pair.assert_kemarictl("node1", f"backup {name} {small} --local", 1,
                          f"not enough space for {small}/{name}")
    assert not os.listdir(live_path("node1", f"{small}/{name}"))

    # The guest overwrites more than the scratch directory can hold.
    done = intercept(
        "node1", f"backup {name} {SHARED} --full --scratch={small}", "qemu-img",
        "create", f"virsh qemu-monitor-command --hmp {name} 'qemu-io -d "
        "/machine/peripheral/virtio-disk0/virtio-backend "
        "\"aio_write -f -P 2 20M 8M\"'; "
        f"until qemu-io -rU -c 'read -P 2 20M 8M' {guest.image('node1')}; "
        "do :; done >/dev/null")
    assert done.returncode == 1 and f"{small} is full" in done.stderr
    assert stored(guest) == [first.name]
    assert_no_job(guest)

    # The job ends while the guests' images could still grow.
    done = intercept(
        "node1", f"backup {name} {SHARED} --scratch={small}", "qemu-img",
        "create", f"cat /dev/zero >{small}/x; truncate -s -64K {small}/x; "
        f"while virsh backup-dumpxml {name}; do :; done >/dev/null")
    assert done.returncode == 1 and f"space for {small}:" in done.stderr
    assert_no_job(guest)
    second = back_up(guest, "node1", "inc")

    with open(first.image, "r+b") as file:
        file.seek(MIB)
        file.write(b"rot")
    damaged = f"{first.name}/vda.qcow2 is damaged"
    restore("node1", name, status=1, text=damaged)
    assert damaged in back_up(guest, "node1", "full").text
    first.path.rename(first.path.with_name("lost"))
    restore("node1", name, f"--from={second.name}", 1, first.name)
    restore("node1", name, "--from=..", 1, "there is no backup")
    restore("node3", name, status=1, text="run the restore on node")
    pair.assert_kemarictl("node1", f"restore {name} {SHARED}", 2, "--accept")
    guest.write()
    assert guest.status()["generation"] == generation
