# SPDX-License-Identifier: GPL-2.0-or-later
"""An administrator's mistakes with replicas lose no data.

See docs/recovery.md.

guest.write() is the usual last step. It asserts that the VM is protected, has
all acknowledged writes, and replicates a new one.
"""

import os

import pytest

from kmrtest.lab import disks, faults, ledger, pacemaker, pair
from kmrtest.lab.disks import loop_device
from kmrtest.lab.ledger import NODES

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

MIB = 1 << 20


def assert_kept(guest, node, digest):
    """Asserts that the replica is asked for, refused and untouched."""
    guest.wait(f"to refuse the replica on {node}",
               lambda: guest.digest(node) != digest
               or "is kept" in guest.output(node, "events", "--verbose"))
    assert guest.digest(node) == digest, f"the image on {node} was overwritten"
    guest.wait(f"to show {node} as kept", lambda: guest.kept() == {node})


def compared_mib(guest):
    """Returns how much both nodes together have read for the last resync."""
    def in_sync():
        found = guest.status()["replicated_disks"]["disks"]
        return found and found[0]["state"] == "in-sync" and found[0]

    return 2 * guest.wait("to be in sync", in_sync)["total"] / MIB


@pytest.mark.quick
def test_restored_backup_is_kept_until_force_boot(guest):
    guest.deploy()
    restore, old_ledger = guest.backup("node1"), guest.ledger
    guest.write()
    guest.stop()
    restore("node2")
    digest = guest.digest("node2")
    guest.start()
    assert_kept(guest, "node2", digest)
    guest.wait_running()
    status = guest.output("node3", "status")
    assert "replica on node1" in status
    assert "last written" in status
    assert "node2: kemarictl discard" in status
    assert "node2: kemarictl force-boot" in status
    assert "refused" in guest.output("node1", "discard", "--accept-data-loss")

    guest.stop()
    print(guest.output("node2", "force-boot"))
    guest.kemarictl("node2", "force-boot", "--accept-data-loss")
    guest.ledger = old_ledger
    guest.start()
    guest.write()


@pytest.mark.quick
def test_standby_boots_after_clean_stop(guest, record_property):
    guest.size = os.environ.get("KEMARI_REPLICA_SIZE", "1G")
    guest.deploy()
    guest.stop()
    pacemaker.ban(guest.resource, "node1", promoted=True)
    guest.start()
    guest.write()
    assert guest.wait_protected() == ("node2", "node1")
    record_property("compared_mib", compared_mib(guest))
    assert compared_mib(guest) < 64


def test_failed_boot_leaves_other_replica_current(guest):
    guest.size = "1G"
    guest.deploy()
    guest.stop()
    pair.on("node1", "sed", "-i", "s/q35/no-such-machine/", guest.xml)
    pacemaker.ban(guest.resource, "node2", promoted=True)
    guest.start()
    guest.wait_for_output("node3", "events --verbose", "start the domain")
    pacemaker.clear(guest.resource)
    guest.write()
    assert guest.wait_protected() == ("node2", "node1")
    assert compared_mib(guest) < 64


@pytest.mark.quick
def test_deleted_image_ends_standby_and_moves_primary(guest):
    guest.deploy()
    guest.file("node2").unlink()
    guest.wait_for_output("node1", "events --verbose", "replaced or deleted")
    guest.wait("to be unprotected", lambda: not pair.roles(guest.name))
    guest.create_image("node2")
    guest.write()

    guest.file("node1").unlink()
    guest.wait_only_on("node2")
    guest.create_image("node1")
    guest.write()


def test_truncated_image_ends_standby(guest):
    guest.deploy()
    image = guest.image("node2")
    pair.shell("node2", f"size=$(stat -c %s {image}); : >{image}; "
               f"truncate -s $size {image}")
    guest.wait_for_output("node1", "events --verbose",
                          "written by another process")
    guest.wait_only_on("node1")
    guest.create_image("node2")
    guest.write()


def test_overwritten_primary_moves_and_is_kept_until_discard(guest):
    guest.deploy()
    restore = guest.backup("node1")
    guest.write()
    restore("node1")
    digest = guest.digest("node1")
    guest.wait_only_on("node2")
    assert_kept(guest, "node1", digest)
    print(guest.output("node1", "discard"))
    guest.kemarictl("node1", "discard", "--accept-data-loss")
    guest.write()


