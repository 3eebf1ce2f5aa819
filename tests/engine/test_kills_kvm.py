# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the scenarios of kmrtest/engine/kills.py under KVM.

A starved L1 host spends its time on timer interrupts, so this file runs alone.
"""

import dataclasses
import itertools

import pytest

from kmrtest import build
from kmrtest.engine import kills, nested, trial
from kmrtest.engine.pair import SYNC_S
from kmrtest.engine.vmconfig import BOARDS, RANDOM_LOADS, VmConfig
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.nested_kvm, pytest.mark.timeout(900)]

GUEST = VmConfig(accel="kvm", board="q35", load="writer")
# Linux uses the Hyper-V interface only if KVM's own is hidden.
EVMCS = "host,kvm=off,hv-time,hv-frequencies,hv-vpindex,hv-vapic,hv-evmcs"


@pytest.mark.parametrize("scenario", [kills.kill, kills.kill_after_pause,
                                      kills.handover])
def test_scenario(boot_guest, run_scenario, scenario):
    run_scenario(boot_guest(GUEST), scenario)


@pytest.mark.parametrize("changes", [
    pytest.param({"accel": "kvm,dirty-ring-size=1024"}, id="dirty_ring"),
    pytest.param({"accel": "kvm,kernel-irqchip=split"}, id="split_irqchip"),
    pytest.param({"board": "pc", "disks": ("ata",)}, id="ide"),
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


@pytest.mark.parametrize("settings", [{}, {"interval_ms": 10000}],
                         ids=["default", "long_interval"])
def test_host_memory_error(boot_guest, run_scenario, settings):
    """A primary that has lost a page of the guest takes no more checkpoints."""
    def poison_page(run, pair):
        primary = pair.primary
        run.protect(**settings)
        run.work()
        frame = primary.random_frame(pair.config.memory_mib << 20, run.rng)
        run.mark_fault()
        primary.allow_crash()  # The page may belong to the guest's kernel.
        nested.poison(frame)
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


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("cpu", [
    pytest.param("host", id="amd", marks=pytest.mark.nested_kvm("amd")),
    pytest.param("host", id="intel", marks=pytest.mark.nested_kvm("intel")),
    pytest.param(EVMCS, id="evmcs", marks=pytest.mark.nested_kvm("intel"))])
def test_guest_is_a_hypervisor(boot_guest, run_scenario, cpu, runs):
    """The guest has loaded KVM, and runs a VM beside its workload.

    Its QEMUs alternate between the dirty bitmap and the dirty ring.
    """
    differing = []

    def kills_in_a_row(run, pair):
        accels = itertools.cycle(("kvm,dirty-ring-size=1024", "kvm"))
        for accel in itertools.islice(accels, runs or 5):
            pair.testbed.config = dataclasses.replace(pair.config, accel=accel)
            # On Bochs, a running guest would double the time of the copy.
            pair.primary.command("stop")
            run.protect()
            pair.resume()
            pair.wait_replies()
            pair.primary.command("stop")
            pair.primary.wait_committed()
            differing.extend(trial.differing_pages(pair.primary, pair.standby))
            pair.resume()
            run.work(0.05, 0.2)
            run.fail_over()
            pair.primary.wait_console("the VM runs", 60)

    # With init_on_free, the free memory is zero, and costs no encryption.
    pair = boot_guest(dataclasses.replace(
        GUEST, load="clocks",
        kernel_args="rdinit=/hypervisor init_on_free=1 mitigations=off "
                    f"cryptomgr.notests loglevel={7 if cpu == EVMCS else 4}",
        qemu_args=("-initrd", build.guest() / "initrd-kvm", "-no-reboot",
                   "-cpu", cpu)))
    pair.primary.wait_console("the VM runs", 60)
    if cpu == EVMCS:
        pair.primary.wait_console("using Hyper-V Enlightened VMCS", 60)
    run_scenario(pair, kills_in_a_row)
    assert not differing
