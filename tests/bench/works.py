# SPDX-License-Identifier: GPL-2.0-or-later
"""What a guest does. A work takes a mode and seconds, and returns figures:
"rate" (more is better), or "p50" and "p99" in microseconds."""

import collections
import math
import os
import re
import socket
import struct
import time

from kmrtest.engine.machine import MachineError
from modes import ANSWER_S
from kmrtest.engine.stage import GUEST_IP

ECHO_PORT, SINK_PORT, SOURCE_PORT = 7001, 7002, 7003  # see work.c
PGBENCH = ("setpriv --reuid postgres /usr/lib/postgresql/*/bin/pgbench "
           "-U postgres -n -c 2 -T {} bench")

Work = collections.namedtuple("Work", "title unit run")


def percentile(values, percent):
    return sorted(values)[min(len(values) * percent // 100, len(values) - 1)]


def inside(name, number="", writes=False):
    """WRITES count only when the standby has them: when the answer has come.
    For other works, the wait for that answer is no part of the sample."""
    def work(mode, seconds):
        text, pace = mode.ask(f"./work {name} {seconds} {number}")
        return {"rate": float(text) * (pace if writes or mode.stops_clock else 1)}
    return work


def pgbench(mode, seconds):
    text, pace = mode.ask(PGBENCH.format(max(2, round(seconds))))
    return {"rate": float(re.search(r"tps = ([\d.]+)", text)[1]) * pace}


def build(mode, seconds):
    began = time.monotonic()
    count = 0
    while time.monotonic() < began + seconds:
        mode.ask("gcc -D_GNU_SOURCE -o built work.c")
        count += 1
    return {"rate": count * 60 / (time.monotonic() - began)}


def connect(port):
    link = socket.create_connection((GUEST_IP, port), ANSWER_S)
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    # What is still queued at the end must not disturb the next work.
    link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    return link


def receive(link, size=65536):
    data = link.recv(size)
    if not data:
        raise MachineError("the guest has closed a connection")
    return data


def requests(port, request, end, most=math.inf):
    """One after the other. END is how an answer ends."""
    def work(_, seconds):
        times_us = []
        with connect(port) as link:
            last = time.monotonic() + seconds
            while (began := time.monotonic()) < last and len(times_us) < most:
                link.sendall(request)
                answer = b""
                while not answer.endswith(end):
                    answer += receive(link)
                times_us.append((time.monotonic() - began) * 1e6)
        return {"p50": percentile(times_us, 50), "p99": percentile(times_us, 99)}
    return work


def bulk(port):
    # No multiple of a page: else the same bytes come to the same places.
    data = os.urandom((1 << 20) - 1)

    def work(_, seconds):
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
    return work


def idle(_, seconds):
    time.sleep(seconds)
    return {}


WORKS = {
    "cpu": Work("CPU", "loops/s", inside("cpu")),
    "fork": Work("fork", "1/s", inside("fork")),
    "exec": Work("fork and exec", "1/s", inside("exec")),
    "sh": Work("sh -c", "1/s", inside("sh")),
    "fault": Work("page fault", "1/s", inside("fault")),
    "switch": Work("context switch", "1/s", inside("switch")),
    **{f"dirty{mib}": Work(f"dirtying {mib} MiB", "pages/s", inside("dirty", mib))
       for mib in (1, 16, 128)},
    "build": Work("gcc", "programs/min", build),
    "osync": Work("O_SYNC writes", "4 KiB/s", inside("osync", writes=True)),
    "fsync": Work("fsync each 32 writes", "4 KiB/s",
                  inside("fsync", writes=True)),
    "reads": Work("8 random readers", "4 KiB/s", inside("reads", 8)),
    "writes": Work("8 random writers", "4 KiB/s",
                   inside("writes", 8, writes=True)),
    "pgbench": Work("pgbench in the guest", "tps", pgbench),
    "in": Work("TCP into the guest", "Mbit/s", bulk(SINK_PORT)),
    "out": Work("TCP out of the guest", "Mbit/s", bulk(SOURCE_PORT)),
    "echo": Work("request and answer", "us",
                 requests(ECHO_PORT, b"x" * 63 + b"\n", b"\n")),
    "web": Work("nginx", "us", requests(
        80, b"GET / HTTP/1.1\r\nHost: guest\r\n\r\n", b"</html>\n",
        most=999)),  # nginx closes a connection after 1,000
    "idle": Work("idle", "% of a core", idle),
}
