# SPDX-License-Identifier: GPL-2.0-or-later
"""`unprotect` suspends the protection, and takes the VM's command lock."""

import signal

import pytest

from kmrtest.lab import faults, ledger, pair

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**ledger.LAB_OPTIONS)]


def test_suspension_and_lock(guest):
    unprotect = f"unprotect {guest.name} --for"
    guest.deploy()
    pair.assert_kemarictl("node3", f"{unprotect} 30m", 0, "unprotected for 30m")
    guest.wait_only_on("node1")
    faults.systemctl("node1", "restart", "kemarid")
    guest.wait_for_output("node1", "status", "protection is suspended for")
    guest.write(protected=False)
    assert guest.status()["state"] == "unprotected"

    # A command keeps the lock while it waits for its stopped kemarid.
    faults.signal_service("node3", "kemarid", signal.SIGSTOP)
    pid = pair.shell("node3", f"kemarictl {unprotect}=30m &>/run/out & "
                     f"until corosync-cpgtool -n | grep -q lock/{guest.name}/$;"
                     " do kill -0 $!; done; kill -STOP $!; echo $!").strip()
    faults.signal_service("node3", "kemarid", signal.SIGCONT)
    for node in "node1", "node3":
        pair.assert_kemarictl(
            node, f"{unprotect}=1h", 1,
            f"locked by kemarictl unprotect on node3 (process {pid})")
    pair.assert_kemarictl("node1", f"protect {guest.name}", 1, "is locked")
    pair.assert_kemarictl("node1", "unprotect other --for=1h", 1, "no such VM")
    pair.shell("node3", f"kill -KILL {pid}")
    guest.wait_for_output("node2", "protect", "is protected")

    pair.assert_kemarictl("node1", f"{unprotect}=2s", 0)
    guest.write()
    assert "its protection was suspended" in guest.output("node2", "events")
