# SPDX-License-Identifier: GPL-2.0-or-later
"""The loads of kemari-qualify run on a pair, and their costs reach its report.

cluster/commands/qualify runs the whole command, which takes much longer.
"""

from types import SimpleNamespace

import pytest

from kmrtest import build
from kmrtest.engine import network
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.wait import wait_for

pytestmark = pytest.mark.parallel


@pytest.fixture
def package(monkeypatch):
    monkeypatch.syspath_prepend(build.TOP / "qualify")
    return __import__("kemari_qualify", fromlist=["node", "overhead", "report"])


def vm_of(pair, package):
    """Returns what the loads need of a VM. QMP replaces the node tasks."""
    def on(nodes, step):
        machine = getattr(pair, nodes[0])
        steps = package.node.Steps("/nonexistent", None)
        steps._query = machine.command
        steps._qemu = lambda: (machine.process.pid, None)
        return {nodes[0]: getattr(steps, step)()}

    client, = build.stage().glob("**/workload-client")
    return SimpleNamespace(
        primary="primary", standby="standby", vcpus=pair.config.vcpus, on=on,
        status=lambda: None,
        wait=lambda what, done: wait_for(what, lambda: done(None), 120),
        options=SimpleNamespace(seconds=1, programs=client.parent),
        network=SimpleNamespace(
            guest=network.GUEST_IP, bridge="the bridge",
            call=lambda function, *args, **more: function(*args, **more)))


def test_costs(boot_guest, package):
    pair = boot_guest(VmConfig(
        vcpus=4, load="idle", replicated=True,
        kernel_args="workload.meter=16 workload.fixed_slots=1"))
    vm = vm_of(pair, package)
    unprotected = package.overhead.run_loads(vm, False)
    pair.protect()
    protected = package.overhead.run_loads(vm, True)
    rows = [{"load": load, "dirty_log": None, "protected": slow,
             "unprotected": fast} for load, slow, fast
            in zip(package.overhead.LOADS, protected, unprotected)]
    cells = list(package.report.cost_rows({"overhead": rows}))
    assert len(cells) == 6
    for row, texts in zip(rows, cells):
        print(*texts, sep=" | ")
        costs = row["protected"]
        for side in costs, row["unprotected"]:
            assert side["per_s"] > 0 and side["primary_cpu_us"] > 0
            assert side["faults"] is None  # Only KVM counts them.
        assert costs["bytes"] > 0 and 0 < costs["frozen_percent"] < 100
        if "client" in row["load"]:
            assert costs["hold_us"] > 0 and "-" not in texts[-3:]
