# SPDX-License-Identifier: GPL-2.0-or-later
"""`doctor` finds what a host lacks, and `provision` creates its replicas."""

import pytest

from kmrtest.lab import ledger, pair
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**ledger.LAB_OPTIONS)]


def test_new_hosts_get_their_replicas(guest):
    def doctor():
        return assert_kemarictl("node3", "doctor --here", None)

    guest.define()
    guest.install("node1")
    pair.shell("node3", f"mount -t tmpfs -o size=100m none {guest.directory}")
    pair.shell("node1", f"kemarictl define {guest.xml} --disks=replicated; "
               f"kemarictl start {guest.name}")
    guest.write(protected=False)
    advice = f"run: kemarictl provision {guest.name}"
    assert advice in doctor()
    assert_kemarictl("node3", "provision --all --dry-run", 0, "will get")
    assert not guest.file("node3").exists()

    assert_kemarictl("node3", "provision --all", 0, "node2: created")
    guest.write()
    assert "created" not in assert_kemarictl("node2", "provision --all", 0)
    guest.write()
    assert guest.image("node3") not in doctor()

    pair.shell("node3", f"fallocate -l 94M {guest.directory}/ballast")
    assert f"{guest.image('node3')} is 9" in doctor()
