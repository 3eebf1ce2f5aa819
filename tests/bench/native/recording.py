# SPDX-License-Identifier: GPL-2.0-or-later
"""Records real programs in the Debian guest, under TCG."""

import contextlib
import functools
import itertools
import os
import random
import selectors
import subprocess
import sys
import tempfile
import threading
import types

from bench import modes
from bench.workloads import connect, receive
from kmrtest.engine import network
from kmrtest.engine.qtest import FIRMWARE
from kmrtest.lab import postgres
from kmrtest.wait import wait_for

GUEST_MIB = 1536
CLIENTS = 64
STEP_S = 1800  # for each step, on a busy machine
REDIS_PORT = 6379
REDIS_KEYS = 200_000
COMPILE = "gcc -O2 -D_GNU_SOURCE -o built workload.c"

# No checkpoint of PostgreSQL may follow the loading of the tables, or nearly
# each transaction of the short trace would log a full page.
POSTGRES = """cd /etc/postgresql/*/main && cat >conf.d/native.conf <<'END'
shared_buffers = 512MB
max_wal_size = 4GB
checkpoint_timeout = 1d
autovacuum = off
END
cd /var/tmp && pg_ctlcluster $(ls /etc/postgresql) main restart &&
setpriv --reuid postgres /usr/lib/postgresql/*/bin/pgbench -U postgres \\
    -q -i -I dtGvp -F 90 -s 20 bench && sync"""
PREWARM = """CREATE EXTENSION pg_prewarm;
    SELECT pg_prewarm(oid) FROM pg_class WHERE relname ~ '^pgbench'"""


class Guest(modes.Unprotected):
    answer_s = STEP_S

    def __init__(self, directory, emulator, debian):
        self.debian = debian
        super().__init__(types.SimpleNamespace(
            directory=directory, disk=debian / "disk", arguments=[
                "-nodefaults", "-display", "none", "-M", "pc", *FIRMWARE,
                "-accel", "tcg", "-icount", "0", "-m", str(GUEST_MIB),
                "-kernel", debian / "vmlinuz", "-initrd", debian / "initrd",
                "-append", modes.CMDLINE,
                "-device", "virtio-blk-pci,id=vda,drive=disk",
                "-device", "virtio-net-pci,netdev=net,romfile="]), emulator)
        self.primary = self.start(self.drive(self.copy_disk()), "-S")

    def record(self, directory, action):
        self.primary.command("x-record-start", STEP_S,
                             ticks=str(directory / "ticks"),
                             memory=str(directory / "memory"))
        action()
        return self.primary.command("x-record-stop", STEP_S)["ticks"]

    def wait_replies(self, count):
        wait_for("the guest's replies", lambda: self.primary.command(
            "x-record-query", STEP_S)["replies"] >= count, STEP_S, 0.2)


@contextlib.contextmanager
def clients(port, request, end, warm_up):
    """Runs clients that each wait for an answer, which ends with `end`.

    It yields once they have had `warm_up` answers.
    """
    def run():
        answers = itertools.count()
        while not done.is_set():
            for key, _ in selector.select(0.1):
                key.data.extend(receive(key.fileobj))
                if key.data.endswith(end):
                    key.data.clear()
                    key.fileobj.sendall(request())
                    if next(answers) == warm_up:
                        warm.set()

    warm, done = threading.Event(), threading.Event()
    with contextlib.ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        for _ in range(CLIENTS):
            link = stack.enter_context(connect(port))
            selector.register(link, selectors.EVENT_READ, bytearray())
            link.sendall(request())
        thread = threading.Thread(target=run)
        thread.start()
        stack.callback(thread.join)
        stack.callback(done.set)
        wait_for("the clients' warm-up", warm.is_set, STEP_S)
        yield


def pgbench(guest, record):
    """The usual transaction has seven statements."""
    def client(program, *options):
        return [guest.debian / "client" / program, *options,
                f"host={network.GUEST_IP} user=postgres dbname=bench "
                "sslmode=disable"]

    def query(sql):
        return subprocess.check_output(client("psql", "-qAtX", "-c", sql))

    guest.execute(POSTGRES)
    query(PREWARM)
    with subprocess.Popen(client("pgbench", "-n", "-M", "prepared", "-T",
                                 "86400", "-c", str(CLIENTS))) as load:
        try:
            wait_for("pgbench's warm-up", lambda: int(query(
                "SELECT count(*) FROM pgbench_history")) > 1000, STEP_S, 5)
            ticks = record(lambda: guest.wait_replies(7 * 2500))
        finally:
            load.kill()
    guest.execute("pg_ctlcluster $(ls /etc/postgresql) main stop -m immediate")
    return {"ticks": ticks, "unit": "transaction", "clients": CLIENTS,
            "replies": 7}


def redis(guest, record):
    """Half of the requests overwrite a value of 100 bytes, the others read."""
    def request():
        key = f"key:{random.randrange(REDIS_KEYS)}"
        return random.choice([f"GET {key}\r\n".encode(),
                              f"SET {key} {os.urandom(50).hex()}\r\n".encode()])

    guest.execute(f"""redis-server --daemonize yes --protected-mode no \\
            --save '' --enable-debug-command yes &&
        until redis-cli ping; do sleep 0.1; done &&
        redis-cli debug populate {REDIS_KEYS} key 100""")
    with clients(REDIS_PORT, request, b"\r\n", 5000):
        ticks = record(lambda: guest.wait_replies(40_000))
    guest.execute("redis-cli shutdown nosave")
    return {"ticks": ticks, "unit": "request", "clients": CLIENTS, "replies": 1}


def nginx(guest, record):
    """The clients fetch the default page, and nginx logs each request."""
    request = b"GET / HTTP/1.1\r\nHost: guest\r\n\r\n"
    guest.execute("echo 'keepalive_requests 1000000;' "
                  ">/etc/nginx/conf.d/native.conf && systemctl restart nginx")
    with clients(80, lambda: request, b"</html>\n", 3000):
        ticks = record(lambda: guest.wait_replies(30_000))
    return {"ticks": ticks, "unit": "request", "clients": CLIENTS, "replies": 1}


def compiler(guest, record):
    runs = 3
    guest.execute(f"cat >workload.c <<'END'\n{modes.SOURCE.read_text()}\n"
                  f"END\n{COMPILE}")
    ticks = record(lambda: guest.execute(" && ".join([COMPILE] * runs)))
    return {"ticks": ticks, "unit": "program", "operations": runs}


PROGRAMS = {each.__name__: each for each in (pgbench, redis, nginx, compiler)}


@contextlib.contextmanager
def recorder(emulator):
    """Boots the guest, and yields a function that records one of the PROGRAMS.

    That fills a directory, and returns the description of the trace.
    """
    def record(name, directory):
        print(f"recording {name}", file=sys.stderr)
        return PROGRAMS[name](guest, functools.partial(guest.record, directory))

    # This may download, which the network namespace would prevent.
    debian = postgres.guest()
    with tempfile.TemporaryDirectory() as work, network.namespace():
        modes.make_network(link_mbit=0)
        guest = Guest(work, emulator, debian)
        try:
            with guest.running(STEP_S):
                guest.execute("systemctl is-system-running --wait || :")
                yield record
        finally:
            guest.end()
