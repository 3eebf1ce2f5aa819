# SPDX-License-Identifier: GPL-2.0-or-later
"""Shared disks on the kernel's RBD client and on CephFS."""

import pytest

from kmrtest.ceph import KEY, POOL, PORT, Cluster
from kmrtest.lab import base, faults, nested, net, pair
from kmrtest.wait import assert_stays, now_us

pytestmark = [pytest.mark.timeout(2400), pytest.mark.lab(**nested.KVM_HOSTS)]

MONITOR = f"{base.address('storage', 100)}:{PORT}"
IMAGE = "/run/cephfs/vm0.img"
PROBES_S = 15  # kemarid would read a device twice in this time.


def attach_rbd(image):
    return f"""
        modprobe rbd
        echo {MONITOR} name=libvirt,secret={KEY} {POOL} {image} \\
            >/sys/bus/rbd/add_single_major"""


MOUNT_CEPHFS = f"""
    modprobe ceph
    mkdir -p /run/cephfs
    mount -i -t ceph -o name=admin,secret={KEY} {MONITOR}:/ /run/cephfs"""


@pytest.fixture
def ceph(lab):
    with Cluster(base.LOGS, base.address("storage", 100),
                 net.namespace("storage")) as ceph:
        yield ceph


def start_guest():
    nested.use_kvm()
    nested.create("disks=shared")
    return nested.Guest()


def hand_over_and_cut_power(guest):
    """Returns the blackout of the power cut, in milliseconds."""
    guest.move_to(guest.standby)
    at_us = now_us()
    faults.vanish(guest.primary)
    pair.on(nested.QUORUM_NODE, "pcs", "stonith", "confirm", guest.primary,
            "--force")
    blackout_ms = guest.wait_resumed(guest.standby, at_us)
    guest.verify()
    return blackout_ms


def test_rbd_device(ceph, record_property):
    def standby_reads():
        return pair.on(guest.standby, "cat", "/sys/block/rbd0/stat").split()[0]

    nested.on_hosts(attach_rbd(ceph.create_image(64)))
    nested.use_block_device("/dev/rbd0")
    guest = start_guest()
    reads = standby_reads()
    assert_stays("the standby leaves the exclusive lock to the primary",
                 lambda: standby_reads() == reads, PROBES_S, 3)
    record_property("blackout_ms", hand_over_and_cut_power(guest))


def test_cephfs(ceph, record_property):
    ceph.create_file_system()
    nested.on_hosts(MOUNT_CEPHFS)
    pair.on("node1", "qemu-img", "create", IMAGE, "64M")
    nested.use_block_device(IMAGE)
    nested.edit_domain("s/<disk type='block'/<disk type='file'/\n"
                       "s/<source dev=/<source file=/")
    record_property("blackout_ms", hand_over_and_cut_power(start_guest()))
