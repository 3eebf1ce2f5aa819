# SPDX-License-Identifier: GPL-2.0-or-later
"""The node that a VM prefers with the score INFINITY fails, and returns.

`adopt` makes such a location of what `pcs constraint location prefers` adds.
"""

from xml.etree import ElementTree

import pytest

from kmrtest.lab import cluster, faults, pacemaker, pair, protected
from kmrtest.scheduler.cib import location

pytestmark = [pytest.mark.parallel,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


@pytest.mark.parametrize("hosts", [2, 3])
def test_guest_moves_only_back(vm, hosts):
    if hosts == 2:
        pacemaker.ban("vm0-clone", vm.third)
    preference = location("vm0", vm.primary, "INFINITY", role="Promoted")
    pair.on(vm.primary, "cibadmin", "--create", "--scope=constraints",
            "--xml-text", ElementTree.tostring(preference, "unicode"))
    pacemaker.settle()

    faults.vanish(vm.primary)
    vm.wait_for_failover()
    pacemaker.confirm_fenced(vm.primary)
    pacemaker.wait_promoted(vm.standby)
    if hosts == 3:
        protected.wait_stable()
    faults.repair()
    pacemaker.settle()

    vm.assert_recovers(on=vm.primary if hosts == 2 else vm.standby)
    moves = [each["node"]
             for each in pair.transitions(vm.since_us, "TAKING_OVER")]
    assert vm.third not in moves
