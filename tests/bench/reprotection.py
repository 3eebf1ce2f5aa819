# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures the time without protection after each event, in a cluster.

Fails if the client has lost anything, or if an event costs more than 2 % of the
memory.
"""

import json
import statistics
import sys
import time
from pathlib import Path

from bench.common import argument_parser
from kmrtest.lab import cluster, configure, faults, net, pair, protected
from kmrtest.wait import now_us, wait_for

MIB = 1 << 20
TIMEOUT_S = 600
KERNEL_MIB = 512  # The guest has this much more memory than it fills.


class FullVM(protected.ProtectedVM):
    def __init__(self, kind, mib):
        self.mib = mib
        super().__init__(kind)

    def create(self, command):
        configure.domain(">256</memory", f">{self.mib + KERNEL_MIB}</memory")
        configure.domain("workload.port", f"workload.predirty={self.mib} &")
        super().create(command)


# Each event returns when it is over.

def handover(primary, _standby):
    pair.on(primary, "kemarictl", "handover", "vm0")


def cut(_primary, standby):
    net.cut(standby, "repl")
    time.sleep(2)
    net.heal(standby, "repl")


def full_copy(primary, standby):
    for node in pair.others(primary):
        configure.kemarid(node, "[timeouts]", "kept_memory_ms = 0")
    faults.signal_qemu(standby)


EVENTS = {
    "handover": handover,
    "cut": cut,
    "pause-standby": lambda _, standby: faults.pause(standby, 1.5),
    "pause-primary": lambda primary, _: faults.pause(primary, 1.5),
    "kill-standby": lambda _, standby: faults.signal_qemu(standby),
    "kill-primary": lambda primary, _: faults.signal_qemu(primary),
}


def measure(name, event, verbose):
    """Returns the seconds since the event's end, and the share of RAM sent."""
    began_us = now_us()
    event(*pair.sides())
    over_us = now_us()
    # Frequent polls would take CPU time from the synchronization.
    time.sleep(4)
    wait_for("a new standby", lambda: pair.roles() and pair.transitions(
        began_us, "PROTECTED"), TIMEOUT_S, 3)
    history = pair.transitions(began_us)
    if event is handover:
        over_us, = (each["mono_us"] for each in history
                    if each["to"] == "TAKING_OVER")
    for each in history if verbose else ():
        print(f"  {(each['mono_us'] - over_us) / 1e6:6.2f}",
              "{node} {to}: {reason}".format(**each))
    seconds = (max(each["mono_us"] for each in history
                   if each["to"] == "PROTECTED") - over_us) / 1e6
    ram = pair.qmp(pair.primary(), "query-migrate")["ram"]
    print(f"{name}: unprotected for {seconds:.2f} s, pre-copy sent "
          f"{ram['transferred'] / MIB:.1f} of {ram['total'] // MIB} MiB "
          f"({ram['transferred'] / ram['total']:.2%})")
    assert event is full_copy or ram["transferred"] <= 0.02 * ram["total"]
    return {"seconds": seconds, "sent": ram["transferred"] / ram["total"]}


def benchmark(arguments):
    # A pause must end the pair, and the load of a full copy must not.
    cluster.up(cluster.Options(
        token_ms=5000, settings=f"[timeouts]\nheartbeat_ms = 500\n"
        f"[node]\nvm_memory_mib = {2 * arguments.mib + 2048}\n"))
    vm = FullVM(arguments.disks, arguments.mib)
    vm.start_client(connections=1, interval_ms=50, first_s=TIMEOUT_S)
    samples = {name: [] for name in arguments.event or EVENTS}
    for name in list(samples) * arguments.runs:
        time.sleep(3)  # The pages of the last event leave the dirty log.
        samples[name].append(measure(name, EVENTS[name], arguments.verbose))
        wait_for("healthy nodes", lambda: ": yellow" not in pair.output(
            "node1", "kemarictl health"), TIMEOUT_S, 1)
    full = measure("full copy", full_copy, arguments.verbose)
    for name, runs in samples.items():
        seconds = statistics.median(run["seconds"] for run in runs)
        print(f"{name}: {seconds / full['seconds']:.2f} of a full copy")
    if arguments.json:
        arguments.json.write_text(json.dumps(samples | {"full copy": [full]}))
    return not vm.client.stop()["good"]


def main():
    parser = argument_parser("reprotection", __doc__)
    add = parser.add_argument
    add("--mib", type=int, default=4096, help="memory in use; default: 4096")
    add("--runs", type=int, default=3, help="of each event; default: 3")
    add("--event", action="append", choices=EVENTS, help="default: all")
    add("--disks", choices=protected.DISK_PARAMETERS, default="replicated")
    add("--verbose", action="store_true", help="print each event's timeline")
    add("--json", type=Path, metavar="FILE", help="write the results")
    arguments = parser.parse_args()
    cluster.check_free()
    try:
        return benchmark(arguments)
    finally:
        cluster.down()


if __name__ == "__main__":
    sys.exit(main())
