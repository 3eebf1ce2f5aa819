# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures how long `kemarictl adopt` pauses a guest, beside the last release.

The pause lasts from libvirt's event "Suspended" to "Resumed". Fails if the
client has lost anything.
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
    with cluster.spawn("node1", "kemarictl", "adopt", "vm0") as adopt:
        printed = "".join(f"{datetime.now()} {line}" for line in adopt.stdout)
    events = disks.live_path("node1", EVENTS).read_text()
    if verbose:
        print(printed, events, sep="")
    assert adopt.returncode == 0, printed
    client.wait_for_answers(timeout=TIMEOUT_S)
    client.verify()
    return pause_s(events)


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
        print(f"{name}: paused for {samples[name][-1]:.2f} s")
    if not arguments.alone:
        new, old = map(statistics.median, samples.values())
        print(f"this build: {new / old:.3f} of {build.RELEASE}")


if __name__ == "__main__":
    sys.exit(main())