def test_empty_origin_of_new_cluster_gets_surviving_data(guest):
    guest.deploy()
    guest.delete()
    for node in NODES:
        faults.systemctl(node, "stop", "kemarid")
    for node in NODES:
        pair.on(node, "rm", f"/var/lib/kemari/{guest.name}.state")
    pair.shell("node1", f"rm -f /var/lib/kemari/{guest.name}.*")
    guest.file("node1").unlink()
    guest.create_image("node1")
    for node in NODES:
        faults.systemctl(node, "start", "kemarid")
    guest.create()
    guest.wait_protected()
    assert guest.ledger_on("node2") == guest.ledger
    guest.write()


def test_new_vm_with_old_name_spares_old_replica(guest):
    guest.deploy()
    guest.kemarictl("node1", "handover")
    guest.write()
    guest.delete()
    digest = guest.digest("node2")
    guest.define()
    guest.install("node1")
    guest.create()
    assert guest.wait_running() == "node1"
    assert_kept(guest, "node2", digest)
    guest.wait_for_output("node1", "status", "another UUID")


def test_kept_replica_with_a_new_empty_image_can_be_discarded(guest):
    """`attach` leaves such an image, once the old one was moved aside."""
    guest.define(targets=("vda", "vdb"))
    for node in NODES[:2]:
        guest.create_image(node)
        guest.create_image(node, disk=1)
    guest.install("node1")
    guest.create()
    guest.write()
    guest.delete()
    image = guest.file("node2", disk=1)
    image.rename(f"{image}.old")
    guest.create_image("node2", disk=1)
    guest.define(targets=("vda", "vdb"))
    guest.install("node1")
    guest.create()
    assert_kept(guest, "node2", guest.digest("node2"))
    assert "another disk" not in guest.output("node2", "status")
    guest.kemarictl("node2", "discard", "--accept-data-loss")
    guest.write()


def test_emptied_second_disk_does_not_boot(guest):
    """The other replica boots, though its first MiB has only zeroes, too."""
    data = "-P 7 8M 1M"
    guest.define(targets=("vda", "vdb"))
    for node in NODES[:2]:
        guest.create_image(node)
        guest.create_image(node, disk=1)
    guest.install("node1")
    guest.qemu_io("node1", f"write {data}", disk=1)
    guest.qemu_io("node1", "write -P 7 0 1M", disk=1)
    guest.create()
    guest.write()
    guest.monitor("node1", "qemu-io -d virtio-disk1/virtio-backend "
                  '"aio_write -z 0 1M"')
    guest.kemarictl("node1", "handover")
    guest.write()
    guest.stop()
    guest.qemu_io("node1", "read -P 0 0 1M", "-r", disk=1)
    guest.create_image("node2", disk=1)
    guest.start()
    guest.write()
    for node in NODES[:2]:
        guest.qemu_io(node, f"read {data}", "-rU", disk=1)


def test_snapshot_is_refused_without_standby(guest):
    guest.deploy()
    pacemaker.ban(guest.resource, "node2")
    guest.wait_only_on("node1")
    guest.wait("to be degraded", lambda: guest.status()["state"] == "degraded")
    refusal = pair.output(
        "node1",
        f"virsh snapshot-create-as {guest.name} s --disk-only --no-metadata")
    assert "pinned to their images" in refusal
    assert "kemarictl backup --label" in refusal
    guest.write(protected=False)
    pacemaker.clear(guest.resource)
    guest.write()


@pytest.mark.quick
def test_image_restored_with_its_metadata_does_not_boot(guest):
    guest.deploy()
    guest.stop()
    restore = guest.backup("node1")
    pair.shell("node1", f"cp -a /var/lib/kemari/{guest.name}.* /var/tmp")
    guest.start()
    guest.write()
    guest.stop()
    faults.systemctl("node1", "stop", "kemarid")
    restore("node1")
    pair.shell("node1", f"cp -a /var/tmp/{guest.name}.* /var/lib/kemari")
    faults.systemctl("node1", "start", "kemarid")
    guest.start()
    guest.write()


def test_resized_replicas_need_force_boot(guest):
    guest.deploy()
    guest.stop()
    for node in NODES[:2]:
        pair.on(node, "qemu-img", "resize", "-q", guest.image(node), "80M")
    guest.start()
    guest.assert_stays_down("node1", "images were changed outside Kemari")
    guest.kemarictl("node1", "force-boot", "--accept-data-loss")
    guest.write()


