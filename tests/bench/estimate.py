# SPDX-License-Identifier: GPL-2.0-or-later
"""Compares `kemarictl estimate` with what protection then measures.

One Debian guest runs each workload in the distribution's QEMU, is adopted, and
runs them again. Fails if a held-out workload misses the target: traffic and
latency within a factor of two, and never "suitable" below half of the speed.
"""

import json
import math
import os
import random
import re
import selectors
import socket
import statistics
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event
from typing import Any

from bench import latency, modes, workloads
from bench.common import argument_parser
from kmrtest.engine import network
from kmrtest.lab import base, cluster, pair, postgres
from kmrtest.wait import wait_for

# A workload sets the event when it has begun, runs for some seconds, and
# returns its operations per second.
Workload = Callable[[float, Event], float]
Figures = dict[str, Any]

FACTOR = 2
WARM_UP_S = 2
MARGIN_S = 1.5  # A workload runs so long before and after a measurement.
PINGS_PER_S = 50
SHELL_PORT, REDIS_PORT = 7000, 6379
HOLD_SAMPLES = 1024  # of the engine's median
SET_UP = """
systemd-run -r redis-server --protected-mode no --save ''
echo 'keepalive_requests 1000000;' >/etc/nginx/conf.d/bench.conf
systemctl start nginx"""


def connect(port: int) -> socket.socket:
    link = socket.create_connection((postgres.ADDRESS, port), modes.ANSWER_S)
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return link


def clients(count: int, port: int, request: Callable[[], bytes], end: bytes,
            greeting: bytes = b"") -> Workload:
    """Each client sends its next request as soon as it has the answer."""
    def workload(seconds: float, begun: Event) -> float:
        links = [connect(port) for _ in range(count)]
        answers = 0
        with selectors.DefaultSelector() as waiting:
            for link in links:
                link.sendall(greeting + request())
            for link in links:  # The servers may take a while to start.
                link.recv(1, socket.MSG_PEEK)
                waiting.register(link, selectors.EVENT_READ, link)
            begun.set()
            deadline = time.monotonic() + seconds
            while (left := deadline - time.monotonic()) > 0:
                for key, _ in waiting.select(left):
                    if workloads.receive(key.data).endswith(end):
                        answers += 1
                        key.data.sendall(request())
        for link in links:
            link.close()
        return answers / seconds
    return workload


def pinged(script: str) -> Workload:
    """The script prints its rate last. Pings give the guest some output."""
    def workload(seconds: float, begun: Event) -> float:
        with ThreadPoolExecutor() as pool, socket.socket(
                socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP) as link:
            done = pool.submit(postgres.shell,
                               "cd /var/tmp; " + script.format(s=seconds))
            begun.set()
            while not done.done():
                link.sendto(struct.pack(">BxH4x", 8, 0xf7ff),
                            (postgres.ADDRESS, 0))
                time.sleep(random.expovariate(PINGS_PER_S))
        return float(done.result().split()[-1])
    return workload


def upload(seconds: float, begun: Event) -> float:
    data, count = workloads.bulk_data(), 0
    with connect(workloads.SINK_PORT) as link:
        begun.set()
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            count += link.send(data[count % len(data):][:1 << 20])
    return count / seconds


def pgbench(seconds: float, begun: Event) -> float:
    """Under emulation, the logins take seconds."""
    rates: list[float] = []
    with subprocess.Popen(
            postgres.command("pgbench", "-n", "-M", "prepared", "-c", "8", "-T",
                             str(latency.BOOT_S), "-P", "1"),
            stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
            text=True) as child:
        for text in child.stderr or ():
            if not (found := re.match(r"progress: .* ([\d.]+) tps", text)):
                raise base.LabError(f"pgbench: {text}")
            if begun.is_set():
                rates.append(float(found[1]))
            elif float(found[1]):
                begun.set()
                deadline = time.monotonic() + seconds
            if rates and time.monotonic() > deadline:
                child.terminate()
                break
    return statistics.mean(rates)


def redis_set() -> bytes:
    return f"SET key{random.randrange(50000)} {os.urandom(50).hex()}\r\n" \
        .encode()


def line() -> bytes:
    return os.urandom(32).hex().encode() + b"\n"


COMPILE = """began=$(date +%s%N) count=0
while (( (now=$(date +%s%N)) < began + $(printf %.0f {s}e9) )); do
    gcc -D_GNU_SOURCE -S -o /dev/null workload.c; count=$((count + 1))
done
echo $((count * 10 ** 15 / (now - began)))e-6"""

# Only these may be looked at to change the model.
FITTING: dict[str, Workload] = {
    "idle": pinged("sleep {s}; echo 1"),
    "echo": clients(1, workloads.ECHO_PORT, line, b"\n"),
    "chat": clients(8, SHELL_PORT, line, b"\n", b"exec cat\n"),
    "fork": pinged("./workload fork {s}"),
    "dirty": pinged("./workload dirty {s} 64"),
    "osync": pinged("./workload osync {s}"),
    "upload": upload,
}
HELD_OUT: dict[str, Workload] = {
    "nginx": clients(4, 80, lambda: latency.REQUEST, b"</html>\n"),
    "redis": clients(1, REDIS_PORT, redis_set, b"\r\n"),
    "pgbench": pgbench,
    "gcc": pinged(COMPILE),
    "reads": pinged("./workload reads {s} 4"),
}


def run(workload: Workload, seconds: float,
        begun: Event | None = None) -> float:
    with network.namespace(base.pid_of("client")):
        return workload(seconds, begun or Event())


