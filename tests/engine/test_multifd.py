# SPDX-License-Identifier: GPL-2.0-or-later
"""The initial synchronization copies the memory over several connections."""

import select
import socket

import pytest

from kmrtest.engine import link
from kmrtest.engine.kept import FREE, KeepingNode, KeepingVm
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import MIB
from kmrtest.engine.tls import Keys
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.parallel

MEMORY_MIB = 64
TLS_HANDSHAKE = b"\x16"  # the type of a TLS record


@pytest.fixture(params=["tls", "plain"])
def vm(request, qemu, workdir):
    """A VM with full memory, whose next standby is `vm.other`."""
    vm = KeepingVm(KeepingNode(qemu, "a", MEMORY_MIB))
    vm.primary.fill_memory()
    vm.other = KeepingNode(qemu, "b", MEMORY_MIB)
    vm.compares = False
    if request.param == "tls":
        vm.keys = Keys("psk", workdir / "psk")
    return vm


def multifd_bytes(machine):
    return machine.command("query-migrate").get("ram", {}).get("multifd-bytes")


def assert_protects(vm, node, channels):
    primary = vm.primary.machine
    primary.command("migrate-set-parameters", max_bandwidth=0)
    vm.protect(node, sync_channels=channels)
    assert (multifd_bytes(primary) > 0) == (channels > 1)
    vm.primary.bus("memset", FREE, MIB, channels)
    vm.assert_equal()
    for machine in primary, node.machine:
        assert {"capability": "multifd", "state": False} in machine.command(
            "query-migrate-capabilities")


def start_slow_sync(vm):
    primary = vm.primary.machine
    primary.command("migrate-set-parameters", max_bandwidth=MIB)
    vm.start_sync(vm.other, sync_channels=4)
    poll("the first pages", lambda: (multifd_bytes(primary) or 0) > MIB // 4)


@pytest.mark.ci
def test_each_standby_gets_its_own_number_of_channels(vm):
    a, b = vm.primary, vm.other
    assert_protects(vm, b, 4)
    vm.fail_over()
    assert_protects(vm, a, 2)
    vm.lose_standby()
    assert_protects(vm, a, 1)


@pytest.mark.ci
def test_release_does_not_wait_for_a_hung_standby(vm):
    primary = vm.primary.machine
    start_slow_sync(vm)
    vm.other.machine.freeze()
    primary.command("migrate-set-parameters", max_bandwidth=0)
    primary.assert_state_stays("syncing", 1)  # The sockets fill up.
    vm.command(vm.primary, "release")
    primary.wait_state("none")
    vm.other.kill()
    assert_protects(vm, vm.other, 4)


def test_release_does_not_wait_for_connections(vm):
    """Only the main channel reaches the standby.

    The next channel stays in the listener's queue, where a TLS handshake hangs.
    The later ones get no answer, because that queue is full.
    """
    primary = vm.primary.machine
    vm.prepare(vm.other, sync_channels=4)
    vm.use_tls()
    vm.other.machine.command("migrate-incoming", uri="tcp:127.0.0.1:0")
    address = vm.other.machine.command("query-migrate")["socket-address"][0]
    with socket.create_server(("127.0.0.1", 0), backlog=0) as listener:
        primary.command("migrate",
                        uri=f"tcp:127.0.0.1:{listener.getsockname()[1]}")
        link.relay(listener.accept()[0], int(address["port"]))
        poll("the next channel",
             lambda: select.select([listener], [], [], 0)[0])
        primary.assert_state_stays("syncing", 1)
        vm.command(vm.primary, "release")
        primary.wait_state("none")
        vm.wait_unpaired()
        with listener.accept()[0] as channel:
            assert (channel.recv(1) == TLS_HANDSHAKE) == bool(vm.keys)
    vm.other.kill()
    assert_protects(vm, vm.other, 4)


def test_zero_pages_are_cleared(vm):
    """multifd would assume that the standby's memory is still empty."""
    vm.prepare(vm.other, sync_channels=2)
    vm.other.poke(0, b"x" * FREE)
    vm.migrate()
    vm.confirm()
    vm.assert_equal()


def test_standby_dies(vm):
    for _ in range(10):
        start_slow_sync(vm)
        vm.lose_standby()
    assert_protects(vm, vm.other, 1)


def test_range_is_checked(vm):
    for channels in 0, 17:
        with pytest.raises(QemuError, match="sync-channels must be 1 to 16"):
            vm.prepare(vm.other, sync_channels=channels)
        vm.other.kill()
