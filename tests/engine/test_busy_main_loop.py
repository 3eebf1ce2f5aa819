# SPDX-License-Identifier: GPL-2.0-or-later
"""A primary whose main loop is never idle still connects to its peer."""

import pytest

from kmrtest.engine.qtest import FLOOD, INCOMING, QTEST, TIMEOUT_S, synchronize
from kmrtest.engine.tls import Keys

pytestmark = pytest.mark.parallel

MACHINE = (*QTEST, "-m", "8")


@pytest.fixture
def peers(qemu, workdir):
    peers = qemu.start(*MACHINE, *FLOOD), qemu.start(*MACHINE, *INCOMING)
    keys = Keys("psk", workdir / "keys")
    for machine, endpoint in zip(peers, ("client", "server")):
        keys.use(machine, endpoint)
    return peers


@pytest.mark.parametrize("channels", [1, pytest.param(4, marks=pytest.mark.ci)])
def test_busy_primary_gets_a_standby(qemu, peers, channels):
    synchronize(qemu, *peers, sync_channels=channels)
    peers[0].wait_checkpoints(3)


def test_busy_source_starts_postcopy(isolated, peers):
    for one, other in peers[::-1], peers:
        one.command("x-kemari-prepare", instance=one.instance,
                    peer=other.instance, generation=1, confirm=True,
                    timeout_ms=TIMEOUT_S * 1000)
        one.command("x-kemari-postcopy", uri="tcp:127.0.0.1:49300",
                    hybrid=False)
    event = peers[0].wait_state("in-sync", "none", timeout=TIMEOUT_S)
    assert event["state"] == "in-sync", event["reason"]
