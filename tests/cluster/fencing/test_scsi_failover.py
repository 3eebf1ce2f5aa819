# SPDX-License-Identifier: GPL-2.0-or-later
"""Fails over a VM with disks=reserved on a SCSI disk, between two VM nodes."""

import pytest

from kmrtest.lab import (base, cluster, detector, faults, iscsi, nested, net,
                         pair, power, timeline)
from kmrtest.lab.client import mac
from kmrtest.wait import now_us

# The first host is also the iSCSI target, so only the second may be isolated.
TARGET, OTHER = nested.HOSTS
DISK = "/dev/sda"
# An array may take long to preempt, and kemarid must not give up on it.
SLOW_SG_PERSIST = """#!/bin/sh
case $* in *--preempt-abort*) sleep 15; touch /run/slow-preemption ;; esac
exec /usr/bin/sg_persist "$@"
"""

pytestmark = [pytest.mark.timeout(2400), pytest.mark.reuse_lab,
              pytest.mark.lab(**nested.KVM_HOSTS)]


def create_vm():
    address = base.address("storage", 10 + base.number_of(TARGET))
    pair.shell(TARGET, iscsi.serve("/dev/vdb")
               + "".join(map(iscsi.admit, nested.HOSTS)))
    for node in nested.HOSTS:
        pair.shell(node, iscsi.log_in(node, address))
        nested.wait(f"{DISK} on {node}", lambda: cluster.in_node(
            node, "test", "-b", DISK).returncode == 0)
    nested.use_kvm()
    nested.use_block_device(DISK)
    nested.create("disks=reserved")


@pytest.fixture
def guest(lab, final_check):
    lab.once(create_vm)
    guest = nested.Guest()
    final_check(guest.verify)
    assert_reserved_by(guest.primary)
    return guest


def assert_reserved_by(node):
    assert f"{iscsi.NAME}:{node}" in \
        pair.on(TARGET, "cat", iscsi.STORE + "/pr/res_holder")


def assert_owners(guest, owners):
    """Asserts that these nodes ran the guest in turn, never two at once."""
    assert_reserved_by(owners[-1])
    since_us = timeline.reply_times(guest.client.log)[0]
    frames = detector.all_frames(mac("vm0"))
    detector.assert_no_double_run(frames, owners, since_us)


def handover(node):
    pair.on(node, "kemarictl", "handover", "vm0")


@pytest.mark.parametrize("move", [
    pytest.param(faults.signal_qemu, id="qemu_killed"), handover])
def test_reservation_follows_the_guest(guest, move, record_property):
    old, new = guest.primary, guest.standby
    at_us = now_us()
    move(old)
    record_property("blackout_ms", guest.wait_resumed(new, at_us))
    guest.wait_protected(on=new)
    assert_owners(guest, [old, new])


def test_unfenceable_primary_is_preempted(lab, guest, record_property):
    """The old primary still reaches the storage, but no other node."""
    lab.discard()
    owners = [OTHER] if guest.primary == OTHER else [TARGET, OTHER]
    guest.move_to(OTHER)
    assert_reserved_by(OTHER)
    faults.install_wrapper(TARGET, "sg_persist", SLOW_SG_PERSIST)
    at_us = now_us()
    power.command(f"unreachable {OTHER}")
    for link in "repl", "cluster":
        net.cut(OTHER, link)
    record_property("blackout_ms", guest.wait_resumed(TARGET, at_us))
    assert "slow-preemption" in pair.on(TARGET, "ls", "/run")
    nested.wait("the fencing to fail",
                lambda: timeline.power_time(f"{OTHER} reboot failed"))
    # The first command after a preemption fails anyway, with a unit attention.
    for _ in range(3):
        with pytest.raises(base.LabError, match="Invalid exchange"):
            pair.shell(OTHER, f"dd if={DISK} of={DISK} bs=4k count=1 "
                       "iflag=direct oflag=direct conv=notrunc")
    assert_owners(guest, [*owners, TARGET])
