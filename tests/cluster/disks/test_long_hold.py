# SPDX-License-Identifier: GPL-2.0-or-later
"""The engine pauses a guest with a held ATA write, and kemarid goes along."""

import pytest

from kmrtest.lab import cluster, configure, faults, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import wait_for

pytestmark = pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)


def test_paused_guest_resumes_at_the_release(lab):
    configure.domain("'q35'", "'pc'")
    configure.domain("dev='vda' bus='virtio'", "dev='hda' bus='ide'")
    configure.domain("/dev/vda", "/dev/sda workload.ata=1 workload.writers=1 "
                                 "workload.extra_drivers=1")
    vm = ProtectedVM("shared")
    vm.start_client(first_s=210)

    # Without these two, the primary gets no majority for a release.
    for node in vm.standby, vm.third:
        faults.signal_service(node, "kemarid")
    faults.signal_qemu(vm.standby)
    wait_for("the pause", lambda: "paused" in pair.output(
        vm.primary, "virsh domstate vm0"), 60, 0.5)
    for node in vm.standby, vm.third:
        faults.systemctl(node, "start", "kemarid")

    vm.assert_recovers(on=vm.primary)
    vm.verify()
