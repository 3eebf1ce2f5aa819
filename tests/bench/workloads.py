# SPDX-License-Identifier: GPL-2.0-or-later
"""The workloads of the overhead benchmark.

A workload takes a mode and a duration. It returns "rate" (more is better), or
"p50" and "p99" in microseconds, and the number of its "operations".
"""

import collections
import functools
import math
import os
import random
import re
import socket
import struct
import subprocess
import threading
import time

from bench.common import percentile
from bench.modes import ANSWER_S
from kmrtest.engine import latency
from kmrtest.engine.network import GUEST_IP, Ping
from kmrtest.lab import postgres
from kmrtest.qmp import QemuError

ECHO_PORT, SINK_PORT, SOURCE_PORT = 7001, 7002, 7003  # see workload.c
PING_S = 0.001
PGBENCH = ("setpriv --reuid postgres /usr/lib/postgresql/*/bin/pgbench "
           "-U postgres -n -c 2 -T {} bench")
DISK_MS = 20

# With `warm_up`, a first run fills the shadows that other work has taken.
Workload = collections.namedtuple("Workload", "title unit run warm_up",
                                  defaults=[False])


def inside(name, number="", writes=False):
    """Returns a workload that runs in the guest.

    With `writes`, the sample lasts until the answer has arrived, because only
    then does the standby have the data.
    """
    def workload(mode, seconds):
        text, pace = mode.execute(f"./workload {name} {seconds} {number}")
        factor = pace if writes or mode.stops_clock else 1
        count, rate = map(float, text.split())
        return {"rate": rate * factor, "operations": count}
    return workload


def pinged(mode, seconds):
    """The guest computes while it answers clients that do not wait for it."""
    def ping():
        while not done.wait(PING_S):
            with Ping():
                pass

    done = threading.Event()
    thread = threading.Thread(target=ping)
    thread.start()
    try:
        return inside("cpu")(mode, seconds)
    finally:
        done.set()
        thread.join()


def transactions(text, pace=1):
    return {"rate": float(re.search(r"tps = ([\d.]+)", text)[1]) * pace,
            "operations": int(re.search(r"processed: (\d+)", text)[1])}


def pgbench(mode, seconds):
    return transactions(*mode.execute(PGBENCH.format(max(2, round(seconds)))))


def remote_pgbench(clients):
    """Under emulation, a shorter run would mostly measure the logins."""
    def workload(mode, seconds):
        seconds = max(5, round(seconds))
        return transactions(subprocess.check_output(
            ["timeout", str(seconds + mode.answer_s),
             postgres.guest() / "client/pgbench", "-n", "-M", "prepared",
             "-c", str(clients), "-T", str(seconds),
             f"host={GUEST_IP} user=postgres dbname=bench sslmode=disable"],
            text=True))
    return workload


def slow_disks(workload, primary_ms=DISK_MS):
    def slowly(mode, seconds):
        for machine, ms in zip(mode.machines, (primary_ms, DISK_MS)):
            latency.set_ms(machine, ms)
        figures = workload(mode, seconds)
        for machine in mode.machines:
            latency.set_ms(machine, 0)
        return figures
    return slowly


def beside_writer(mode, seconds):
    """A process writes random blocks with O_DIRECT, and never flushes."""
    seconds = max(1, seconds)
    mode.execute(f"./workload writes {seconds + 0.5} & sleep 0.2")
    figures = spaced_echo(mode, seconds)
    mode.execute("wait $!")
    return figures


def build(mode, seconds):
    began = time.monotonic()
    count = 0
    while time.monotonic() < began + seconds:
        mode.execute("gcc -D_GNU_SOURCE -o built workload.c")
        count += 1
    return {"rate": count * 60 / (time.monotonic() - began)}


def connect(port):
    link = socket.create_connection((GUEST_IP, port), ANSWER_S)
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    # What is still queued at the end must not disturb the next workload.
    link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER,
                    struct.pack("ii", 1, 0))
    return link


def receive(link, size=65536):
    data = link.recv(size)
    if not data:
        raise QemuError("the guest has closed a connection")
    return data


