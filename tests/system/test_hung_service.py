# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the recipe of docs/vms.md in a Debian guest.

The devices and the commands are read from that page.
"""

import shutil
import subprocess
from pathlib import Path

import pytest

from kmrtest.hosts.install import code_blocks
from kmrtest.lab import base, faults, kemarid, pair, postgres, protected, vm
from kmrtest.wait import assert_stays, wait_for

pytestmark = pytest.mark.timeout(1800)

DEVICES, RECIPE, HANG = code_blocks("docs/vms.md", "Hung guests")
RESET = "the guest's watchdog expired: restarting the guest"
WATCHDOG_S = 30
INIT = """#!/bin/busybox sh
for name in $(busybox cat /modules/order); do
    busybox insmod /modules/$name
done
busybox mkdir -p /dev /root
busybox mount -t devtmpfs dev /dev
busybox mount -t ext4 /dev/vda /root
exec busybox switch_root /root /sbin/init
"""


@pytest.fixture(scope="module")
def generic_kernel():
    """The guest's own kernel, the cloud kernel, has no watchdog driver."""
    postgres.guest()  # A build would disturb a running lab.
    return Path(vm.kernel())


def make_initrd(kernel, directory):
    """Makes a VM node's initrd load the driver, and boot from the disk."""
    subprocess.run(f"zcat {kernel}/initrd | cpio --quiet -i", shell=True,
                   cwd=directory, check=True)
    for name in "watchdog.ko", "i6300esb.ko":
        # Newer kernels have the first one built in.
        for module in kernel.rglob(name):
            shutil.copy(module, directory / "modules")
            with open(directory / "modules/order", "a") as order:
                print(name, file=order)
    (directory / "init").write_text(INIT)
    subprocess.run(f"find . | cpio --quiet -oH newc >{base.DATA}/shared/initrd",
                   shell=True, cwd=directory, check=True)
    return "/run/kemari-lab/shared/initrd"  # The nodes find it there.


@pytest.fixture
def guest(generic_kernel, lab, tmp_path):
    class WatchedVM(postgres.PostgresVM):
        elements = {"kernel": generic_kernel / "vmlinuz",
                    "initrd": make_initrd(generic_kernel, tmp_path),
                    "cmdline": postgres.CMDLINE + " systemd.wants=shell.socket"}
        devices = DEVICES

    return WatchedVM()


def wait_watchdog(state):
    wait_for(f"the watchdog to be {state}", lambda: state == postgres.shell(
        "cat /sys/class/watchdog/watchdog0/state"), postgres.TIMEOUT, 1)


def test_only_a_hung_service_resets_the_guest(guest):
    logs = kemarid.Logs()
    postgres.shell(RECIPE)
    wait_watchdog("active")

    print("A planned stop of the service causes no reset.")
    postgres.shell("systemctl stop postgresql")
    wait_watchdog("inactive")
    postgres.shell("systemctl start postgresql")
    wait_watchdog("active")

    print("Neither does a takeover.")
    identity = postgres.identity()
    primary, standby = pair.sides()
    faults.signal_qemu(primary)
    assert_stays("the guest is not reset", lambda: not logs.nodes_with(RESET),
                 WATCHDOG_S + 10, 2)
    protected.assert_recovers(on=standby)
    assert postgres.identity() == identity

    print("A hang causes one, and the guest keeps its standby.")
    postgres.query("INSERT INTO ledger VALUES (1)")
    before = pair.wait_protected()["generation"]
    postgres.shell(HANG)
    logs.wait(standby, RESET, postgres.TIMEOUT)
    wait_for("the database", postgres.is_up, 600, 2)
    wait_watchdog("active")
    assert postgres.identity() != identity
    assert postgres.query("SELECT number FROM ledger") == "1"
    assert logs.of(standby).count(RESET) == 1
    assert pair.wait_protected()["generation"] == before
