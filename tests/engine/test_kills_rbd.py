# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills the primary of a guest that writes to RBD images."""

import pytest

from kmrtest.engine import kills
from kmrtest.engine.vmconfig import VmConfig

pytestmark = pytest.mark.parallel

ONE_DISK = VmConfig(rbd=True, load="writer", stop_on_io_error=True)
TWO_DISKS = VmConfig(rbd=True, load="writer", stop_on_io_error=True,
                     disks=("blk", "scsi"), extras=("iothread",))


def wake_after_takeover(run, pair):
    """Only Ceph keeps the old primary's released writes from the image."""
    run.protect()
    run.work()
    run.mark_fault()
    old = pair.primary
    old.freeze()
    run.take_over()
    pair.wait_replies()
    old.thaw()
    old.wait_state("holding")
    run.sleep()
    old.kill()


@pytest.mark.seeds(full=10)
def test_ten_kills_on_rbd(boot_guest, run_scenario):
    run_scenario(boot_guest(ONE_DISK), kills.kill_repeatedly(10))


@pytest.mark.seeds(full=2)
@pytest.mark.parametrize("scenario", [
    wake_after_takeover, kills.handover, kills.kill_standby])
def test_other_faults_on_rbd(boot_guest, run_scenario, scenario):
    run_scenario(boot_guest(TWO_DISKS), scenario)
