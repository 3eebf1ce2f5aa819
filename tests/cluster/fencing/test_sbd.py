# SPDX-License-Identifier: GPL-2.0-or-later
"""Two hosts, a quorum device and SBD; see docs/install/two-hosts.md.

SBD resets its machine, so it runs only on node1, which is a VM node.
"""

import pytest

from kmrtest.lab import (admin, base, disks, faults, ledger, nested, net, pair,
                         vm)
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.timeout(1200), pytest.mark.lab(
    why="SBD needs a kernel with a watchdog, and such a node has no CPU time "
        "to spare for TLS, heartbeats or kemari-mced",
    nodes=2, vm_nodes=("node1",), qdevice=True, sbd=True, mced=False,
    settings=nested.SETTINGS)]


class Guest(ledger.VMNodeLedgerVM):
    def deploy(self):
        disks.live_path("node2", self.xml).write_text(
            self.install_on(base.nodes()))
        admin.run(f"kemarictl define {self.xml} --disks=replicated "
                  "--origin=node1", "node2")
        admin.pcs(f"resource create {self.name} ocf:kemari:vm op promote "
                  "timeout=300s op notify timeout=90s op monitor interval=0s "
                  "timeout=90s promotable", "node2")
        pair.wait_protected(300, self.name, ["node2"])
        self.write()


def test_isolated_primary_resets_before_the_takeover(lab, record_property):
    nested.use_watchdog(["node1"], "node2", 30)
    faults.install_wrapper("node1", "attrd_updater",
                           nested.SERIAL_ATTRD_UPDATER)
    guest = Guest("ledger")
    guest.deploy()
    standby_pid = pair.qemu_pid("node2", guest.name)
    # The node stays off, so node2 sees the same as after a power cut.
    vm.qmp("node1", "set-action", reboot="shutdown", watchdog="poweroff")

    cut_us = now_us()
    net.silence("node1")
    wait_for("SBD to reset node1", lambda: not base.pid_of("node1"), 90, 0.1)
    reset_us = now_us()
    admin.wait_for_phase(cut_us, "TAKING_OVER", guest.name)
    takeover, = pair.transitions(cut_us, "TAKING_OVER", vm=guest.name)
    for name, us in ("reset_ms", reset_us), ("resume_ms", takeover["mono_us"]):
        print(name, (us - cut_us) // 1000)
        record_property(name, (us - cut_us) // 1000)
    assert reset_us < takeover["mono_us"]
    guest.write(protected=False)
    assert pair.qemu_pid("node2", guest.name) == standby_pid
