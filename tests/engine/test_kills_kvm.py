# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the scenarios of kmrtest/engine/kills.py under KVM.

A starved L1 host spends its time on timer interrupts, so this file runs alone.
"""

import dataclasses
from pathlib import Path

import pytest

from kmrtest.engine import kills
from kmrtest.engine.pair import SYNC_S
from kmrtest.engine.vmconfig import BOARDS, RANDOM_LOADS, VmConfig
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.nested_kvm, pytest.mark.timeout(900)]

GUEST = VmConfig(accel="kvm", board="q35", load="writer")
CORRUPT_PFN = Path("/sys/kernel/debug/hwpoison/corrupt-pfn")


@pytest.mark.ci
@pytest.mark.parametrize("scenario", [kills.kill, kills.kill_after_pause,
                                      kills.handover])
def test_scenario(boot_guest, run_scenario, scenario):
    run_scenario(boot_guest(GUEST), scenario)


@pytest.mark.parametrize("changes", [
    pytest.param({"accel": "kvm,dirty-ring-size=1024"}, id="dirty_ring"),
    pytest.param({"accel": "kvm,kernel-irqchip=split"}, id="split_irqchip"),
    pytest.param({"vcpus": 2}, id="two_vcpus")])
def test_variant(boot_guest, run_scenario, changes):
    run_scenario(boot_guest(dataclasses.replace(GUEST, **changes)), kills.kill)


def test_postcopy_migration(serving_guest):
    pair = serving_guest(GUEST)
    pair.start_postcopy(hybrid=False)
    pair.wait_in_sync()
    pair.confirm()
    source = pair.hand_over()
    pair.start_takeover()
    pair.standby.wait_state("running", timeout=SYNC_S)
    pair.primary, pair.standby = pair.standby, None
    assert pair.primary.wait_state("running")["postcopy"] == "active"
    wait_for("the last page",
             lambda: source.kemari()["postcopy"] == "completed", 600, 1)
    source.kill()


def test_host_memory_error(boot_guest, run_scenario):
    """A primary that has lost a page of the guest takes no more checkpoints."""
    def poison_page(run, pair):
        primary = pair.primary
        run.protect()
        run.work()
        frame = primary.random_frame(pair.config.memory_mib << 20, run.rng)
        run.mark_fault()
        CORRUPT_PFN.write_text(f"{frame:#x}\n")
        try:
            primary.wait_state("memory-lost")
            last = primary.kemari()["checkpoint"]
        except QemuError:
            # If QEMU itself is the first to read the page, it dies.
            run.measured["exit_status"] = primary.process.wait(20)
        else:
            run.sleep(0.2, 0.5)
            assert primary.kemari()["checkpoint"] == last
        run.fail_over()

    run_scenario(boot_guest(GUEST), poison_page)


@pytest.mark.seeds(full=16)
def test_random(boot_guest, run_scenario, seed):
    rng = kills.guest_rng("kvm", seed)
    run_scenario(boot_guest(VmConfig(
        accel="kvm", board=rng.choice(BOARDS), load=rng.choice(RANDOM_LOADS))))
