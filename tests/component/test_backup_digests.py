# SPDX-License-Identifier: GPL-2.0-or-later
"""Backups and rollbacks that skip reading miss no damage, and lose no data."""

import fcntl
import os
import random
import re
import shutil
import signal
import time
from pathlib import Path

import pytest

from kmrtest import digest_lists
from kmrtest.component import kemarictl, program, run
from kmrtest.digest_lists import CLUSTER
from kmrtest.mock import cluster as mock
from kmrtest.mock.kemarid import LOG, TOP
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

SHARED = TOP / "work/backup"
STORE = SHARED / "vm0"
IMAGE = mock.IMAGES / "vm0.img"
ACCEPT = "--accept-data-loss"
MIB, DAY_S = 1 << 20, 24 * 3600


@pytest.fixture(autouse=True)
def cluster(settings_file, kemarid_stub, spawn, monkeypatch):
    with mock.cluster(spawn) as cluster:
        monkeypatch.setenv("MOCK_LOG", str(LOG))
        cluster.reset("stopped")
        SHARED.mkdir()
        os.truncate(IMAGE, 8 * MIB)
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", zone(DAY_S // 2))
            yield cluster


def zone(clock_s):
    """Returns the time zone in which `clock_s` have passed since midnight."""
    behind = int(time.time() - clock_s) % DAY_S
    return time.strftime("XXX+%H:%M:%S", time.gmtime(behind))


def fill(byte, offset_mib):
    with IMAGE.open("r+b") as image:
        image.seek(offset_mib * MIB)
        image.write(bytes([byte]) * CLUSTER)


def back_up(*options):
    printed = kemarictl("backup", "vm0", SHARED, *options)
    return Path(re.search(r"backed up to (\S+)", printed)[1])


def restore(*options, **checks):
    printed = kemarictl("restore", "vm0", SHARED, ACCEPT, *options, **checks)
    if "restored from" in printed:
        kemarictl("stop", "vm0")
    return printed


def change(backup, byte):
    with open(backup / "vda.qcow2", "r+b") as file:
        file.seek(file.read().index(bytes([byte]) * CLUSTER))
        file.write(b"rot")


def rot(backup, byte):
    """Changes the cluster of `byte`, and hides that from the file times."""
    change(backup, byte)
    (backup / "SHA256SUMS").touch()


def content(image):
    run("qemu-img", "convert", image, "/run/content")
    return Path("/run/content").read_bytes()


@pytest.mark.parametrize("way", ["repeat", "undo"])
def test_rot_elsewhere_strands_no_interrupted_rollback(fake_command, way):
    for byte in 1, 2, 3:
        fill(byte, 2 * byte)
    saved, full = IMAGE.read_bytes(), back_up()
    rot(full, 3)
    fill(8, 2)
    fill(9, 4)
    newest = IMAGE.read_bytes()
    wrapper = fake_command("setpriv", f"""case $* in
        *"raw --detect-zeroes"*) kill -9 $KEMARICTL; exit ;; esac
        exec {shutil.which("setpriv")} "$@" """)
    run("sh", "-c", 'KEMARICTL=$$ exec "$@"', "sh", program("kemarictl"),
        "restore", "vm0", SHARED, ACCEPT, status=-signal.SIGKILL)
    wrapper.unlink()
    fill(1, 2)  # It has come this far.

    options = ["--undo"] if way == "undo" else []
    assert ACCEPT in kemarictl("restore", "vm0", SHARED, *options, status=2)
    # What it writes is still verified.
    fill(7, 6)
    before = IMAGE.read_bytes()
    assert f"offset {6 * MIB} has changed" in restore(*options, status=1)
    assert IMAGE.read_bytes() == before
    fill(3, 6)
    restore(*options)
    assert IMAGE.read_bytes() == (newest if way == "undo" else saved)


def test_chain_ends_once_a_command_has_seen_its_rot():
    def roll_back():
        fill(2, 2)
        assert "is damaged" in restore(status=1)

    def preview(*options):
        assert "is damaged" in kemarictl("restore", "vm0", SHARED, *options,
                                         status=1)

    def prune():
        assert "keeping an older chain" in kemarictl("backup", "vm0", SHARED,
                                                     "--keep=1")

    fill(1, 2)
    full, continued = back_up(), []
    for find in roll_back, preview, prune:
        rot(full, 1)
        find()
        fill(1, 2)
        full = back_up()
        if full.name.endswith("inc"):
            continued.append(find.__name__)
            full = back_up("--full")
    assert not continued

    # The damage of an older chain costs the newest one a single verification.
    preview(f"--from={min(STORE.glob('*-full')).name}")
    for is_quick in False, True:
        printed = kemarictl("backup", "vm0", SHARED)
        assert "an incremental" in printed
        assert ("for changed files" in printed) == is_quick


