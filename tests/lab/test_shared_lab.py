# SPDX-License-Identifier: GPL-2.0-or-later
"""A test gets the lab of the one before it only if that is clean."""

import signal

import pytest

from kmrtest.lab import base, cluster, faults, inspection, net, pacemaker, pair
from kmrtest.lab.fixtures import options_of, vm_options_of

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


def test_unclean_lab_is_replaced(lab, request):
    def acquire():
        lab.acquire(options_of(request.node), vm_options_of(request.node))
        return base.pid_of("node1")

    first = base.pid_of("node1")
    assert "dc-deadtime" not in pair.on("node1", "cibadmin", "--query")
    assert acquire() == first

    faults.signal_service("node2", "libvirtd", signal.SIGSTOP)
    net.cut("node3", "storage")
    pacemaker.ban("fence-lab", "node2")
    pair.on("node1", "crm_standby", "--node=node3", "--update=on")
    assert inspection.defects() == {
        "node2 runs no libvirtd", "node3 has a fault of its storage link",
        "the constraint cli-ban-fence-lab-on-node2", "node3 has standby=true"}
    assert acquire() != first
    assert not inspection.defects()
