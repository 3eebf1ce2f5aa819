# SPDX-License-Identifier: GPL-2.0-or-later
"""Two hosts, a quorum device and SBD; see docs/two-hosts.md.

SBD resets its machine, so it runs only on node1, which is a VM node.
"""

import pytest

from kmrtest.lab import admin, base, disks, ledger, nested, net, pair, vm
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.timeout(1200), pytest.mark.lab(
    why="SBD needs a kernel with a watchdog, and such a node has no CPU time "
        "to spare for TLS, heartbeats or kemari-mced",
    nodes=2, vm_nodes=("node1",), qdevice=True, sbd=True, mced=False,
    settings=nested.SETTINGS)]


@pytest.fixture
def watchdog(lab):
    nested.use_watchdog(["node1"], "node2", 30)


@pytest.fixture
def disk(lab):
    """node2 only writes to the disk. It has no watchdog."""
    with disks.loop_device(vm.spare_disk("node1")) as device:
        pair.shell("node2", f"""
            install {base.settings()["sbd"]} /usr/sbin/sbd
            crm_resource --wait
            pcs stonith update fence-lab pcmk_host_list=node2
            pcs stonith create sbd fence_sbd devices={device} --disabled \\
                pcmk_host_list=node1 power_timeout=60 pcmk_reboot_timeout=120
            pcs constraint location sbd avoids node1
            pcs stonith enable sbd --wait""")
        yield


@pytest.mark.parametrize("fencing", ["watchdog", pytest.param(
    "disk", marks=pytest.mark.lab(why="SBD reads its messages from a disk",
                                  environment=(("SBD_DEVICE", "/dev/vdb"),)))])
def test_isolated_primary_resets_before_the_takeover(request, fencing,
                                                     record_property):
    request.getfixturevalue(fencing)
    guest = ledger.VMNodeLedgerVM("ledger")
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
