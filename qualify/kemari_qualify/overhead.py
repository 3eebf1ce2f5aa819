# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures the same guest on the same host, with and without protection."""

import functools
import time
from concurrent.futures import ThreadPoolExecutor

from . import cluster
from .costs import Window
from .ledger import Client, connect, exchange, meter

# This is a fifth of a gigabit link, which other VMs may need as well.
DIRTY_MIB_S = 25
WARM_UP_S = 1.2  # The computing threads look for work once a second.
CLIENTS = 16  # The client makes no more connections.


def computation(vm, window, dirty_mib_s=0, hot=False):
    # Several threads would only fight for the cache lines of the hot pages.
    load = dirty_mib_s, 1 if hot else vm.vcpus, hot
    meter(vm, *load)
    time.sleep(WARM_UP_S)
    _, before = meter(vm, *load)
    began = time.monotonic()
    window.wait()
    _, after = meter(vm)
    return (after - before) / (time.monotonic() - began)


def round_trips(vm, window, busy_share=0):
    meter(vm, threads=int(vm.vcpus * busy_share))
    time.sleep(WARM_UP_S)
    began = time.monotonic()
    count = 0
    with connect(vm) as sock, ThreadPoolExecutor() as pool:
        waiting = pool.submit(window.wait)
        while not waiting.done():
            count += exchange(sock) is not None
        waiting.result()
    per_s = count / (time.monotonic() - began)
    meter(vm)
    return per_s


def writes(vm, window):
    with Client(vm, interval_ms=0, connections=CLIENTS) as client:
        client.wait_for_replies()
        began = time.monotonic()
        window.wait()
        ended = time.monotonic()
        client.judge(client.finish())
        return sum(began <= at < ended
                   for at, _, _ in client.replies()) / (ended - began)


LOADS = {
    "Computation": computation,
    f"Computation, dirtying {DIRTY_MIB_S} MiB/s":
        functools.partial(computation, dirty_mib_s=DIRTY_MIB_S),
    "Rewriting 8 MiB in a loop": functools.partial(computation, hot=True),
    f"Synchronous writes, {CLIENTS} clients": writes,
    "Network round trips, 1 client": round_trips,
    "Round trips, half the vCPUs busy":
        functools.partial(round_trips, busy_share=0.5),
}


def run_loads(vm, protected):
    def run(load):
        window = Window(vm, protected)
        return window.costs(load(vm, window))

    return [run(load) for load in LOADS.values()]


def measure(vm):
    """Returns the speed and the costs of each load."""
    protected = run_loads(vm, True)
    vm.check_undisturbed()
    cluster.request("suspend", vm.name, "3600")
    vm.wait("the suspension", lambda pair: pair["state"] == "unprotected")
    unprotected = run_loads(vm, False)
    cluster.request("suspend", vm.name, "0")
    vm.settle(vm.primary)
    return [{"load": name, "dirty_log": vm.dirty_log, "vcpus": vm.vcpus,
             "protected": slow, "unprotected": fast,
             "ratio": round(slow["per_s"] / fast["per_s"], 3)
             if fast["per_s"] else None}
            for name, slow, fast in zip(LOADS, protected, unprotected)]
