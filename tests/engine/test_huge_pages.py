# SPDX-License-Identifier: GPL-2.0-or-later
"""Kept memory has transparent huge pages, whatever `shmem_enabled` says."""

import os
import subprocess
from pathlib import Path

import pytest

from kmrtest.engine import kept, network
from kmrtest.engine.kept import FREE, KeepingNode, KeepingVm
from kmrtest.engine.machine import PAGE
from kmrtest.engine.qtest import INCOMING, QTEST, poll
from kmrtest.engine.replicated import MIB
from kmrtest.qmp import QemuError

pytestmark = pytest.mark.parallel

SIZE = 32 * MIB
HUGE_PAGE = 2 * MIB


@pytest.fixture
def in_tmpfs(workdir):
    with kept.ram_directory(workdir / "ram") as arguments:
        yield arguments


def huge_bytes(node):
    return kept.huge_bytes(
        Path(f"/proc/{node.machine.process.pid}/smaps_rollup").read_text())


def touch(node, byte, start=FREE):
    for at in range(start, SIZE, HUGE_PAGE):
        node.bus("writeb", at + PAGE, byte)


def protected(qemu, *arguments):
    a, b = (KeepingNode(qemu, name, SIZE // MIB, *arguments) for name in "ab")
    vm = KeepingVm(a)
    touch(a, 1)
    vm.protect(b)
    return vm, a, b


@pytest.mark.ci
def test_each_qemu_has_huge_pages(qemu, in_tmpfs, workdir):
    vm, a, b = protected(qemu, *in_tmpfs)
    assert min(huge_bytes(a), huge_bytes(b)) >= SIZE - FREE
    assert not os.listdir(workdir / "ram")

    vm.fail_over()
    vm.protect(a)
    assert b.machine.compared["differing"] < MIB
    touch(b, 2)
    vm.assert_equal()
    assert min(huge_bytes(a), huge_bytes(b)) >= SIZE - FREE


def test_memfd_of_an_earlier_release_is_reused(qemu, in_tmpfs):
    vm, a, b = protected(qemu)
    a.arguments += in_tmpfs
    vm.hand_over()
    vm.protect(a)
    assert b.machine.compared["differing"] < MIB
    vm.assert_equal()


def test_holes_of_another_users_file_stay_free(qemu, in_tmpfs, workdir):
    """QEMU creates the file as root, as an adoption does."""
    workdir.chmod(0o777)
    a, b = (KeepingNode(qemu, name, SIZE // MIB, *in_tmpfs,
                        "-run-with", "user=65534:65534") for name in "ab")
    vm = KeepingVm(a)
    vm.protect(b, interval_ms=50)
    poll("a pass of the memory check",
         lambda: b.machine.kemari()["shadows"]["checked"] > SIZE // PAGE)
    assert max(a.resident_bytes(), b.resident_bytes()) < FREE


@pytest.mark.ci
def test_postcopy_replaces_a_page_that_is_in_use(qemu, in_tmpfs):
    """Linux cannot split a huge page while a pipe refers to it."""
    def command(machine, name, generation, **more):
        machine.command(f"x-kemari-{name}", instance=machine.instance,
                        generation=generation, **more)

    arguments = "-m", str(SIZE // MIB), *kept.keep_for(), *in_tmpfs
    bus = qemu.bus()
    with network.namespace():
        source = qemu.start(*bus.arguments, *arguments)
        target = qemu.start(*QTEST, *arguments, *INCOMING)
    bus("memset", FREE, HUGE_PAGE, 1)
    for machine, peer in (target, source), (source, target):
        command(machine, "prepare", 1, peer=peer.instance, confirm=True)
        machine.command("x-kemari-postcopy", uri="tcp:127.0.0.1:7", hybrid=True)
    source.wait_state("in-sync")
    command(source, "confirm", 2)

    reader, writer = os.pipe()
    with kept.open_ram(target) as ram, open(reader), open(writer):
        poll("the first page", lambda: any(os.pread(ram.fileno(), 1, FREE)))
        os.splice(ram.fileno(), writer, PAGE, offset_src=FREE)
        bus("memset", FREE + PAGE, PAGE, 2)
        command(source, "handover", 3)
        target.wait_state("synchronized")
        assert target.memory(PAGE, FREE + PAGE) == b"\2" * PAGE


def test_limited_tmpfs_is_not_used(qemu, workdir):
    """The guest would die when the file system is full."""
    directory = workdir / "small"
    subprocess.run(["mount", "--mkdir", "-t", "tmpfs", "-o", "size=1m", "none",
                    directory], check=True)
    try:
        machine = qemu.start(*QTEST, "-m", "32", *kept.keep_for(), *INCOMING,
                             "-global", f"kemari-memory.ram-dir={directory}")
        with kept.open_ram(machine) as ram, \
                open(directory / "other", "w+b") as other:
            assert "memfd:" in os.readlink(f"/proc/self/fd/{ram.fileno()}")
            other.truncate(os.fstat(ram.fileno()).st_size)
            with pytest.raises(QemuError, match="neither in"):
                kept.reuse(machine, other)
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)
