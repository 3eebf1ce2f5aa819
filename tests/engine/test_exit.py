# SPDX-License-Identifier: GPL-2.0-or-later
"""A QEMU exits cleanly, whatever its stream thread is doing."""

import random
import time
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.engine import bare_metal
from kmrtest.engine.qtest import INCOMING, TIMEOUT_S, synchronize
from kmrtest.engine.tls import Keys

pytestmark = pytest.mark.parallel

HERE = Path(__file__).parent


@pytest.mark.parametrize(
    "accel", ["tcg", pytest.param("kvm", marks=pytest.mark.nested_kvm)])
@pytest.mark.parametrize("side", [0, 1], ids=["primary", "standby"])
def test_exit_during_checkpoints(qemu, workdir, monkeypatch, side, accel, runs,
                                 seed):
    rng, keys = random.Random(seed), Keys("psk", workdir / "keys")
    kernel = bare_metal.assemble(HERE / "qemu_bugs/dirty.S", workdir / "dirty",
                                 COUNTERS=bare_metal.COUNTERS)
    arguments = ("-accel", accel, "-m", "16", "-kernel", kernel,
                 "-nic", "hubport,hubid=0,model=virtio-net-pci")
    monkeypatch.setenv("LD_PRELOAD",
                       build.shared_library(HERE / "slow_exit.c", workdir))
    monkeypatch.setenv("MALLOC_PERTURB_", "85")
    for _ in range(runs or 20):
        peers = qemu.start(*arguments), qemu.start(*arguments, *INCOMING)
        for machine, endpoint in zip(peers, ("client", "server")):
            keys.use(machine, endpoint)
        synchronize(qemu, *peers, interval_ms=1)
        peers[0].command("x-kemari-confirm", generation=2,
                         instance=peers[0].instance)
        if rng.randrange(2):  # The cleanup then never drops the BQL.
            peers[0].command("stop")
        time.sleep(rng.random() * 0.2)
        peers[side].process.terminate()
        assert peers[side].process.wait(TIMEOUT_S) == 0
        for machine in peers:
            machine.kill()