def during(workload: Workload, seconds: float,
           measure: Callable[[], Figures]) -> Figures:
    """Adds the workload's rate and the machine's load to a measurement."""
    begun = Event()
    with ThreadPoolExecutor() as pool:
        rate = pool.submit(run, workload, seconds + 2 * MARGIN_S, begun)
        rate.add_done_callback(lambda _: begun.set())
        begun.wait()
        time.sleep(MARGIN_S)
        figures = measure()
    return {**figures, "rate": rate.result(), "load": os.getloadavg()[0]}


def estimate(workload: Workload, seconds: int) -> Figures:
    """The rate is that of an extra run, because watching takes CPU time."""
    def ask() -> Figures:
        figures: Figures = json.loads(pair.on(
            "node1", "kemarictl", "estimate", "vm0", f"--for={seconds}s",
            "--output-as=json"))
        return figures

    run(workload, WARM_UP_S)
    rate = run(workload, seconds / 2)
    return {**during(workload, seconds, ask), "rate": rate}


def median_us(before: Figures, after: Figures) -> float:
    """With few samples, the engine's median includes the previous workload."""
    left = (after["count"] - before["count"]) / 2
    if left >= HOLD_SAMPLES / 2:
        return float(after["p50"])
    for bucket, count in enumerate(after["log2"]):
        count -= sum(before["log2"][bucket:bucket + 1])
        if 0 < left <= count:
            return float(2 ** (bucket - 1 + left / count))
        left -= count
    raise base.LabError("the guest had no output")


def protected(workload: Workload, seconds: int) -> Figures:
    """Reads the counters of the status, but at the ends of the sample."""
    def query() -> tuple[Figures, float]:
        return pair.qmp("node1", "query-kemari"), time.monotonic()

    def sample() -> Figures:
        before, began = query()
        time.sleep(seconds)
        after, ended = query()
        if after["state"] != "protected" or after["peer"] != before["peer"]:
            raise base.LabError("the pair has changed during a sample")

        def growth(*keys: str) -> float:
            old: Any = before
            new: Any = after
            for key in keys:
                old, new = old[key], new[key]
            return float(new - old) / (ended - began)

        return {"bytes_per_s": growth("bytes"),
                "checkpoints_per_s": growth("checkpoints"),
                "frozen": growth("freeze-us", "sum") / 1e6,
                "latency_us": median_us(before["hold-us"], after["hold-us"]),
                "before": before, "after": after}

    run(workload, WARM_UP_S)
    return during(workload, seconds, sample)


def report(name: str, guess: Figures, real: Figures) -> bool:
    """Prints a row, and returns True if it meets the target."""
    speed = real["rate"] / guess["rate"] if guess["rate"] else math.nan
    met = speed >= 1 / 2 or guess["verdict"] != "suitable"
    cells = []
    for key, unit in ("bytes_per_s", 1e6 / 8), ("latency_us", 1000):
        ratio = guess[key]["likely"] / real[key]
        met = met and 1 / FACTOR <= ratio <= FACTOR
        cells.append(f"{guess[key]['likely'] / unit:8.2f}"
                     f"{real[key] / unit:8.2f}{ratio:6.2f}")
    print(f"{name:8}{''.join(cells)}"
          f"{1 - guess['slowdown_percent']['likely'] / 100:6.2f}{speed:6.2f}  "
          f"{guess['verdict']:11}{guess['load']:5.1f}{real['load']:5.1f}"
          f"{'' if met else '  MISSED'}")
    return bool(met)


def start() -> None:
    # A busy machine must not end the pair.
    cluster.up(cluster.Options(
        token_ms=5000, settings="[cluster]\nheartbeat_interval_ms = 100\n"
        "[timeouts]\nheartbeat_ms = 3000\nstream_ms = 10000\n"))
    latency.define(postgres.guest(), "shell.socket",
                   ["--memory", "1024", "--vcpus", "1", "--graphics", "none"])
    pair.on("node1", "virsh", "start", "vm0")
    wait_for("the end of the boot", postgres.is_up, latency.BOOT_S, 2)
    postgres.shell(modes.SET_UP.format(source=modes.SOURCE.read_text()) +
                   SET_UP, latency.BOOT_S)


def adopt() -> None:
    printed = pair.on("node1", "kemarictl", "adopt", "vm0")
    print(*re.findall("(?m)^Estimate.*", printed))
    pair.wait_protected(latency.BOOT_S)


def main() -> int:
    parser = argument_parser("estimate", __doc__)
    add = parser.add_argument
    add("--fitting", action="store_true",
        help="run the workloads that the model is fitted to instead")
    add("--seconds", type=int, default=6, help="of a sample; default: 6")
    add("--json", type=Path, help="write all figures to this file")
    arguments = parser.parse_args()
    chosen = FITTING if arguments.fitting else HELD_OUT
    cluster.check_free()
    try:
        start()
        guesses = {name: estimate(workload, arguments.seconds)
                   for name, workload in chosen.items()}
        adopt()
        reals = {name: protected(workload, arguments.seconds)
                 for name, workload in chosen.items()}
    finally:
        cluster.down()
    if arguments.json:
        arguments.json.write_text(json.dumps([guesses, reals], indent=1))
    print("Estimated, measured, and their ratio. The load is of each run.\n"
          f"{'traffic (Mbit/s)':>30}{'latency (ms)':>22}{'speed':>12}"
          f"{'load':>23}")
    met = [report(name, guesses[name], reals[name]) for name in chosen]
    return 0 if all(met) or arguments.fitting else 1


if __name__ == "__main__":
    sys.exit(main())
