# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills a guest under KVM while it uses its TPM and a SATA disk."""

import pytest

from kmrtest.engine import kills
from kmrtest.engine.testbed import generic_guest
from kmrtest.engine.vmconfig import VmConfig

pytestmark = [pytest.mark.nested_kvm(prepare=generic_guest),
              pytest.mark.timeout(3600)]

TAKEOVERS = 10
FAST_BOOT = ("cryptomgr.notests mitigations=off init_on_alloc=0 "
             "initcall_blacklist=ftrace_check_for_weak_functions")
# The L1 host is too slow for the timeouts of the TPM's driver. A guest that
# overestimates its TSC's frequency waits longer, and has fewer timer ticks.
SLOW_CLOCK = "no-kvmclock tsc=reliable tsc_early_khz=20000000"


def test_tpm_and_sata(boot_guest, run_scenario):
    pair = boot_guest(VmConfig(accel="kvm", board="q35", load="writer",
                               disks=("ata",), extras=("tpm",),
                               stop_on_io_error=True,
                               kernel_args=f"{FAST_BOOT} {SLOW_CLOCK}"))
    pair.configure(tls=None)  # Encryption is slow on the L1 host.
    run_scenario(pair, kills.kill_repeatedly(TAKEOVERS))
