# SPDX-License-Identifier: GPL-2.0-or-later
"""Output waits for the standby's flushes, but not for its other writes."""

from pathlib import Path

import pytest

from kmrtest.engine.faulty_disk import FAIL, HANG, ScriptedDisk
from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import BLOCK, BUFFERS, MIB, OUT, Vm, two_nodes
from kmrtest.qmp import QemuError

pytestmark = [pytest.mark.parallel, pytest.mark.ci]

FIRST_BLOCK = "[ $1$at != pwrite0 ] || "


@pytest.fixture
def nodes(qemu):
    return two_nodes(qemu, 4 * MIB)


@pytest.fixture
def disk(nodes):
    with ScriptedDisk.attach(nodes[1]) as disk:
        yield disk


def hang_a_write(nodes, disk, rule=HANG, **settings):
    vm = Vm(nodes[0])
    vm.protect(nodes[1], **settings)
    disk.set_rule(FIRST_BLOCK + rule)
    vm.complete((OUT, 0, BLOCK))
    disk.wait_hung()
    return vm


def assert_output_is_held(vm):
    vm.primary.machine.assert_commits_nothing_new(0.3)


def has_block(vm, number):
    return (vm.standby.read(number * BLOCK, BLOCK)
            == vm.primary.read(number * BLOCK, BLOCK))


def test_output_waits_only_after_a_flush(nodes, disk):
    vm = hang_a_write(nodes, disk)
    vm.complete((OUT, BLOCK, BLOCK))
    vm.wait_committed()
    poll("the second write to overtake the first", lambda: has_block(vm, 1))
    vm.flush()
    vm.complete((OUT, 2 * BLOCK, BLOCK))
    assert_output_is_held(vm)
    assert not has_block(vm, 2)
    disk.set_rule("")
    vm.assert_in_sync()
    assert vm.primary.machine.kemari()["bottleneck"] == "disk"


def test_each_write_counts_without_a_write_cache(nodes, disk):
    nodes[0].features = 0
    assert_output_is_held(hang_a_write(nodes, disk))


def test_takeover_waits_for_the_backlog(nodes, disk):
    """The second write must wait for the first, while its buffer changes."""
    a, b = nodes
    vm = hang_a_write(nodes, disk)
    vm.complete((OUT, 0, 2 * BLOCK))
    vm.wait_committed()
    a.bus("memset", BUFFERS, 2 * BLOCK, 0xee)
    vm.wait_committed()
    a.kill()
    vm.command(b, "takeover")
    b.machine.assert_state_stays("taking-over", 0.3)
    assert len(Path(f"{b.path}.hangs").read_text().split()) == 1
    disk.set_rule("")
    b.machine.wait_state("none")
    assert a.content() == b.content()


def test_full_backlog_holds_only_the_writer(nodes, disk):
    vm = hang_a_write(nodes, disk)
    for _ in range(66):
        vm.submit((OUT, 0, MIB))
        vm.primary.machine.wait_checkpoints(40)
        if not vm.is_done():
            break
    else:
        pytest.fail("no write was held")
    disk.set_rule("")
    vm.wait_done()
    vm.assert_in_sync()


def test_hung_write_ends_the_pair(nodes, disk):
    vm = hang_a_write(nodes, disk, timeout_ms=2000)
    assert "is too slow" in vm.primary.machine.wait_state("holding")["reason"]


def test_write_that_fails_late_rules_out_a_takeover(nodes, disk):
    vm = hang_a_write(nodes, disk, f"{{ {HANG}; {FAIL}; }}")
    vm.wait_committed()
    vm.primary.kill()
    disk.resume()
    assert "be written" in vm.standby.machine.wait_state("failed")["reason"]
    with pytest.raises(QemuError):
        vm.take_over()


def test_region_stays_dirty_until_the_standby_has_flushed(nodes, disk):
    vm = hang_a_write(nodes, disk, clean_ms=10)
    vm.primary.machine.wait_checkpoints(50)
    assert all(node.disk()["dirty"] for node in nodes)
    disk.set_rule("")
    poll("clean bitmaps", lambda: not any(n.disk()["dirty"] for n in nodes))
