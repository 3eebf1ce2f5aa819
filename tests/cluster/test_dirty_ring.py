# SPDX-License-Identifier: GPL-2.0-or-later
"""libvirt starts a guest with KVM's dirty ring, as each node chooses."""

import pytest

from kmrtest.engine.machine import dirty_ring_sizes
from kmrtest.lab import configure, faults, nested, pair
from kmrtest.wait import now_us

RING_SIZE = 16384


def rings(node):
    return dirty_ring_sizes(
        pair.on(node, "cat", f"/proc/{pair.qemu_pid(node)}/maps"))


@pytest.mark.timeout(1800)
@pytest.mark.lab(**nested.KVM_HOSTS)
def test_guest_with_ring_fails_over(lab):
    for node in nested.HOSTS:
        configure.kemarid(node, "[overload vm0]", "dirty_ring = yes")
    nested.use_kvm()
    nested.create()
    guest = nested.Guest()
    old, new = guest.primary, guest.standby
    assert rings(old) == rings(new) == [RING_SIZE]
    # The next standby must not inherit the ring from its primary's XML.
    configure.kemarid(old, "[overload vm0]", "dirty_ring = no")

    at_us = now_us()
    faults.signal_qemu(old)
    guest.wait_resumed(new, at_us)
    guest.wait_protected(on=new)
    assert (rings(new), rings(old)) == ([RING_SIZE], [])
    guest.verify()
