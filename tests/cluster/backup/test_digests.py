# SPDX-License-Identifier: GPL-2.0-or-later
"""Backups and restores that rely on digests read less, but miss no damage."""

import os
import random
import re
import time

import pytest

from kmrtest import digest_lists
from kmrtest.lab import base, cluster, ledger, pair
from kmrtest.lab.backups import (MIB, assert_same, fill, outside, restore,
                                 snapshot)
from kmrtest.lab.base import SHARED
from kmrtest.lab.protected import create_command

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

HOUR_S = 3600


def run(command, clock_s=12 * HOUR_S):
    """Runs kemarictl at a time of day. Returns its output and the MiB read."""
    behind = int(time.time() - clock_s) % (24 * HOUR_S)
    zone = time.strftime("XXX+%H:%M:%S", time.gmtime(behind))
    done = cluster.in_node(
        "node1", "sh", "-ec", f"TZ={zone} kemarictl {command} 2>&1; "
        "cat /proc/$$/io", timeout=120)
    print(done.stdout)
    assert done.returncode == 0
    return done.stdout, int(re.search(r"rchar: (\d+)", done.stdout)[1]) / MIB


def back_up(guest, options="", **when):
    text, read_mib = run(f"backup {guest.name} {SHARED} {options}", **when)
    return outside(re.search(r"backed up to (\S+)", text)[1]), read_mib


def rot(path, byte):
    """Changes the first data of `byte`, and hides that from the file times."""
    with open(path, "r+b") as file:
        file.seek(file.read().index(bytes([byte]) * 4096))
        file.write(b"rot")
    path.with_name("SHA256SUMS").touch()


def set_age(path, seconds):
    """Redates a backup that has no child."""
    (path / "began").write_text(f"{int(time.time()) - seconds}\n")
    base.run(["sh", "-ec", 'cd "$0"; sed -i "/began$/c$(sha256sum began)" '
              "SHA256SUMS", path])


@pytest.mark.ci
def test_increments_and_rollbacks_do_not_read_the_chain(guest):
    guest.size = "128M"
    guest.deploy()
    fill(guest, 1, 32, 96)
    back_up(guest)
    fill(guest, 2, 40, 1)
    second, read_mib = back_up(guest)
    assert read_mib < 30
    fill(guest, 3, 50, 1)
    _, read_mib = run(f"restore {guest.name} {SHARED} --accept-data-loss")
    assert read_mib < 96 + 40
    assert_same(guest.file("node1"), second / "vda.qcow2")

    # After the boot, there is no bitmap. QEMU reads the disk itself.
    fill(guest, 0, 60, 1)
    third, read_mib = back_up(guest)
    assert read_mib < 30
    assert (third / "vda.qcow2").stat().st_size < MIB
    assert_same(guest.file("node1"), third / "vda.qcow2")
    for image in third.parent.glob("*/vda.qcow2"):
        digest_lists.assert_describe(image)


def test_first_backup_of_a_day_finds_bit_rot(guest):
    guest.deploy()
    fill(guest, 1, 20, 1)
    last, _ = back_up(guest)
    for age_s, clock_s, kind in (
            (HOUR_S, 12 * HOUR_S, "inc"),
            (HOUR_S, HOUR_S // 2, "full"),       # Midnight has passed.
            (22 * HOUR_S, 23 * HOUR_S, "full"),  # So had it, the night before.
            (-HOUR_S, 12 * HOUR_S, "full")):     # A clock is wrong.
        if last.name.endswith("full"):
            rot(last / "vda.qcow2", 1)
        set_age(last, age_s)
        last, _ = back_up(guest, clock_s=clock_s)
        assert last.name.endswith(kind), age_s


def test_name_from_a_fast_clock_dates_no_later_backup(guest):
    guest.deploy()
    first, _ = back_up(guest)
    first.rename(first.with_name("20990101T000000Z-full"))
    second, _ = back_up(guest)
    assert second.name.startswith("20990101T000001Z")
    assert int((second / "began").read_text()) <= time.time()


def test_rotten_chain_of_today_displaces_no_good_one(guest):
    guest.deploy()
    good, _ = back_up(guest)
    back_up(guest, "--full")
    fill(guest, 1, 20, 1)
    rot(back_up(guest)[0] / "vda.qcow2", 1)
    assert back_up(guest, "--keep=1")[0].name.endswith("inc")
    assert good.exists()


def test_damaged_list_ends_its_chain(guest):
    guest.deploy()
    fill(guest, 1, 20, 1)
    full, _ = back_up(guest)
    for damage in (lambda path: path.write_bytes(path.read_bytes()[:-1] + b"x"),
                   lambda path: os.truncate(path, path.stat().st_size - 40),
                   lambda path: path.write_bytes(b""),
                   os.unlink):
        assert back_up(guest)[0].name.endswith("inc")
        damage(full / "vda.digests")
        (full / "SHA256SUMS").touch()
        restore("node1", guest.name, status=1, text="vda.digests")
        full, _ = back_up(guest)
        assert full.name.endswith("full")


def test_rollback_verifies_what_it_writes(guest):
    def refuse(text):
        restore("node1", guest.name, status=1, text=text)
        guest.wait_protected()
        assert_same(guest.file("node1"), newest)

    guest.deploy()
    fill(guest, 1, 20, 1)
    fill(guest, 2, 30, 1)
    full, _ = back_up(guest)
    saved = snapshot(guest, "node1")
    fill(guest, 3, 20, 1)
    rot(full / "vda.qcow2", 2)
    pair.assert_kemarictl("node1", f"restore {guest.name} {SHARED}", 1,
                          "vda.qcow2 is damaged")
    restore("node1", guest.name)
    assert_same(guest.file("node1"), saved)

    fill(guest, 3, 20, 1)
    fill(guest, 3, 30, 1)
    newest = snapshot(guest, "node1")
    refuse(f"offset {30 * MIB} has changed")

    # An older backup is verified whole, while the guest runs.
    full, _ = back_up(guest, "--full")
    rot(full / "vda.qcow2", 3)
    set_age(full, 25 * HOUR_S)
    generation = guest.status()["generation"]
    restore("node1", guest.name, f"--from={full.name}", 1, "checksum")
    assert guest.status()["generation"] == generation

    # So is one that an image is recreated from.
    set_age(full, 0)
    guest.stop()
    guest.file("node1").unlink()
    restore("node1", guest.name, f"--from={full.name}", 1, "checksum")


def test_lists_follow_a_raw_disk_with_odd_holes_and_sizes(guest):
    guest.directory = f"{SHARED}/images-{guest.name}"
    guest.formats = dict.fromkeys(ledger.NODES, "raw")
    guest.define()
    guest.install("node1")
    pair.on("node1", *create_command("shared", guest.name), "--disabled")
    pair.on("node1", "kemarictl", "backup", guest.name, SHARED)
    chance, disk = random.Random(1), guest.file("node1")
    for size in (9 * MIB + 4096, 9 * MIB + 4096, 5 * MIB + 8192, 12 * MIB,
                 5 * MIB + 8192):
        os.truncate(disk, size)
        with open(disk, "r+b") as file:
            for offset in (size - 4096, *chance.sample(range(size - MIB), 9)):
                file.seek(offset)
                file.write(chance.randbytes(
                    min(chance.choice((1, 70000)), size - offset)))
        base.run(["fallocate", "--punch-hole", "--length", "3000KiB",
                  "--offset", str(chance.randrange(512) * 4096), disk])
        path, _ = back_up(guest)
        assert path.name.endswith("inc")
        assert_same(disk, path / "vda.qcow2")
        digest_lists.assert_describe(path / "vda.qcow2")
