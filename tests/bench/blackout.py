# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures how long a client waits after each kind of fault, in one lab.

Exits with 1 if the client has lost anything, or if the guest ran twice.
"""

import contextlib
import json
import signal
import struct
import sys
import time
from pathlib import Path

from bench.common import argument_parser
from kmrtest.lab import base, cluster, demo, pair, protected, timeline
from kmrtest.lab.client import Client, mac
from kmrtest.lab.health import McedStub
from kmrtest.wait import now_us, wait_for

RARP = b"\x80\x35"  # QEMU sends this announcement without the guest.
stubs = {}  # Each node has a McedStub if --kind health is given.


def first_packet(node, since_us):
    """Returns the time at which the node first sent a frame of the guest."""
    source = bytes.fromhex(mac("vm0").replace(":", ""))
    with open(f"{base.RECORDS}/guest-{node}.pcap", "rb") as file:
        file.seek(24)
        while len(head := file.read(16)) == 16:
            sec, nsec, length, _ = struct.unpack("<IIII", head)
            data = file.read(length)
            at = sec * 1000000 + nsec // 1000
            if at >= since_us and data[6:12] == source and data[12:14] != RARP:
                return at
    raise base.LabError("the guest has sent no packet after the takeover")


def hand_over(primary, standby):
    third, = set(base.nodes()) - {primary, standby}
    at = now_us()
    pair.on(third, "kemarictl", "handover", "vm0")
    return at


def predict_failure(primary, _standby):
    return stubs[primary].report("move-node", "yellow", "a benchmark")


KINDS = {name: inject for name, (_, inject) in demo.FAULTS.items()} | {
    "handover": hand_over,
    "health": predict_failure,
    "qemu-hangs": lambda primary, _: demo.signal_qemu(primary, signal.SIGSTOP),
    "standby-kill": lambda _, standby: demo.kill_qemu(standby, None),
    "standby-vanish": lambda _, standby: demo.vanish(standby, None),
    "standby-off": lambda _, standby: demo.kill_node(standby, None)}
POWER_CUTS = {"node-kill", "vanish", "standby-vanish", "standby-off"}


def wait_recovered():
    pair.wait_protected()
    cluster.wait_for_cluster()
    time.sleep(demo.TRAFFIC_S)


# Both measurements return the blackout, and the ms from the fault to each step.

def measure_standby_loss(kind, client):
    primary, standby = pair.sides()
    at = KINDS[kind](primary, standby)
    if kind == "standby-vanish":
        time.sleep(0.5)  # Polls would take CPU time from the measurement.
    wait_for("the end of protection", lambda: not pair.roles(), 10)
    if kind == "standby-vanish":
        demo.restore_power(standby, at)
    wait_recovered()
    result = {}
    for event in pair.events():
        for step, field in ("noticed", "to"), ("decided", "from"):
            if event["mono_us"] >= at and event[field] == "HOLDING":
                result.setdefault(step, (event["mono_us"] - at) / 1000)
    return result | {"blackout": timeline.blackout(client.log, at)[0]}


def measure_failover(kind, client):
    primary, standby = pair.sides()
    at = KINDS[kind](primary, standby)
    wait_for("answers", lambda: client.answers_since(at) > 5, 60, 1)
    wait_for("a new primary", lambda: pair.primary() not in (None, primary),
             60, 0.5)
    if kind == "vanish":
        demo.restore_power(primary, at)
    wait_recovered()
    steps = timeline.of_fault(pair.events(), at, at, primary,
                              kind == "node-kill")
    when = {step["step"]: step["mono_us"] for step in steps
            if step["step"] not in ("fault", "first answer")}
    when["first packet"] = first_packet(pair.primary(), when["decided"])
    # The guest still runs while pcs and Pacemaker prepare a move.
    blackout, when["first answer"] = timeline.blackout(
        client.log, when["noticed"] if kind == "move" else at, when["resumed"])
    result = {step: (us - at) / 1000 for step, us in when.items()}
    return result | {
        "noticed to resumed": result["resumed"] - result["noticed"],
        "blackout": blackout,
        "later gap": timeline.later_gap_ms(client.log, when["first answer"])}


def measure(kind, client, disks):
    for stub in stubs.values():
        stub.report("note", "green", "healthy again")
    with contextlib.redirect_stdout(None):  # The demo narrates its steps.
        result = (measure_standby_loss if kind.startswith("standby-")
                  else measure_failover)(kind, client)
        if disks == "replicated":
            demo.compare_replicas(client)
            time.sleep(1)  # The comparison has paused the client.
    return {step: round(ms, 1) for step, ms in result.items()}


def percentiles(values):
    values = sorted(values)
    last = len(values) - 1
    return {"p50": values[last // 2], "p95": values[last * 95 // 100],
            "max": values[-1], "count": len(values)}


def summarize(kind, runs):
    summary = {"kind": kind, "runs": runs}
    for step in runs[0]:
        figures = percentiles(run[step] for run in runs)
        summary[step.replace(" ", "_") + "_ms"] = figures
        if step in ("blackout", "noticed to resumed"):
            print(f"{kind}: {step} in ms: {figures}")
    return summary


def set_up(arguments):
    """Starts the lab and the VM, and returns the running client."""
    uses_stubs = "health" in arguments.kind
    cluster.up(cluster.Options(
        token_ms=arguments.token, tuned_tcp=not arguments.default_tcp,
        mced=not uses_stubs, settings="[health]\nvm_moves_per_hour = 60\n"))
    if uses_stubs:
        for node in base.nodes():
            stubs[node] = McedStub(node)
            stubs[node].hello()
    protected.ProtectedVM(arguments.disks)
    connections = 1 if arguments.default_tcp else arguments.connections
    client = Client(connections=connections, interval_ms=10 * connections)
    client.start()
    time.sleep(demo.TRAFFIC_S)
    return client


def benchmark(arguments):
    client = set_up(arguments)
    owners = [pair.primary()]
    runs = {kind: [] for kind in arguments.kind}
    for number in range(arguments.runs):
        for kind, results in runs.items():
            results.append(measure(kind, client, arguments.disks))
            if not kind.startswith("standby-"):
                owners.append(pair.primary())
            print(f"{kind} {number + 1}/{arguments.runs}:", ", ".join(
                f"{step} {ms}" for step, ms in results[-1].items()))
    ledger = client.stop()
    print(f"lost {ledger['lost']}, resets {ledger['resets']}")
    return {"ledger": ledger,
            "double_runs": demo.count_double_runs(arguments.disks, owners),
            "kinds": [summarize(*each) for each in runs.items()]}


def main():
    parser = argument_parser("blackout", __doc__)
    add = parser.add_argument
    add("--runs", type=int, default=10, help="of each kind; default: 10")
    add("--kind", required=True, action="append", choices=sorted(KINDS),
        help="may be repeated, and the kinds then alternate")
    add("--connections", type=int, default=4, metavar="N",
        help="1 to 16, each with a request every N * 10 ms")
    add("--default-tcp", action="store_true", help="one connection with "
        "default TCP timers, and no heartbeats from the guest")
    add("--disks", choices=protected.DISK_PARAMETERS, default="shared")
    add("--token", type=int, default=1000, metavar="MS",
        help="corosync's token timeout; default: 1000")
    add("--json", type=Path, metavar="FILE", help="write the results")
    arguments = parser.parse_args()
    if arguments.runs < 1:
        parser.error("--runs must be at least 1")
    if "vanish" in arguments.kind and arguments.disks == "shared":
        parser.error("--kind vanish needs --disks replicated or reserved")
    if "health" in arguments.kind and POWER_CUTS & set(arguments.kind):
        parser.error("--kind health can't be combined with a power cut")
    cluster.check_free()
    try:
        result = benchmark(arguments)
    finally:
        cluster.down()
    if arguments.json:
        arguments.json.write_text(json.dumps(result, indent=1) + "\n")
    return not result["ledger"]["good"] or result["double_runs"] > 0


if __name__ == "__main__":
    sys.exit(main())
