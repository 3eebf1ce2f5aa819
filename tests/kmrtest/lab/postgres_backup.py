# SPDX-License-Identifier: GPL-2.0-or-later
"""Backs up the PostgreSQL guest, and checks the database after a restore."""

import re

from kmrtest.lab import backups, base, cluster, postgres
from kmrtest.wait import wait_for

TIMEOUT_S = 900  # The guest is emulated, and pgbench saturates it.


def kemarictl(node, command):
    """Runs a command that has to succeed, and returns its output."""
    print(f"{node}# kemarictl {command}")
    done = cluster.in_node(
        node, "sh", "-c", f"timeout {TIMEOUT_S} kemarictl {command} 2>&1")
    print(done.stdout)
    assert done.returncode == 0, done.stdout
    return done.stdout


def rows(table):
    return set(postgres.query(f"TABLE {table}").splitlines())


class Backup:
    """Makes a backup while pgbench and the `ledgers` commit rows."""

    def __init__(self, node, ledgers):
        tables = ["pgbench_history", *(each.table for each in ledgers)]
        self.committed = {table: rows(table) for table in tables}
        self.printed = kemarictl(node, f"backup vm0 {base.SHARED}")
        # The first ledger gets this row after the backup has ended.
        self.later_row = ledgers[0].rows + 2
        self.path = backups.outside(
            re.search(r"backed up to (\S+)", self.printed)[1])

    @property
    def mib(self):
        return (self.path / "vda.qcow2").stat().st_size >> 20


def unprotect(node):
    """Speeds up the guest for a shutdown, a boot or a check of its data."""
    kemarictl(node, "unprotect vm0 --for 1h")


def assert_restores(node, backup):
    """Returns the number of rows that the backup had to contain."""
    kemarictl(node, f"restore vm0 {base.SHARED} --from={backup.path.name} "
              "--accept-data-loss")
    unprotect(node)
    wait_for("the restored database", postgres.is_up, TIMEOUT_S, 5)
    base.run(postgres.command("pg_amcheck", "--install-missing",
                              "--heapallindexed", "--parent-check"),
             timeout=TIMEOUT_S)
    for table, committed in backup.committed.items():
        assert committed and not committed - rows(table), f"{table} lacks rows"
    assert len(rows("ledger")) < backup.later_row, "this is not the backup"
    postgres.assert_balanced()
    return sum(map(len, backup.committed.values()))
