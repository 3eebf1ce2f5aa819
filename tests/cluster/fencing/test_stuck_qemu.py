# SPDX-License-Identifier: GPL-2.0-or-later
"""A takeover waits for a QEMU that cannot exit, because its storage hangs."""

import pytest

from kmrtest.lab import base, cluster, disks, faults, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import assert_stays, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.disks("shared"),
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

FILE = "/run/served/data"
DISK = ("<disk type='file' device='disk'><driver name='qemu' cache='none'/>"
        f"<source file='{FILE}'/><readonly/><target dev='vdb' bus='virtio'/>"
        "</disk></devices>")
SERVE = f"""
mkdir /run/served
nbdfuse -r -P /run/server.pid {FILE} --command nbdkit -s null 1M &>/dev/null &
until [ -s /run/server.pid ]; do kill -0 $!; sleep 0.1; done"""
# No signal ends a request that a FUSE server has received.
BEGIN_READ = """
kill -STOP $(ps -o pid= --ppid $(</run/server.pid))
virsh qemu-monitor-command --hmp vm0 \
    'qemu-io -d /machine/peripheral/virtio-disk1/virtio-backend "aio_read 0 4k"'
"""
HANG = "check the storage and its path"
UNFENCED_S = 45  # kemarid waits for 30 s before it requests a fencing.


@pytest.fixture
def vm_class(lab):
    for node in base.nodes():
        pair.shell(node, SERVE)
        path = disks.live_path(node, "/etc/kemari/vm0.xml")
        path.write_text(path.read_text().replace("</devices>", DISK))
    return ProtectedVM


def signal_server(node, name):
    pair.shell(node, f"kill -{name} $(</run/server.pid)")


def test_node_is_fenced_only_if_that_helps(vm):
    def reason():
        return pair.status(nodes=[vm.third])["reason"]

    pair.shell(vm.primary, BEGIN_READ)
    for node in vm.primary, vm.standby:
        signal_server(node, "STOP")
    wait_for("the status to show the hang", lambda: HANG in reason(), 60, 1)
    faults.signal_qemu(vm.primary)
    pid = base.pid_of(vm.primary)
    assert_stays("no node is fenced while the storage hangs for both",
                 lambda: base.pid_of(vm.primary) == pid, UNFENCED_S, 1)

    signal_server(vm.standby, "CONT")
    stuck = f"the QEMU on {vm.primary} has not exited yet"
    wait_for("the takeover to wait", lambda: stuck in reason(), 60, 1)

    vm.assert_fenced_before_takeover()
    vm.client.wait_for_answers()