def requests(port, request, end, most=math.inf, pause_s=0):
    """Returns a workload of sequential requests. Answers end with `end`."""
    def workload(_, seconds):
        times_us = []
        with connect(port) as link:
            last = time.monotonic() + seconds
            while (began := time.monotonic()) < last and len(times_us) < most:
                link.sendall(request)
                answer = b""
                while not answer.endswith(end):
                    answer += receive(link)
                times_us.append((time.monotonic() - began) * 1e6)
                if pause_s:
                    time.sleep(random.uniform(0, pause_s))
        return {"p50": percentile(times_us, 50), "operations": len(times_us),
                "p99": percentile(times_us, 99)}
    return workload


# Back to back, many quick replies between two stalls would hide the stalls.
spaced_echo = requests(ECHO_PORT, b"x\n", b"\n", pause_s=DISK_MS / 1000)


@functools.cache
def bulk_data():
    """It outlasts zstd's window, and never returns to an offset in a page."""
    return memoryview(os.urandom((32 << 20) - 1))


def bulk(port):
    """An operation is 1,000 bytes."""
    def workload(_, seconds):
        data, count = bulk_data(), 0
        with connect(port) as link:
            began = time.monotonic()
            while time.monotonic() < began + seconds:
                count += (link.send(data[count % len(data):][:1 << 20])
                          if port == SINK_PORT else len(receive(link, 1 << 20)))
            if port == SINK_PORT:  # until the guest has read all
                link.shutdown(socket.SHUT_WR)
                link.recv(1)
            return {"rate": count * 8 / 1e6 / (time.monotonic() - began),
                    "operations": count / 1000}
    return workload


def bulk_out(mode, seconds):
    figures = {}
    saved = mode.packet_bytes(
        lambda: figures.update(bulk(SOURCE_PORT)(mode, seconds)))
    if saved is not None:
        figures["packet_share"] = saved / (figures["operations"] * 1000)
    return figures


def idle(_, seconds):
    time.sleep(seconds)
    return {}


WORKLOADS = {
    "cpu": Workload("CPU", "loops/s", inside("cpu")),
    "pinged": Workload("CPU, a ping each ms", "loops/s", pinged),
    "fork": Workload("fork", "1/s", inside("fork")),
    "exec": Workload("fork and exec", "1/s", inside("exec")),
    "sh": Workload("sh -c", "1/s", inside("sh")),
    "fault": Workload("page fault", "1/s", inside("fault")),
    "switch": Workload("context switch", "1/s", inside("switch")),
    **{f"dirty{mib}": Workload(f"dirtying {mib} MiB", "pages/s",
                               inside("dirty", mib), warm_up=True)
       for mib in (1, 16, 64, 128)},
    "build": Workload("gcc", "programs/min", build),
    "osync": Workload("O_SYNC writes", "IOPS of 4 KiB",
                      inside("osync", writes=True)),
    "fsync": Workload("fsync each 32 writes", "IOPS of 4 KiB",
                      inside("fsync", writes=True)),
    "reads": Workload("8 random readers", "IOPS of 4 KiB",
                      inside("reads", 8)),
    "writes": Workload("8 random writers", "IOPS of 4 KiB",
                       inside("writes", 8, writes=True)),
    "pgbench": Workload("pgbench in the guest", "tps", pgbench),
    "remote1": Workload("remote pgbench, 1 client", "tps", remote_pgbench(1)),
    "remote8": Workload("remote pgbench, 8 clients", "tps", remote_pgbench(8)),
    "remote-slow": Workload(f"remote pgbench, 8 clients, disks of {DISK_MS} ms",
                            "tps", slow_disks(remote_pgbench(8))),
    "in": Workload("TCP into the guest", "Mbit/s", bulk(SINK_PORT)),
    "out": Workload("TCP out of the guest", "Mbit/s", bulk_out),
    "echo": Workload("request and answer", "us",
                     requests(ECHO_PORT, b"x" * 63 + b"\n", b"\n")),
    "spaced": Workload("occasional requests", "us", spaced_echo),
    "beside": Workload(f"requests beside a writer, disks of {DISK_MS} ms", "us",
                       slow_disks(beside_writer)),
    "beside-standby": Workload("requests beside a writer, slow standby", "us",
                               slow_disks(beside_writer, primary_ms=0)),
    "web": Workload("nginx", "us", requests(
        80, b"GET / HTTP/1.1\r\nHost: guest\r\n\r\n", b"</html>\n",
        most=999)),  # nginx closes a connection after 1,000
    "idle": Workload("idle", "% of a core", idle),
}
