# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures this machine's round trips and durable writes, and idle pairs.

The pairs are compared with processes that only exchange heartbeats.
"""

import contextlib
import mmap
import os
import socket
import subprocess
import sys
import tempfile
import time

from bench.common import argument_parser, guestless, percentile, protect, spread
from kmrtest.engine.machine import Machine

SAMPLES = 2000
PAGE = 4096
PAUSE_S = 0.0005  # the peer sleeps between two checkpoints, too
SETTLE_S = 5
IDLE_S = 10  # the longest interval between two checkpoints
SENDER = """#include <poll.h>
#include <unistd.h>
int main(void) { while (write(1, "x", 1) == 1) poll(NULL, 0, PERIOD_MS); }"""


def show(what, action):
    times_us = []
    for number in range(SAMPLES):
        time.sleep(PAUSE_S)
        began = time.monotonic()
        action(number)
        times_us.append((time.monotonic() - began) * 1e6)
    print(f"{what}: p50 {percentile(times_us, 50):.0f} us, "
          f"p99 {percentile(times_us, 99):.0f} us")


def round_trip():
    with socket.create_server(("127.0.0.1", 0)) as server, \
            socket.create_connection(server.getsockname()) as link:
        if os.fork() == 0:
            link.close()
            other = server.accept()[0]
            while other.recv(1):
                other.send(b"x")
            os._exit(0)
        show("a round trip by the loopback device",
             lambda _: (link.send(b"x"), link.recv(1)))
    os.wait()


def writes(directory):
    with open(directory + "/disk", "wb") as file:
        file.write(os.urandom(SAMPLES * PAGE))
        os.fsync(file.fileno())
    page = mmap.mmap(-1, PAGE)  # O_DIRECT needs it aligned
    page.write(os.urandom(PAGE))
    for what, flags in (("a write of 4 KiB", 0),
                        ("... with O_DSYNC", os.O_DSYNC)):
        fd = os.open(directory + "/disk", os.O_WRONLY | os.O_DIRECT | flags)
        show(what, lambda number: os.pwrite(fd, page, number * PAGE))
        os.close(fd)


def heartbeats(directory, pairs, period_ms):
    """Sends one byte per period. The sender is in C, which costs less."""
    def cpu_s():
        total_ns = 0
        for process in processes:
            with open(f"/proc/{process.pid}/schedstat") as file:
                total_ns += int(file.read().split()[0])
        return total_ns / 1e9

    def start(program, **files):
        process = stack.enter_context(subprocess.Popen(program, **files))
        processes.append(process)
        stack.callback(process.kill)

    processes, sender = [], directory + "/sender"
    subprocess.run(["gcc", f"-DPERIOD_MS={period_ms}", "-x", "c", "-o", sender,
                    "-"], input=SENDER, text=True, check=True)
    with socket.create_server(("127.0.0.1", 0)) as server, \
            contextlib.ExitStack() as stack:
        for _ in range(pairs):
            with socket.create_connection(server.getsockname()) as link, \
                    server.accept()[0] as other:
                link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                start(sender, stdout=link)
                start("cat", stdin=other, stdout=subprocess.DEVNULL)
            time.sleep(period_ms / 1000 / pairs)  # Real pairs are staggered.
        before = cpu_s()
        time.sleep(IDLE_S)
        print(f"{pairs} pairs of processes, a byte each {period_ms} ms: "
              f"{(cpu_s() - before) / IDLE_S * 100:.1f} % of a core")


def cpu_percent(sides):
    before = [sum(machine.cpu_s() for machine in side) for side in sides]
    time.sleep(IDLE_S)
    return [(sum(machine.cpu_s() for machine in side) - old) / IDLE_S * 100
            for side, old in zip(sides, before)]


def idle(directory, pairs, rounds, settings):
    """Measures VMs whose BIOS has found no disk, and sleeps.

    Unprotected VMs run at the same time, because this host's speed may change.
    """
    sides = _, primaries, standbys = [], [], []
    with contextlib.ExitStack() as stack:
        for number in range(pairs * len(sides)):
            side = sides[number % len(sides)]
            more = ["-incoming", "defer"] if side is standbys else []
            side.append(Machine(str(number), directory, guestless() + more))
            stack.callback(side[-1].kill)
        for pair in zip(primaries, standbys):
            protect(directory, *pair, **settings)
        time.sleep(SETTLE_S)
        added = []
        for _ in range(rounds):
            base, first, second = cpu_percent(sides)
            added.append(first + second - base)
            print(f"{pairs} idle machines: {base:.1f} % of a core; "
                  f"as primaries {first:.1f} %, their standbys {second:.1f} %")
        if any(each.kemari()["state"] != "protected" for each in primaries):
            sys.exit("baseline: a pair has lost its protection")
        print("protection adds {:.1f} % ({:.1f} to {:.1f})".format(
            *spread(added)))


def main():
    parser = argument_parser("baseline", __doc__)
    parser.add_argument("--pairs", type=int, default=50,
                        help="250 MiB of memory each; default: 50")
    parser.add_argument("--rounds", type=int, default=3,
                        help=f"of {IDLE_S} s each; default: 3")
    parser.add_argument("--heartbeat-ms", type=int, default=250, metavar="MS",
                        help="between two heartbeats; default: 250, as with "
                        "shared disks. Replicated and reserved disks have 15")
    parser.add_argument("--interval-ms", type=int, default=100, metavar="MS",
                        help="between two checkpoints; default: 100")
    parser.add_argument("--directory", metavar="DIR",
                        help="for the writes; default: /var/tmp")
    arguments = parser.parse_args()
    if arguments.pairs < 1 or arguments.rounds < 1:
        parser.error("--pairs and --rounds must be more than 0")
    round_trip()
    with tempfile.TemporaryDirectory(prefix="kemari-baseline-",
                                     dir=arguments.directory) as directory:
        writes(directory)
        heartbeats(directory, arguments.pairs,
                   min(arguments.heartbeat_ms, arguments.interval_ms))
        idle(directory, arguments.pairs, arguments.rounds,
             {"heartbeat_ms": arguments.heartbeat_ms,
              "interval_ms": arguments.interval_ms})


if __name__ == "__main__":
    main()
