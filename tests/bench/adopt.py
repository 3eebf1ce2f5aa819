# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures how long `kemarictl adopt` and then `release` pause a guest.

The last release of Kemari does the same in turns. A pause lasts from libvirt's
event "Suspended" to "Resumed". Fails if the client has lost anything.
"""

import os
import re
import statistics
import sys
from datetime import datetime

from bench.common import argument_parser
from kmrtest import build
from kmrtest.lab import cluster, configure, disks, pair, plain
from kmrtest.lab.client import Client

TIMEOUT_S = 900
KERNEL_MIB = 512  # The guest has this much more memory than it fills.
EVENTS = "/run/events"
COMMANDS = ("adopt", "release")


def pause_s(events):
    times = {}
    for time, event in re.findall(r"(?m)^(\S+ \S+): .*': (\w+)", events):
        times.setdefault(event, datetime.fromisoformat(time))
    return (times["Resumed"] - times["Suspended"]).total_seconds()


def measure(mib, verbose):
    # The load of a full copy must not end the pair.
    cluster.up(cluster.Options(
        token_ms=5000, settings="[timeouts]\nheartbeat_ms = 1000\n"
        f"qemu_start_ms = 120000\n[node]\nvm_memory_mib = {2 * mib + 2048}\n"))
    configure.domain(">256</memory", f">{mib + KERNEL_MIB}</memory")
    configure.domain("workload.port", f"workload.predirty={mib} &")
    plain.start()
    client = Client(connections=1, interval_ms=50, first_s=TIMEOUT_S)
    client.start()
    pair.shell("node1", "setsid -f stdbuf -oL virsh event --loop --timestamp "
               f"--event lifecycle >{EVENTS} 2>&1")
    pauses = {}
    for command in COMMANDS:
        seen = len(disks.live_path("node1", EVENTS).read_text())
        with cluster.spawn("node1", "kemarictl", command, "vm0") as process:
            printed = "".join(f"{datetime.now()} {line}"
                              for line in process.stdout)
        events = disks.live_path("node1", EVENTS).read_text()[seen:]
        if verbose:
            print(printed, events, sep="")
        assert process.returncode == 0, printed
        client.wait_for_answers(timeout=TIMEOUT_S)
        pauses[command] = pause_s(events)
    client.verify()
    return pauses


def main():
    parser = argument_parser("adopt", __doc__)
    add = parser.add_argument
    add("--mib", type=int, default=4096, help="memory in use; default: 4096")
    add("--runs", type=int, default=3, help="of each version; default: 3")
    add("--alone", action="store_true", help="leave out the last release")
    add("--verbose", action="store_true", help="print each run's timeline")
    arguments = parser.parse_args()
    stages = {"this build": build.stage()}
    if not arguments.alone:
        stages[build.RELEASE] = build.release_stage()
    samples = {name: [] for name in stages}
    cluster.check_free()
    for name in list(stages) * arguments.runs:
        os.environ["KEMARI_STAGE"] = str(stages[name])
        try:
            samples[name].append(measure(arguments.mib, arguments.verbose))
        finally:
            cluster.down()
        print(f"{name}: " + ", ".join(
            f"{command} paused for {seconds:.2f} s"
            for command, seconds in samples[name][-1].items()))
    medians = [{command: statistics.median(run[command] for run in runs)
                for command in COMMANDS} for runs in samples.values()]
    new = medians[0]
    print(f"this build: release {new['release'] / new['adopt']:.3f} of adopt")
    for old in medians[1:]:
        for command in COMMANDS:
            print(f"this build: {command} {new[command] / old[command]:.3f} "
                  f"of {build.RELEASE}")


if __name__ == "__main__":
    sys.exit(main())
