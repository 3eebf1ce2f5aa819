# SPDX-License-Identifier: GPL-2.0-or-later
"""Commands report what is in their way, and neither skip it nor hang."""

import pytest

from kmrtest.lab import backups, base, ledger, pair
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
