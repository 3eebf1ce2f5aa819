# SPDX-License-Identifier: GPL-2.0-or-later
"""Online verification finds corrupt blocks, and repairs them on request."""

import os
import random
import time

import pytest

from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import (BLOCK, DISCARD, GIB, KIB, MIB, OUT, TIB,
                                       Node, Vm, differing, fill, two_nodes)

pytestmark = [pytest.mark.parallel, pytest.mark.ci]

SIZE = 24 * MIB
BAD = 17 * MIB


def protected_vm(qemu, size=SIZE, fmt="raw", **settings):
    a, b = two_nodes(qemu, size, fmt)
    fill(a, 0, SIZE)
    vm = Vm(a)
    vm.protect(b, **settings)
    return vm, a, b


def corrupt(node, offset, size=BLOCK):
    with open(node.path, "r+b") as file:
        file.seek(offset)
        file.write(os.urandom(size))


def fail_reads(node, offset):
    node.use_blkdebug("inject-error.0.event=read_aio,"
                      "inject-error.0.iotype=read,"
                      f"inject-error.0.sector={offset // 512}")


def info(node):
    return node.machine.command("query-kemari-verify")


def listed(node):
    """Returns the offsets of the mismatches that `node` knows."""
    return sorted(each["offset"] for each in info(node)["mismatches"])


def verify(vm, action="compare", meanwhile=lambda: time.sleep(0.02), **more):
    vm.primary.machine.command("x-kemari-verify", action=action, **more)
    poll("the verification to end",
         lambda: info(vm.primary)["state"] != "running" or meanwhile())
    assert info(vm.primary)["state"] == "done"
    if vm.standby:
        vm.wait_committed()


def test_finds_and_repairs_corruption_under_random_writes(qemu):
    vm, a, b = protected_vm(qemu, fmt="qcow2", max_in_flight=4)
    rng = random.Random(1)

    def write():
        vm.complete((OUT, 0, BLOCK), *(
            (rng.choice((OUT, OUT, DISCARD)),
             rng.randrange(0, 16 * MIB, BLOCK), rng.randint(1, 32) * BLOCK)
            for _ in range(8)))

    corrupt(a, BAD)
    for _ in range(5):
        verify(vm, meanwhile=write)
        assert listed(a) == listed(b) == [BAD]
    verify(vm, "repair", meanwhile=write)
    assert listed(a) + listed(b) == []
    vm.assert_in_sync()


@pytest.mark.quick
def test_mismatch_survives_resync_takeover_and_boot(qemu):
    vm, a, b = protected_vm(qemu)
    corrupt(b, BAD, 2 * BLOCK)
    verify(vm)
    vm.lose_standby()
    vm.complete((OUT, BAD, BLOCK))
    vm.protect(b)
    assert differing(a.content(), b.content()) == [BAD + BLOCK]
    a.kill()
    vm.take_over()
    vm.swap_roles()
    c = Node(qemu, "c", SIZE)
    vm.protect(c)
    vm.assert_in_sync()
    mismatches = info(c)["mismatches"]
    b.kill()
    c.kill()
    vm.boot(c)
    c.machine.command("x-kemari-load-mismatches", replica=c.data_id,
                      mismatches=mismatches)
    vm.protect(a)
    assert differing(a.content(), c.content()) == [BAD + BLOCK]
    vm.complete((OUT, BAD, 64 * KIB))
    vm.assert_in_sync()
    assert listed(a) + listed(c) == []


@pytest.mark.quick
def test_resync_does_not_overwrite_corruption_that_it_samples(qemu):
    vm, a, b = protected_vm(qemu, GIB)
    vm.lose_standby()
    corrupt(a, 0)
    corrupt(b, 900 * MIB)
    vm.protect(b)
    assert a.disk()["copied"] == 0
    assert listed(b) == [0, 900 * MIB]
    vm.lose_standby()
    verify(vm, "repair")
    vm.protect(b)
    vm.assert_in_sync()


def test_repair_right_after_a_handover(qemu):
    """The disk is large, so that no sample of the resync finds the block."""
    vm, a, b = protected_vm(qemu, GIB)
    corrupt(a, BAD)
    verify(vm)
    vm.hand_over()
    verify(vm, "repair")
    vm.protect(a)
    verify(vm)
    assert listed(b) == []


def test_too_many_mismatches_block_a_new_pair_until_repaired(qemu):
    vm, a, b = protected_vm(qemu)
    corrupt(b, 0, 20 * MIB)
    verify(vm)
    assert sum(each["bytes"] for each in info(b)["mismatches"]) == 20 * MIB
    verify(vm, "repair")
    assert listed(a) == []
    vm.assert_in_sync()
    vm.lose_standby()
    corrupt(b, 0, 20 * MIB)
    before = b.content()
    for _ in range(2):  # The second attempt already knows the mismatches.
        vm.start_sync(b)
        reason = a.machine.wait_state("none", "in-sync")["reason"]
        vm.lose_standby()
        assert "choose the one to keep" in reason
        overwritten = differing(b.content(), before)
        assert not overwritten
    verify(vm, "repair")
    vm.protect(b)
    vm.assert_in_sync()


def test_unreadable_primary_block_is_listed_but_not_copied(qemu):
    a, b = two_nodes(qemu, SIZE)
    fail_reads(a, BAD)
    vm = Vm(a)
    vm.protect(b)
    vm.complete((OUT, BAD, MIB))
    for action in "compare", "repair":
        verify(vm, action)
        assert listed(a) == [BAD]
    vm.assert_in_sync()


def test_sector_that_the_resync_skipped_hides_no_corruption(qemu):
    a, b = two_nodes(qemu, SIZE)
    fill(a, 0, SIZE)
    fail_reads(a, BAD)
    vm = Vm(a)
    vm.protect(b)
    assert a.disk()["unreadable"] == 512
    vm.complete((OUT, 0, BLOCK))
    corrupt(b, MIB)
    verify(vm)
    assert listed(a) == [MIB, BAD]
    assert info(a)["skipped"] == 0


def test_finds_corruption_at_the_end_of_a_sparse_terabyte(qemu):
    vm, a, b = protected_vm(qemu, TIB + 512)
    corrupt(b, TIB, 512)
    verify(vm)
    assert listed(a) == [TIB]
    verify(vm, "repair")
    vm.assert_in_sync()


def test_is_rate_limited_and_ends_on_cancel_or_standby_loss(qemu):
    vm, a, _ = protected_vm(qemu)
    a.machine.command("x-kemari-verify", action="compare", bandwidth=64 * KIB)
    poll("the verification to make progress", lambda: info(a)["done"])
    a.machine.command("x-kemari-verify", action="cancel")
    assert info(a)["state"] == "aborted"
    begin = time.monotonic()
    verify(vm, bandwidth=SIZE // 4)
    assert time.monotonic() - begin >= 3
    a.machine.command("x-kemari-verify", action="compare", bandwidth=64 * KIB)
    vm.lose_standby()
    assert info(a)["state"] == "aborted"
