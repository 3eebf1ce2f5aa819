# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills a guest under KVM while it uses its TPM and an ATA disk."""

import pytest

from kmrtest.engine import kills
from kmrtest.engine.testbed import generic_guest
from kmrtest.engine.vmconfig import VmConfig

pytestmark = [pytest.mark.nested_kvm(prepare=generic_guest),
              pytest.mark.timeout(3600)]

TAKEOVERS = 10
FAST_BOOT = ("cryptomgr.notests mitigations=off init_on_alloc=0 "
             "initcall_blacklist=ftrace_check_for_weak_functions")


@pytest.mark.parametrize("board", [pytest.param("q35", id="sata"),
                                   pytest.param("pc", id="ide")])
def test_tpm_and_disk(boot_guest, run_scenario, board):
    pair = boot_guest(VmConfig(accel="kvm", board=board, load="writer",
                               disks=("ata",), extras=("tpm",),
                               stop_on_io_error=True, kernel_args=FAST_BOOT))
    pair.configure(tls=None)  # Encryption is slow on the L1 host.
    run_scenario(pair, kills.kill_repeatedly(TAKEOVERS))