def test_force_boot_of_stale_replica_names_the_loss(guest):
    guest.deploy()
    old_ledger = guest.ledger
    guest.create_image("node3")
    pacemaker.ban(guest.resource, "node2")
    pacemaker.settle()
    guest.kemarictl("node1", "resync")
    guest.wait("to have its standby on node3",
               lambda: pair.roles(guest.name) == ("node1", "node3"))
    guest.write()
    guest.stop()
    pacemaker.clear(guest.resource)
    warning = guest.output("node2", "force-boot")
    assert "STALE" in warning
    assert "are on node1" in warning
    assert "node1 is current; last written" in warning

    # The consent does not cover what the guest writes after the preview.
    pacemaker.ban(guest.resource, "node2")
    guest.start()
    guest.write(protected=False)
    guest.stop()
    pacemaker.clear(guest.resource)
    assert "last preview did not list" in guest.output(
        "node2", "force-boot", "--accept-data-loss")
    guest.kemarictl("node2", "force-boot", "--accept-data-loss")
    guest.ledger = old_ledger
    guest.start()
    guest.write()
    assert guest.wait_protected()[0] == "node2"


def test_standby_stores_nvram_where_its_own_xml_says(guest):
    template = f"{guest.directory}/template.fd"
    named = f"{guest.directory}/variables.fd"
    default = f"/var/lib/libvirt/qemu/nvram/{guest.name}_VARS.fd"
    guest.define()
    # SeaBIOS runs from flash memory, too, and boots much faster than OVMF.
    for node, path in ("node1", named), ("node2", ""):
        pair.on(node, "truncate", "-s", "128K", template)
        pair.on(node, "sed", "-i", "s|</os>|<loader readonly='yes' "
                "type='pflash'>/usr/share/seabios/bios-256k.bin</loader>"
                f"<nvram template='{template}'>{path}</nvram>&|", guest.xml)
    pair.shell("node1", f"echo Boot0001 >{named}; truncate -s 128K {named}")
    guest.install("node1")
    guest.create_image("node2")
    guest.create()
    guest.write()
    assert pair.on("node2", "head", "-c", "8", default) == "Boot0001"
    guest.stop()
    guest.start()
    guest.write()


def test_write_to_idle_block_device_is_noticed(guest):
    guest.define()
    guest.install("node1")
    guest.create_image("node2")
    backing = disks.host_path("node2", guest.image("node2"))
    os.truncate(backing, 128 * MIB)
    with loop_device(backing) as device:
        pair.on("node2", "sed", "-i", "s/type='file'/type='block'/; "
                f"s|file=.*qcow2'|dev='{device}'|", guest.xml)
        guest.create()
        guest.write()
        guest.stop()
        guest.start()
        guest.write()
        assert compared_mib(guest) >= 2 * 64

        guest.stop()
        pair.shell("node2",
                   f"echo x | dd of={device} bs=1M seek=101 conv=fsync")
        digest = guest.digest("node2")
        guest.start()
        assert_kept(guest, "node2", digest)
        guest.kemarictl("node2", "discard", "--accept-data-loss")
        guest.write()


def test_unnoticed_repair_of_a_block_device_reaches_the_standby(guest):
    """The write bypasses the device's node, and misses the stamp's samples."""
    repair = "-P 88 1000M 4k"
    guest.formats, guest.size = dict.fromkeys(NODES, "raw"), "1G"
    guest.define()
    guest.install("node1")
    with guest.block_devices():
        guest.create()
        guest.write()
        guest.stop()
        guest.qemu_io("node1", f"write {repair}")
        guest.start()
        primary, standby = guest.wait_protected()
        assert primary == "node1"
        guest.qemu_io(standby, f"read {repair}", "-rU")
        guest.kemarictl("node1", "handover")
        guest.write()
        assert compared_mib(guest) < 128
        guest.stop()


def test_start_asks_before_it_passes_over_a_repair(guest):
    repair = "-P 88 60M 4k"
    guest.define()
    guest.install("node1")
    pair.on("node1", "kemarictl", "define", guest.xml, "--disks=replicated")
    guest.create_image("node2")
    guest.kemarictl("node1", "start")
    guest.write()
    guest.stop()
    guest.qemu_io("node1", f"write {repair}")
    refusal = " ".join(guest.output("node3", "start").split())
    assert "replica on node1 was changed outside Kemari" in refusal
    assert f"on node1: kemarictl force-boot {guest.name}" in refusal
    pacemaker.settle()
    assert not guest.qemu_nodes()
    guest.kemarictl("node1", "force-boot", "--accept-data-loss")
    guest.kemarictl("node3", "start")
    guest.write()
    guest.qemu_io("node2", f"read {repair}", "-rU")