def test_checksums_from_a_fast_clock_hide_no_change():
    fill(1, 2)
    full = back_up()
    os.utime(full / "SHA256SUMS", (0, time.time() + 3600))
    change(full, 1)
    assert back_up().name.endswith("full")


def test_midnight_during_the_quick_verification(spawn, monkeypatch):
    """The backup is then the next day's first one."""
    fill(1, 2)
    full = back_up()
    rot(full, 1)
    midnight = time.time() + 20
    monkeypatch.setenv("TZ", zone(-20))
    with open(full / "vda.digests") as file:
        # The lease delays the next open, and its signal is ignored by default.
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        backup = spawn(program("kemarictl"), "backup", "vm0", SHARED)
        wait_for("midnight", lambda: time.time() > midnight + 1, 60)
    assert backup.wait(60) == 0
    assert "a full backup" in backup.output()


def test_rollbacks_and_undos_of_a_disk_that_grows():
    def scribble(size):
        os.truncate(IMAGE, size)
        with IMAGE.open("r+b") as image:
            for offset in size - 512, *chance.sample(range(size - 512), 4):
                image.seek(offset)
                image.write(chance.randbytes(min(70000, size - offset)))
        run("fallocate", "--punch-hole", "--length=300KiB",
            f"--offset={chance.randrange(512) * 4096}", IMAGE)
        return IMAGE.read_bytes()

    chance = random.Random(1)
    first, full = scribble(3 * MIB + 512), back_up()
    second, _ = scribble(3 * MIB + 1024), back_up()
    newest = scribble(5 * MIB + 4608)
    for options, data in ([], second), (["--undo"], newest), (
            [f"--from={full.name}"], first):
        restore(*options)
        assert IMAGE.read_bytes() == data.ljust(len(newest), b"\0")
    assert content(back_up() / "vda.qcow2") == IMAGE.read_bytes()
    for image in STORE.glob("*/vda.qcow2"):
        digest_lists.assert_describe(image)


def test_rollback_of_an_overlay():
    """Zeroes must hide the base, whose clusters have another size."""
    base, path = mock.IMAGES / "base", TOP / "work/vm0.xml"
    base.write_bytes(b"\1" * (3 * MIB + 512))
    run("qemu-img", "create", "-f", "qcow2", "-o", "cluster_size=4k", "-F",
        "raw", "-b", base, IMAGE, "8M")
    for node in "node2", "node3":
        shutil.copy(base, TOP / node / "images")
    path.write_text(path.read_text().replace("'raw' cache", "'qcow2' cache")
                    .replace("<target dev='vda'", f"""<backingStore type='file'>
        <format type='raw'/><source file='{base}'/><backingStore/>
        </backingStore><target dev='vda'"""))
    kemarictl("define", path, "--disks=replicated")
    run("qemu-io", "-c", "write -z 60k 200k", "-c", "write -P 2 5M 4k", IMAGE)
    saved, _ = content(IMAGE), back_up()
    run("qemu-io", "-c", "write -P 3 0 1M", "-c", "write -z 3M 3M", IMAGE)
    newest = content(IMAGE)
    restore()
    assert content(IMAGE) == saved
    restore("--undo")
    assert content(IMAGE) == newest


def test_files_that_keep_their_size_and_mtime():
    fill(1, 2)
    full = back_up()
    times = (full / "vda.qcow2").stat()
    time.sleep(0.02)
    change(full, 1)
    os.utime(full / "vda.qcow2", ns=(times.st_atime_ns, times.st_mtime_ns))
    assert "checksum has changed" in restore(status=1)
    good = back_up()
    assert good.name.endswith("full")
    fill(2, 2)
    other = back_up("--full")
    for name in "vda.digests", "vda.qcow2":
        shutil.copy2(good / name, other)
    assert "checksum has changed" in restore(status=1)
    assert back_up().name.endswith("full")
