# SPDX-License-Identifier: GPL-2.0-or-later
"""kemarid, Pacemaker or corosync is killed, hangs or is reconfigured."""

import random
import time
from signal import SIGHUP, SIGSTOP

import pytest

from kmrtest.lab import admin, base, faults, pair

pytestmark = pytest.mark.reuse_lab


def test_all_kemarids_killed(vm):
    for node in base.nodes():
        faults.signal_service(node, "kemarid")
    time.sleep(2)
    for node in base.nodes():
        faults.systemctl(node, "start", "kemarid")
    vm.assert_recovers(on=vm.primary)


def test_kemarid_reloaded_and_restarted(vm):
    for node in vm.primary, vm.standby, vm.third:
        faults.systemctl(node, "reload", "kemarid")
        faults.systemctl(node, "restart", "kemarid")
    vm.assert_recovers(on=vm.primary)


@pytest.mark.seeds(full=2)
def test_standby_kemarid_killed_during_takeover(vm, seed):
    faults.signal_qemu(vm.primary)
    # Short delays are more likely, because the claim comes first.
    time.sleep(0.6 * random.Random(seed).random() ** 2)
    faults.signal_service(vm.standby, "kemarid")
    time.sleep(1)
    faults.systemctl(vm.standby, "start", "kemarid")
    vm.assert_recovers(on=vm.standby)


def test_takeover_while_etc_kemari_hangs(vm):
    """kemarid is reading its settings and another VM's XML from there."""
    # Nothing serves this FUSE mount. The sleep keeps it connected.
    holder = pair.shell(vm.standby, """
        exec 3<>/dev/fuse
        mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 \
            hung /etc/kemari
        sleep 600 </dev/null &>/dev/null & echo $!""")
    try:
        faults.signal_service(vm.standby, "kemarid", SIGHUP)
        start = pair.shell(vm.standby, """
            kemarictl resource start other --config=/etc/kemari/other.xml \
                --timeout-ms=60000 </dev/null &>/dev/null & echo $!""")
        time.sleep(1)
        faults.signal_qemu(vm.primary)
        vm.wait_for_failover(15)
        assert start.strip() in pair.on(vm.standby, "ls", "/proc").split(), \
            "the start of the other VM does not wait for its XML"
    finally:
        pair.shell(vm.standby, f"umount -cil /etc/kemari; kill {holder}")
    vm.assert_recovers(on=vm.standby)


def test_pacemakerd_killed(vm):
    faults.signal_service(vm.primary, "pacemaker")
    time.sleep(1)
    faults.systemctl(vm.primary, "start", "pacemaker")
    time.sleep(5)  # The cluster may fence the node, but it need not.
    vm.assert_recovers()


def test_corosync_killed(vm):
    faults.signal_service(vm.primary, "corosync")
    faults.wait_fenced(vm.primary, vm.since_us)
    vm.assert_recovers(on=vm.standby)


def test_corosync_hangs_on_third_node(vm):
    faults.signal_service(vm.third, "corosync", SIGSTOP)
    faults.wait_fenced(vm.third, vm.since_us)
    vm.assert_recovers(on=vm.primary)


def test_corosync_token_changed(vm):
    original = base.settings()["token_ms"]
    for token_ms in 2 * original, original:
        for node in base.nodes():
            pair.on(node, "sed", "-i", f"s/token: .*/token: {token_ms}/",
                    "/etc/corosync/corosync.conf")
        admin.run("corosync-cfgtool -R", vm.third)
        vm.assert_recovers(on=vm.primary)


@pytest.mark.disks("shared")
def test_primary_killed_with_its_kemarid(vm):
    """Only the restarted kemarid can confirm that the old primary is dead."""
    faults.signal_service(vm.primary, "kemarid")
    faults.signal_qemu(vm.primary)
    time.sleep(1.5)
    faults.systemctl(vm.primary, "start", "kemarid")
    vm.assert_recovers(on=vm.standby)


@pytest.mark.disks("shared")
def test_primary_hangs_while_kemarid_is_down(vm):
    """The restarted kemarid must kill a QEMU that does not answer."""
    faults.signal_qemu(vm.primary, SIGSTOP)
    faults.signal_service(vm.primary, "kemarid")
    time.sleep(1.5)
    faults.systemctl(vm.primary, "start", "kemarid")
    vm.assert_recovers(on=vm.standby)
