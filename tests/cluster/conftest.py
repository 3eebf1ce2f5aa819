# SPDX-License-Identifier: GPL-2.0-or-later
"""Fixtures for the tests on a cluster."""

import itertools

import pytest

from kmrtest.lab import ledger, pacemaker


@pytest.fixture
def guest(lab, final_check):
    """A LedgerVM that is not defined yet, with a name new to the cluster."""
    lab.once(ledger.assemble)
    guest = ledger.LedgerVM(f"ledger{next(lab.once(itertools.count))}")
    # After a failure the whole cluster is discarded.
    final_check(lambda: pacemaker.delete(guest.resource))
    return guest


@pytest.fixture
def clone(guest):
    """A protected LinkedClone."""
    clone = ledger.LinkedClone(guest.name)
    clone.deploy()
    return clone
