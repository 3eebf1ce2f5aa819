# SPDX-License-Identifier: GPL-2.0-or-later
"""All hosts lose their power, and each subset of them returns."""

import pytest

from kmrtest.component import cases
from kmrtest.lab import cluster, faults, ledger
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]


def boot(node):
    def answers():
        """crm_mon also prints its errors as XML."""
        view = cluster.view(node)
        return view is not None and view.find("summary") is not None

    faults.power_on(node)
    wait_for(f"Pacemaker on {node}", answers, 60, 0.3)


@cases("order", primary_third=("primary", "third", "standby"),
       standby_primary=("standby", "primary", "third"),
       third_standby=("third", "standby", "primary"))
def test_blackout_with_one_and_two_hosts_back(site, order):
    first, second, last = (getattr(site, role) for role in order)
    faults.blackout(*ledger.NODES)
    boot(first)
    site.screen(first).asks_for("no-quorum", "critical", second, last, "power")

    boot(second)
    site.screen(first).asks_for("node-not-fenced", "critical", last)
    site.screen(second).follow("node-not-fenced", "critical")
    site.guest.write()
    site.screen(first).asks_for("no-next-standby", "warning", last, "offline")
    faults.repair()


def test_blackout_with_all_hosts_back(site):
    """Nobody has to do anything, and the fixture sees the recovery."""
    faults.blackout(*ledger.NODES)
    faults.repair()
    site.guest.write()
