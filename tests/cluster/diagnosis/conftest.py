# SPDX-License-Identifier: GPL-2.0-or-later
"""Each situation begins and ends with a protected VM, which the next reuses."""

import types

import pytest

from kmrtest.lab import diagnosis, ledger, pacemaker


@pytest.fixture
def site(lab, final_check):
    """Has the `guest`, the nodes by role, and screen(node) for each of them."""
    guest = lab.once(diagnosis.shared_guest)
    primary, standby = guest.wait_protected()
    pacemaker.wait_promoted(primary, guest.resource)
    third, = set(ledger.NODES) - {primary, standby}
    final_check(diagnosis.Screen(guest, third).assert_recovers)
    return types.SimpleNamespace(
        guest=guest, primary=primary, standby=standby, third=third,
        screen=lambda node=third: diagnosis.Screen(guest, node))
