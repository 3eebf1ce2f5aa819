# SPDX-License-Identifier: GPL-2.0-or-later
"""No output leaves before the standby has acknowledged its checkpoint.

A proxy delays each acknowledgement, so output must take at least that long.
This is a lower bound: a busy machine cannot make these tests fail.
"""

import itertools
import os
import socket
import time

import pytest

from kmrtest.engine.client import (WORKLOAD_HELLO, WORKLOAD_WRITE,
                                   workload_request)
from kmrtest.engine.network import GUEST_IP, WORKLOAD_PORT, Ping
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

ACK_DELAY_MS = 300
SAMPLES = 3
TIMEOUT_S = 60
BLOCK_SIZE = 4096


@pytest.fixture
def pair(boot_guest):
    return boot_guest(VmConfig(storage_paths=True))


def assert_is_held(pair, what, cause_output):
    """`cause_output` makes the guest produce output, and waits for it."""
    cause_output()  # The first time is slow, because of ARP and translation.
    pair.configure(round_trip_ms=ACK_DELAY_MS, interval_ms=1)
    pair.protect()
    pair.primary.wait_checkpoints(1)
    for _ in range(SAMPLES):
        # An acknowledgement has just arrived. The next one does not cover this
        # output, and is due in less than the full delay.
        time.sleep(ACK_DELAY_MS / 2000)
        began = time.monotonic()
        cause_output()
        held_ms = (time.monotonic() - began) * 1000
        assert held_ms >= ACK_DELAY_MS, (
            f"{what} was released before its checkpoint was acknowledged")
    pair.standby.kill()
    pair.release()


def test_packet_waits_for_acknowledgement(pair):
    def ping_guest():
        with Ping() as ping:
            assert ping.is_answered(TIMEOUT_S)

    assert_is_held(pair, "a packet", ping_guest)


def test_disk_write_waits_for_acknowledgement(pair):
    def write_block():
        # Request N of the guest's first connection writes block N.
        block = next(blocks)
        connection.sendall(workload_request(WORKLOAD_WRITE, block))
        wait_for(f"block {block} on the shared disk",
                 lambda: any(os.pread(disk.fileno(), 8, block * BLOCK_SIZE)),
                 TIMEOUT_S, 0.005)

    blocks = itertools.count(1)
    with socket.create_connection((GUEST_IP, WORKLOAD_PORT)) as connection, \
            open(pair.path(pair.primary).image, "rb") as disk:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.sendall(workload_request(WORKLOAD_HELLO, 1))
        assert_is_held(pair, "a disk write", write_block)
