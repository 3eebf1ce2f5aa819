# SPDX-License-Identifier: GPL-2.0-or-later
"""Commands report what is in their way, and neither skip it nor hang."""

import pytest

from kmrtest.component import unpacked_program
from kmrtest.lab import backups, base, cluster, configure, ledger, pair
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]


def test_backup_of_all_notices_a_move(guest):
    def back_up_all_during_move(vm):
        """Moves `vm` during the backup of the other VM."""
        return backups.intercept(
            "node1", f"backup --all {base.SHARED}", "virsh",
            f"backup-begin?{other[vm]}", f"kemarictl handover {vm} </dev/null")

    added = ledger.LedgerVM("added")
    guest.deploy()
    added.deploy()
    other = {guest.name: added.name, added.name: guest.name}
    first, last = (each["name"]
                   for each in pair.kemarictl("node1", "status")["pairs"]
                   if each["name"] in other)
    done = back_up_all_during_move(last)
    assert done.returncode == 1 and "node2" in done.stderr, done

    for vm in last, first:
        for command in "protect", "handover", "protect":
            assert_kemarictl("node1", f"{command} {vm}", 0)
    done = back_up_all_during_move(first)
    assert done.returncode == 0 and f"{first}: backed up" in done.stdout, done
    added.delete()


@pytest.mark.timeout(600)
def test_backup_directory_hangs_during_the_copy(guest):
    server = unpacked_program("usr/bin/fuse-overlayfs", "fuse-overlayfs")
    guest.deploy()
    backups.fill(guest, 1, 20, 40)
    pair.shell("node1", f"""
        mkdir -p /run/fuse/{{lower,upper,work}} /run/backup; cd /run/fuse
        {server} -f -o lowerdir=lower,upperdir=upper,workdir=work /run/backup \
            &>/dev/null &
        echo $! >pid
        until mountpoint -q /run/backup; do kill -0 $!; sleep 0.1; done""")
    command = f"backup {guest.name} /run/backup --local"
    try:
        done = cluster.in_node("node1", "bash", "-c", f"""
            kemarictl {command} &>/run/fuse/log &
            until [ "$(find /run/fuse/upper -size +1M)" ]; do :; done
            kill -STOP $(</run/fuse/pid)
            wait $!""", timeout=300)
        assert done.returncode == 1
        assert "has not answered" in pair.on("node1", "cat", "/run/fuse/log")
        guest.write()
        # This needs the VM's lock, and the end of libvirt's job.
        backups.Backup("node1", guest.name)
    finally:
        pair.shell("node1", "kill -CONT $(</run/fuse/pid)")
    assert_kemarictl("node1", command, 0, "a full backup")


def test_dry_run_of_force_boot_finds_an_image_in_use(guest):
    guest.deploy()
    guest.stop()
    command = f"force-boot {guest.name} --dry-run"
    with cluster.spawn("node1", "qemu-io", guest.image("node1")) as user:
        user.stdout.read(len("qemu-io>"))
        assert_kemarictl("node1", command, 1, "in use by another process")
        user.communicate("quit\n")
    assert_kemarictl("node1", command, 0)


def test_doctor_compares_config_files(guest):
    def doctor():
        return pair.output("node1", "kemarictl doctor")

    guest.formats["node2"] = "raw"
    guest.deploy()
    backups.edit_xml(guest, "<vcpu>", " <!-- one --> <vcpu>", ["node3"])
    assert "different machines" not in doctor()
    backups.edit_xml(guest, "<os>", "<os firmware='efi'>", ["node3"])
    backups.edit_xml(guest, "<os>", "<os><loader>/gone.fd</loader>", ["node2"])
    report = doctor()
    assert f"files of {guest.name} describe different machines" in report
    assert f"node3: {guest.name} may get another firmware" in report
    assert f"node2: {guest.name} cannot run here without /gone.fd" in report
    pair.on("node3", "chmod", "o+w", guest.xml)
    assert f"node3: {guest.name} cannot boot here" in doctor()
    pair.on("node3", "chmod", "o-w", guest.xml)


def test_progress_covers_the_ninth_disk(guest):
    guest.define([f"vd{letter}" for letter in "abcdefghi"])
    for disk in range(9):
        guest.create_image("node1", disk)
        guest.create_image("node2", disk)
    guest.install("node1")
    guest.qemu_io("node1", "write -s /dev/urandom 0 32M", disk=8)
    configure.kemarid("node1", "[replication]", "sync_rate_mib_s = 2")
    guest.create()
    pair.wait_for_output("node3", "crm_mon -1A", "MiB sent")
    configure.kemarid("node1")
    guest.wait_for_output("node3", "status", "the rest (2 disks) is in sync")
