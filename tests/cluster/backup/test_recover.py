# SPDX-License-Identifier: GPL-2.0-or-later
"""Backups of a stopped VM, single disks, trial copies, and a lost cluster."""

import dataclasses

import pytest

from kmrtest.lab import base, cluster, disks, ledger, nfs, pacemaker, pair
from kmrtest.lab.backups import (Backup, assert_same, fill, intercept, outside,
                                 restore, snapshot)
from kmrtest.lab.fixtures import options_of
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]


class RecoveredVM(ledger.LedgerVM):
    def __init__(self, name, entries):
        super().__init__(name)
        self.ledger = entries

    def image(self, node, disk=0):
        return f"{disks.IMAGE_DIR}/{self.name}-vd{'ab'[disk]}.qcow2"


def remove(vm, files):
    vm.delete()
    vm.kemarictl("node1", "undefine")
    for node in ledger.NODES:
        pair.shell(node, f"rm {files}")


def test_cluster_is_rebuilt_from_the_backup_alone(clone, request, tmp_path):
    stale, = set(ledger.NODES) - set(clone.wait_protected())
    clone.stop()
    assert_kemarictl(stale, f"backup {clone.name} {base.SHARED} --dry-run", 0,
                     "the backup runs on node")
    made = [assert_kemarictl(node, f"backup --all {base.SHARED}", 0)
            for node in ledger.NODES]
    assert "".join(made).count(f"{clone.name}: backed up") == 1
    command = f"recover {clone.name} {base.SHARED}"
    assert_kemarictl(stale, command, 1, "choose a new name with --as")

    store = outside(f"{base.SHARED}/{clone.name}")
    key = pair.on("node1", "sha256sum", "/etc/corosync/authkey")
    base.run(["mv", store, tmp_path])
    cluster.down()
    cluster.up(dataclasses.replace(options_of(request.node),
                                   environment=(("KEMARI_LAB_KEY", "new"),)))
    ledger.assemble()
    base.run(["mv", tmp_path / clone.name, store])
    assert pair.on("node1", "sha256sum", "/etc/corosync/authkey") != key
    for node in ledger.NODES:
        assert clone.name not in pair.on(node, "cibadmin", "--query")
        assert clone.name not in pair.shell(
            node, f"mkdir -p {disks.IMAGE_DIR}; "
            f"ls -R /var/lib/kemari {disks.IMAGE_DIR}")
    assert_kemarictl(stale, command, 0, "its drive is empty")
    recovered = RecoveredVM(clone.name, clone.ledger)
    recovered.kemarictl("node1", "start")
    recovered.write()


def test_clone_is_restored_without_its_base(clone):
    Backup("node1", clone.name)
    clone.stop()
    for node in ledger.NODES:
        pair.on(node, "rm", f"{clone.directory}/base")
    restore("node1", clone.name, status=1, text="use `kemarictl recover`")
    remove(clone, f"{clone.directory}/disk*")
    clone.kemarictl("node2", "recover", base.SHARED)
    clone.kemarictl("node1", "start")
    RecoveredVM(clone.name, clone.ledger).write()


def test_trial_copy_runs_beside_the_original(clone):
    """The next trial uses the same name again."""
    for node in "node3", "node1":
        Backup("node1", clone.name)
        trial = RecoveredVM("trial", clone.ledger)
        command = f"recover {clone.name} {base.SHARED} --as=trial"
        trial.create_image(node)
        assert_kemarictl(node, command, 1, "is not overwritten")
        trial.file(node).unlink()
        assert_kemarictl(node, command, 0)
        trial.kemarictl(node, "start")
        trial.write()
        clone.write()
        remove(trial, f"{disks.IMAGE_DIR}/trial-*")


def test_one_disk_is_restored(clone):
    fill(clone, 1, 20, 1, disk=1)
    old = snapshot(clone, "node1", 1)
    Backup("node1", clone.name)
    fill(clone, 2, 20, 2, disk=1)
    clone.write()
    assert_kemarictl("node1", f"restore {clone.name} {base.SHARED} --disk=vdc",
                     1, "has no disk vdc")
    restore("node1", clone.name, "--disk=vdb")
    clone.write()
    for node in clone.wait_protected():
        assert_same(clone.file(node, 1), old)


def test_backup_fails_if_the_vm_starts_meanwhile(clone):
    clone.stop()
    role = f"crm_resource -r {clone.resource} --meta"
    done = intercept(
        "node1", f"backup {clone.name} {base.SHARED}", "qemu-img",
        "create", f"{role} -d target-role >&2; "
        f"kemarictl protect {clone.name} >&2; "
        f"{role} -p target-role -v Stopped >&2; crm_resource --wait")
    assert done.returncode == 1 and "started meanwhile" in done.stderr
    pacemaker.settle()


def test_without_dynamic_ownership(guest, lab):
    """Sites with NFS turn it off. Kemari then gives each new file to QEMU."""
    lab.discard()
    guest.define()
    guest.install("node1")
    pair.on("node1", "chown", nfs.QEMU_USER, guest.image("node1"))
    for node in ledger.NODES:
        # If only root can use KVM, libvirt probes QEMU again for each call.
        pair.shell(node, "[ ! -e /dev/kvm ] || mount --bind $(mktemp) /dev/kvm"
                   + nfs.UNPRIVILEGED_QEMU)
    pair.shell("node1", f"""
        kemarictl define {guest.xml} --disks=replicated
        kemarictl provision {guest.name}
        kemarictl start {guest.name}""")
    guest.write()
    guest.kemarictl("node1", "backup", base.SHARED)
    assert "scratch" not in pair.on("node1", "ls", "/var/lib/libvirt/images")
    guest.kemarictl("node1", "recover", base.SHARED, "--as=owned")
    copy = RecoveredVM("owned", guest.ledger)
    copy.kemarictl("node1", "start")
    copy.write()
