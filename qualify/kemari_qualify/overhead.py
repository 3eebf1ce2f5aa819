# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures the same guest on the same host, with and without protection."""

import functools
import time

from . import cluster
from .ledger import CONNECTIONS, Client, connect, exchange, meter

# This is a fifth of a gigabit link, which other VMs may need as well.
DIRTY_MIB_S = 25
WARM_UP_S = 1.2  # The computing thread looks for work once a second.


def computation(vm, dirty_mib_s=0):
    meter(vm, dirty_mib_s, compute=True)
    time.sleep(WARM_UP_S)
    _, before = meter(vm, dirty_mib_s, compute=True)
    began = time.monotonic()
    time.sleep(vm.options.seconds)
    _, after = meter(vm)
    return (after - before) / (time.monotonic() - began)


def round_trips(vm):
    began = time.monotonic()
    count = 0
    with connect(vm) as sock:
        while (elapsed_s := time.monotonic() - began) < vm.options.seconds:
            count += exchange(sock) is not None
    return count / elapsed_s


def writes(vm):
    with Client(vm, interval_ms=0) as client:
        client.wait_for_replies()
        began = time.monotonic()
        time.sleep(vm.options.seconds)
        ended = time.monotonic()
        client.judge(client.finish())
        return sum(began <= at < ended
                   for at, _, _ in client.replies()) / (ended - began)


LOADS = {
    "Computation": computation,
    f"Computation, dirtying {DIRTY_MIB_S} MiB/s":
        functools.partial(computation, dirty_mib_s=DIRTY_MIB_S),
    f"Synchronous writes, {CONNECTIONS} clients": writes,
    "Network round trips, 1 client": round_trips,
}


def measure(vm):
    """Returns the operations per second under each load."""
    protected = [load(vm) for load in LOADS.values()]
    vm.check_undisturbed()
    cluster.request("suspend", vm.name, "3600")
    vm.wait("the suspension", lambda pair: pair["state"] == "unprotected")
    unprotected = [load(vm) for load in LOADS.values()]
    cluster.request("suspend", vm.name, "0")
    vm.settle(vm.primary)
    return [{"load": name, "protected": round(slow, 1),
             "unprotected": round(fast, 1),
             "ratio": round(slow / fast, 3) if fast else None}
            for name, slow, fast in zip(LOADS, protected, unprotected)]
