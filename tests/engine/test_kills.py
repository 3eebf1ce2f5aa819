# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs each scenario of kmrtest/engine/kills.py once on a fixed guest."""

import dataclasses

import pytest

from kmrtest.engine import kills, series
from kmrtest.engine.vmconfig import MACHINE_TYPES, VmConfig

pytestmark = pytest.mark.parallel

SHARED = VmConfig(board="pc", load="parallel", disks=("blk", "scsi"),
                  formats=("raw", "qcow2"), extras=("agent", "flash"))
REPLICATED = VmConfig(board="q35", vcpus=2, load="writer", replicated=True,
                      disks=("scsi", "blk"),
                      extras=("balloon", "agent", "iothread"))


@pytest.fixture
def newer_emulator(_guest_cache):
    # The build may download, which fails in a guest's network namespace.
    _guest_cache.close()
    return series.newer_emulator()


def each_scenario(quick, ci):
    return pytest.mark.parametrize("scenario", [
        pytest.param(scenario, marks=(pytest.mark.quick if scenario in quick
                                      else pytest.mark.ci if scenario in ci
                                      else ()))
        for scenario in kills.SCENARIOS])


@each_scenario(
    quick=(kills.kill, kills.kill_after_link_loss,
           kills.kill_with_unsent_packet, kills.handover, kills.kill_standby),
    ci=kills.SCENARIOS)
def test_shared_disks(boot_guest, run_scenario, scenario):
    run_scenario(boot_guest(SHARED), scenario)


@pytest.mark.ci
@pytest.mark.parametrize("tls", ["x509", pytest.param(None, id="none")])
def test_other_credentials(boot_guest, run_scenario, tls):
    """All other tests encrypt the stream with a pre-shared key."""
    pair = boot_guest(SHARED)
    pair.configure(tls=tls)
    run_scenario(pair, kills.kill_twice)


@each_scenario(
    quick=(kills.kill, kills.kill_early, kills.kill_after_link_loss,
           kills.hang_then_wake),
    ci=(kills.handover, kills.kill_standby))
def test_replicated_disks(boot_guest, run_scenario, scenario):
    run_scenario(boot_guest(REPLICATED), scenario)


@pytest.mark.ci
def test_other_devices(boot_guest, run_scenario):
    pair = boot_guest(VmConfig(board="q35", load="network", queues=2,
                               nics=("virtio", "e1000"), extras=("rng", "cd")))
    pair.configure(trial_ms=200)
    run_scenario(pair, kills.kill_twice)


@pytest.mark.parametrize("scenario", [
    kills.kill_twice, kills.kill_after_link_loss, kills.handover])
def test_legacy_nics(boot_guest, run_scenario, scenario):
    pair = boot_guest(VmConfig(load="network", nics=("vmxnet3", "rtl8139")))
    pair.configure(trial_ms=200)
    run_scenario(pair, scenario)


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("config", [SHARED, REPLICATED],
                         ids=["shared", "replicated"])
def test_standby_of_a_newer_release(newer_emulator, boot_guest, run_scenario,
                                    config):
    pair = boot_guest(dataclasses.replace(
        config, qemu_args=("-machine", MACHINE_TYPES[config.board])))
    pair.testbed.use_emulator(newer_emulator)
    run_scenario(pair, kills.kill_twice)
    assert pair.primary.command("query-version")["qemu"]["minor"] == 2
