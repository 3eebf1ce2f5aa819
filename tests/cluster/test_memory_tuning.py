# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM with huge pages and NUMA cells."""

import re
from pathlib import Path

import pytest

from kmrtest.lab import cluster, configure, faults, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import wait_for

pytestmark = pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)

POOL = Path("/proc/sys/vm/nr_hugepages")
CELL_MIB = 128
ENGINE_MIB = 128 + 64 + 32  # staging buffer, dictionary and shadows
TUNING = (
    "<vcpu>2</vcpu><memoryBacking><source type='memfd'/><hugepages>"
    "<page size='2048' nodeset='1'/></hugepages></memoryBacking>"
    "<numatune><memory mode='preferred' nodeset='0'/></numatune><cpu><numa>"
    f"<cell id='0' cpus='0' memory='{CELL_MIB}' unit='MiB'/>"
    f"<cell id='1' cpus='1' memory='{CELL_MIB}' unit='MiB'/></numa></cpu>")


@pytest.fixture
def set_pool():
    """A function that provides huge pages for so many QEMUs in all."""
    before = int(POOL.read_text())
    yield lambda qemus: POOL.write_text(str(before + qemus * CELL_MIB // 2))
    POOL.write_text(str(before))


def used_and_limit_mib(node):
    table = pair.output(node, "kemarictl rebalance --dry-run")
    row = re.search(rf"{node} +\d+ +\d+ +(\d+) +(\d+)", table)
    return int(row[1]), int(row[2])


def test_huge_pages_in_one_numa_cell(set_pool, lab):
    set_pool(2)
    configure.domain("<vcpu>1</vcpu>", TUNING)
    vm = ProtectedVM()
    vm.start_client(first_s=210)
    wait_for("the huge pages not to count", lambda: used_and_limit_mib(
        vm.standby)[0] == CELL_MIB + ENGINE_MIB, 60, 1)
    limit_mib = used_and_limit_mib(vm.standby)[1]

    set_pool(1)
    faults.signal_qemu(vm.primary)
    vm.wait_for_failover()
    wait_for("a standby to lack huge pages", lambda: "allocate memory" in
             pair.status()["reason"], 60, 0.5)
    vm.client.wait_for_answers()
    assert used_and_limit_mib(vm.standby)[1] > limit_mib

    set_pool(2)
    pair.wait_protected()
    vm.verify()
