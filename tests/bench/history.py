# SPDX-License-Identifier: GPL-2.0-or-later
"""Times status and events: with one new VM, and with many and a year's events.

In that year, each VM has a backup every night and a failover every week.
"""

import json
import time

from bench.common import argument_parser
from kmrtest import daemons
from kmrtest.daemons import DAY_US
from kmrtest.lab import cluster, disks, pair, site
from kmrtest.lab.ledger import NODES

SETTINGS = ("[timeouts]\nheartbeat_ms = 3000\nstream_ms = 10000\n"
            "[replication]\ncheckpoint_interval_ms = 10000\n")
# The text of status needs crm_mon, whose time shows Pacemaker's share.
COMMANDS = ("kemarictl status", "kemarictl status --output-as=json",
            "kemarictl events", "kemarictl events --output-as=json",
            "kemarictl events --availability",
            "crm_mon -1 --inactive --output-as=xml "
            "--exclude=attributes,failcounts,fencing,operations")
# This runs on the node, so that entering it does not count. The commands take
# turns, so that a disturbance hits all of them alike.
TIMER = """
import json, statistics, subprocess, sys, time
times = {command: [] for command in sys.argv[2:]}
for _ in range(int(sys.argv[1])):
    for command, samples in times.items():
        began = time.monotonic()
        done = subprocess.run(command.split(), capture_output=True)
        samples.append(time.monotonic() - began)
        assert done.stdout and not done.stderr, done
print(json.dumps([statistics.median(each) for each in times.values()]))"""


def measure(runs):
    return json.loads(pair.on("node1", "python3", "-c", TIMER, str(runs),
                              *COMMANDS))


def year_of(names):
    now_us = time.time_ns() // 1000
    for number, name in enumerate(names):
        for day in range(365):
            time_us = now_us - (365 - day) * DAY_US + number * 60 * 10**6
            yield (time_us, name, "node1", "command", "scheduled",
                   f"systemd ran on node1: kemarictl backup {name}", "backup")
            if day % 7 == number % 7:
                yield from daemons.failover_events(time_us + 1, name, day // 7)


def add(vms, count):
    vms.add(count)
    vms.wait_protected()
    vms.settle()


def benchmark(count, runs):
    vms = site.Site()
    add(vms, 1)
    small = measure(runs)
    add(vms, count - 1)
    events = list(year_of(vm["name"] for vm in site.statuses()))
    for node in NODES:
        daemons.write_history(disks.live_path(node, "/var/lib/kemari/history"),
                              events)
    large = measure(runs)
    print(f"| Command | 1 VM | {count} VMs, {len(events)} events | ratio |")
    print("|---|---|---|---|")
    for command, before, after in zip(COMMANDS, small, large):
        print(f"| `{command}` | {before * 1000:.0f} ms | {after * 1000:.0f} ms "
              f"| {after / before:.2f} |")


def main():
    parser = argument_parser("history", __doc__)
    parser.add_argument("--vms", type=int, default=30, help="default: 30")
    parser.add_argument("--runs", type=int, default=21, help="default: 21")
    arguments = parser.parse_args()
    if arguments.vms < 2 or arguments.runs < 1:
        parser.error("--vms must be at least 2, and --runs at least 1")
    cluster.check_free()
    try:
        cluster.up(cluster.Options(token_ms=5000, settings=SETTINGS))
        benchmark(arguments.vms, arguments.runs)
    finally:
        cluster.down()


if __name__ == "__main__":
    main()
