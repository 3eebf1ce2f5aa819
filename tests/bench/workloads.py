# SPDX-License-Identifier: GPL-2.0-or-later
"""The workloads of the overhead benchmark.

A workload takes a mode and a duration. It returns "rate" (more is better), or
"p50" and "p99" in microseconds.
"""

import collections
import math
import os
import re
import socket
import struct
import threading
import time

from bench.common import percentile
from bench.modes import ANSWER_S
from kmrtest.engine.network import GUEST_IP, Ping
from kmrtest.qmp import QemuError

ECHO_PORT, SINK_PORT, SOURCE_PORT = 7001, 7002, 7003  # see workload.c
PING_S = 0.001
PGBENCH = ("setpriv --reuid postgres /usr/lib/postgresql/*/bin/pgbench "
           "-U postgres -n -c 2 -T {} bench")

Workload = collections.namedtuple("Workload", "title unit run")


def inside(name, number="", writes=False):
    """Returns a workload that runs in the guest.

    With `writes`, the sample lasts until the answer has arrived, because only
    then does the standby have the data.
    """
    def workload(mode, seconds):
        text, pace = mode.execute(f"./workload {name} {seconds} {number}")
        factor = pace if writes or mode.stops_clock else 1
        return {"rate": float(text) * factor}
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


def pgbench(mode, seconds):
    text, pace = mode.execute(PGBENCH.format(max(2, round(seconds))))
    return {"rate": float(re.search(r"tps = ([\d.]+)", text)[1]) * pace}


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


def requests(port, request, end, most=math.inf):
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
        return {"p50": percentile(times_us, 50),
                "p99": percentile(times_us, 99)}
    return workload


def bulk(port):
    # With a multiple of the page size, pages would never change.
    data = os.urandom((1 << 20) - 1)

    def workload(_, seconds):
        count = 0
        with connect(port) as link:
            began = time.monotonic()
            while time.monotonic() < began + seconds:
                count += (link.send(data) if port == SINK_PORT else
                          len(receive(link, len(data))))
            if port == SINK_PORT:  # until the guest has read all
                link.shutdown(socket.SHUT_WR)
                link.recv(1)
            return {"rate": count * 8 / 1e6 / (time.monotonic() - began)}
    return workload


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
                               inside("dirty", mib))
       for mib in (1, 16, 128)},
    "build": Workload("gcc", "programs/min", build),
    "osync": Workload("O_SYNC writes", "4 KiB/s",
                      inside("osync", writes=True)),
    "fsync": Workload("fsync each 32 writes", "4 KiB/s",
                      inside("fsync", writes=True)),
    "reads": Workload("8 random readers", "4 KiB/s", inside("reads", 8)),
    "writes": Workload("8 random writers", "4 KiB/s",
                       inside("writes", 8, writes=True)),
    "pgbench": Workload("pgbench in the guest", "tps", pgbench),
    "in": Workload("TCP into the guest", "Mbit/s", bulk(SINK_PORT)),
    "out": Workload("TCP out of the guest", "Mbit/s", bulk(SOURCE_PORT)),
    "echo": Workload("request and answer", "us",
                     requests(ECHO_PORT, b"x" * 63 + b"\n", b"\n")),
    "web": Workload("nginx", "us", requests(
        80, b"GET / HTTP/1.1\r\nHost: guest\r\n\r\n", b"</html>\n",
        most=999)),  # nginx closes a connection after 1,000
    "idle": Workload("idle", "% of a core", idle),
}
