# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs a random scenario of kmrtest/engine/kills.py on a random guest."""

import pytest

from kmrtest.engine import kills
from kmrtest.engine.vmconfig import VmConfig

pytestmark = pytest.mark.parallel


@pytest.fixture
def random_guest(boot_guest, request, seed):
    def boot(env=None, replicated=False, load=None, **settings):
        rng = kills.guest_rng(request.node.originalname, seed)
        config = VmConfig.random(rng, replicated=replicated,
                                 **({"load": load} if load else {}))
        pair = boot_guest(config, env=env)
        if rng.random() < 0.5:
            # The standby frequently tests that it can load a checkpoint.
            settings["trial_ms"] = 200
        pair.configure(**settings)
        return pair
    return boot


@pytest.mark.seeds(full=100)
def test_shared_disks(random_guest, run_scenario):
    # glibc overwrites freed memory, which exposes a use after free.
    run_scenario(random_guest(env={"MALLOC_PERTURB_": "165"}))


@pytest.mark.seeds(full=16)
def test_replicated_disks(random_guest, run_scenario):
    run_scenario(random_guest(replicated=True))


@pytest.mark.seeds(full=16)
def test_bulk_data(random_guest, run_scenario, seed):
    """Reads are mirrored only if they would load the link."""
    run_scenario(random_guest(replicated=True, load="bulk", link_mbit=400,
                              compressed=seed % 3 == 0))


@pytest.mark.seeds(full=16)
def test_checkpoints_in_flight(random_guest, run_scenario):
    run_scenario(random_guest(max_in_flight=4, round_trip_ms=2))
