# SPDX-License-Identifier: GPL-2.0-or-later
"""Shows whether QEMU's COLO keeps rule R1, with Kemari as the control.

R1 lets no output leave that the standby could not continue from. COLO breaks
it for IPv6. If a later QEMU fixes that, these tests fail: then update them,
and docs/performance.md.
"""

import socket
import struct
from pathlib import Path

import pytest

from kmrtest.engine import colo, network
from kmrtest.engine.client import (WORKLOAD_HELLO, WORKLOAD_VERIFY,
                                   WORKLOAD_WRITE, workload_request)
from kmrtest.wait import wait_for

pytestmark = [
    pytest.mark.parallel,
    pytest.mark.parametrize("design, protocol, keeps_r1", [
        ("kemari", "ipv4", True), ("kemari", "ipv6", True),
        ("colo", "ipv4", True), ("colo", "ipv6", False)])]

# The link-local address follows from the guest's MAC address.
ADDRESSES = {"ipv4": network.GUEST_IP, "ipv6": "fe80::5054:ff:fe4b:4d01%br0"}
# COLO's secondary would take the primary for a duplicate of its address.
KERNEL_ARGS = "workload.ipv6=1 sysctl.net.ipv6.conf.default.accept_dad=0"
TIMEOUT_S = 60
SILENCE_S = 8  # colo-compare gives up on a packet after 3 to 4 s.
REPLY = struct.Struct("<6xH48xI4x")  # the status and the size of the payload


def connect(protocol, timeout=TIMEOUT_S):
    return socket.create_connection(
        (ADDRESSES[protocol], network.WORKLOAD_PORT), timeout)


def is_answering(protocol, timeout=TIMEOUT_S):
    try:
        connect(protocol, timeout).close()
    except OSError:
        return False
    return True


def ask(connection, operation):
    """Returns the payload of the reply about record 1, or None if refused."""
    connection.sendall(workload_request(operation, 1))
    with connection.makefile("rb") as replies:
        status, size = REPLY.unpack(replies.read(REPLY.size))
        return None if status else replies.read(size)


def look_up(protocol):
    """Returns whether the guest has the record on disk, and in memory.

    Returns None until the guest has noticed the end of the last connection.
    """
    with connect(protocol) as connection:
        if ask(connection, WORKLOAD_HELLO) is None:
            return None
        return [checksum != 0 for checksum in
                struct.unpack("<II", ask(connection, WORKLOAD_VERIFY))]


@pytest.fixture
def pair(design, protocol, workdir):
    with colo.boot(design, workdir, KERNEL_ARGS) as pair:
        Path("/proc/sys/net/ipv6/conf/br0/disable_ipv6").write_text("0")
        if design == "colo":
            # A periodic checkpoint, by default every 20 s, could fall between
            # the write and the kill.
            pair.primary.command("migrate-set-parameters",
                                 x_checkpoint_delay=3600_000)
        pair.protect()
        # The bridge first checks that its IPv6 address is unique.
        wait_for("the guest to answer", lambda: is_answering(protocol),
                 TIMEOUT_S)
        yield pair


def test_guest_is_silent_while_standby_hangs(pair, protocol, keeps_r1):
    pair.standby.freeze()
    is_silent = not is_answering(protocol, SILENCE_S if keeps_r1 else TIMEOUT_S)
    assert is_silent == keeps_r1
    pair.standby.thaw()
    assert is_answering(protocol)
    pair.assert_protected()


def test_acknowledged_write_survives_failover(pair, protocol, keeps_r1):
    with connect(protocol) as connection:
        for operation in WORKLOAD_HELLO, WORKLOAD_WRITE:
            assert ask(connection, operation) == b""
        pair.assert_protected()
        pair.fail_over()
    found = wait_for("the lookup", lambda: look_up(protocol), TIMEOUT_S)
    assert found == [keeps_r1, keeps_r1]
