# SPDX-License-Identifier: GPL-2.0-or-later
"""A slow replication link gets compression, and shows in the status."""

import pytest

from kmrtest.lab import admin, base, cluster, faults, net, pair

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


def test_slow_link(vm):
    assert not pair.status()["compressed"]
    for node in base.nodes():  # A veth device always reports 10 Gbit/s.
        pair.shell(node, "echo 1000 >/run/speed; "
                   "mount --bind /run/speed /sys/class/net/repl/speed")
    admin.run("kemarictl unprotect vm0 --for=1m; kemarictl protect vm0")
    vm.standby = pair.sides()[1]
    net.degrade(vm.primary, "repl", ["delay=20"])
    for text in "compressed with zstd", "waits most for the replication link":
        pair.wait_for_output(vm.third, "kemarictl status vm0", text)
    faults.signal_qemu(vm.primary)
    vm.wait_for_failover()
    vm.verify()
