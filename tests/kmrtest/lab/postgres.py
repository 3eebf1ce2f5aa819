# SPDX-License-Identifier: GPL-2.0-or-later
"""A Debian guest with PostgreSQL, and ordinary clients outside the nodes."""

import functools
import itertools
import math
import re
import signal
import subprocess
import threading
import time
from pathlib import Path

from kmrtest import build
from kmrtest.lab import base, disks, net, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import wait_for

ADDRESS = base.address("guest", 50)
CMDLINE = ("console=ttyS0 no_timer_check root=/dev/vda net.ifnames=0 "
           f"ip={ADDRESS}::"
           f"{base.address('guest', 200)}:255.255.255.0::eth0:none")
TIMEOUT = 120
CONSOLE = "/var/log/libvirt/qemu/vm0-console.log"
# A skew of the clock is an error. Linux also gives up the TSC if the emulated
# HPET has a "read-back delay" of about 0.1 ms, which a busy machine causes.
KERNEL_ERROR = (r"BUG:|Call Trace|I/O error|EXT4-fs (error|warning)|Oops|"
                r"soft lockup|rcu: INFO|"
                r"clocksource: (?!.*read-back delay).*unstable")
# The test connects while the server is starting up.
SERVER_ERROR = r" (WARNING|ERROR|FATAL|PANIC): (?!.*is starting up)"
SERVER_LOG = """SELECT pg_read_file('/var/log/postgresql/' || name)
                FROM pg_ls_dir('/var/log/postgresql') AS name"""


@functools.cache
def guest():
    """Returns the directory with the guest and its client programs."""
    return Path(subprocess.check_output([build.TESTS / "guest/debian"],
                                        text=True).strip())


def command(program, *options, address=ADDRESS):
    return [*net.namespace("client"), guest() / "client" / program,
            "-h", address, "-U", "postgres", *options, "bench"]


def query(sql):
    return base.run(command("psql", "-qAtX", "-c", sql), text="",
                    timeout=TIMEOUT).stdout.strip()


def is_up():
    try:
        return query("SELECT 1") == "1"
    except (base.LabError, subprocess.TimeoutExpired):
        return False


def identity():
    """Returns a value that changes if the guest or the server restarts."""
    return query("SELECT pg_postmaster_start_time(), "
                 "pg_read_file('/proc/sys/kernel/random/boot_id')")


def shell(script, timeout=TIMEOUT):
    """Runs a script as the guest's root, and returns its output.

    The guest needs the kernel parameter systemd.wants=shell.socket.
    """
    output = base.run(
        [*net.namespace("client"), "busybox", "nc", ADDRESS, "7000"],
        text=f"set -e\n{script}\necho done\n", timeout=timeout).stdout
    assert output.endswith("done\n"), f"{script}: {output}"
    return output.removesuffix("done\n").strip()


def grep(pattern, text):
    return [line for line in text.splitlines() if re.search(pattern, line)]


def logged_errors():
    """Returns the errors that the server and the kernel have logged."""
    server_log = query(SERVER_LOG)
    assert "ready to accept connections" in server_log
    errors = grep(SERVER_ERROR, server_log)
    for node in base.nodes():
        console = pair.shell(node, f"[ ! -e {CONSOLE} ] || cat {CONSOLE}")
        errors += grep(KERNEL_ERROR, console)
    return errors


def assert_balanced():
    """Asserts that no transaction of pgbench is applied only in part."""
    sums = query("""
        SELECT (SELECT sum(delta) FROM pgbench_history),
               (SELECT sum(abalance) FROM pgbench_accounts),
               (SELECT sum(tbalance) FROM pgbench_tellers),
               (SELECT sum(bbalance) FROM pgbench_branches)""").split("|")
    assert len(set(sums)) == 1, f"the balances differ: {sums}"


class Pgbench:
    """Runs pgbench with four connections. It fails if one of them breaks."""

    def __init__(self, *options):
        self.earlier = int(query("SELECT count(*) FROM pgbench_history"))
        self.prefix = f"{base.RECORDS}/pgbench"
        self.commit_times = []
        self.child = subprocess.Popen(
            command("pgbench", "-n", "-c", "4", "-T", "86400", "-l",
                    "--log-prefix", self.prefix, *options),
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True)
        base.remember("pgbench", self.child.pid)
        wait_for("the first transactions of pgbench", lambda: int(query(
            "SELECT count(*) FROM pgbench_history")) > self.earlier, TIMEOUT, 1)

    def verify(self):
        """Stops pgbench. Asserts that each transaction was applied once."""
        # On its own alarm, pgbench finishes its transactions and reports.
        self.child.send_signal(signal.SIGALRM)
        report = self.child.communicate(timeout=TIMEOUT)[0]
        assert self.child.returncode == 0, report
        assert "failed transactions: 0 " in report
        with open(f"{self.prefix}.{self.child.pid}") as log:
            self.commit_times = sorted(int(fields[4]) + int(fields[5]) / 1e6
                                       for fields in map(str.split, log))
        count = int(query("SELECT count(*) FROM pgbench_history"))
        assert count - self.earlier == len(self.commit_times)
        assert_balanced()


class Ledger(threading.Thread):
    """Inserts numbered rows over one connection, and counts the commits."""

    def __init__(self, table="ledger", address=ADDRESS, interval=0.05):
        super().__init__(daemon=True)
        self.table = table
        self.interval = interval
        self.rows = int(query(f"SELECT count(*) FROM {table}"))
        self.backends = set()
        self.commit_times = {}  # by row, as time.time()
        self.error = None
        self.stopping = threading.Event()
        self.child = subprocess.Popen(
            command("psql", "-qAtX", "-v", "ON_ERROR_STOP=1", address=address),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, bufsize=1)
        base.remember(table, self.child.pid)

    def run(self):
        while not self.stopping.wait(self.interval):
            number = self.rows + 1
            try:
                self.child.stdin.write(
                    f"INSERT INTO {self.table} VALUES ({number}) "
                    "RETURNING number, pg_backend_pid();\n")
                answer = self.child.stdout.readline().strip()
            except OSError as error:
                answer = str(error)
            if not (match := re.fullmatch(rf"{number}\|(\d+)", answer)):
                self.error = answer or "the connection was closed"
                return
            self.backends.add(match[1])
            self.commit_times[number] = time.time()
            self.rows = number

    def wait_for_commits(self, count=20):
        wanted = self.rows + count
        wait_for("commits", lambda: self.error or self.rows > wanted, TIMEOUT)
        assert not self.error

    def verify(self):
        """Stops. Asserts that each acknowledged row exists exactly once."""
        self.stopping.set()
        self.join(TIMEOUT)
        assert not self.is_alive(), "the last INSERT has no answer"
        assert not self.error
        self.child.communicate(timeout=TIMEOUT)
        assert len(self.backends) == 1
        assert query("SELECT count(*), min(number), max(number) "
                     f"FROM {self.table}") == f"{self.rows}|1|{self.rows}"


class Clients:
    """Runs pgbench and a Ledger, in place of the test workload's Client."""

    def __init__(self, vm, pgbench_options=()):
        self.pgbench = Pgbench(*pgbench_options)
        self.ledger = Ledger()

    def start(self):
        self.ledger.start()
        self.wait_for_answers()

    def wait_for_answers(self):
        self.ledger.wait_for_commits()

    def verify(self):
        self.ledger.verify()
        self.pgbench.verify()

    def longest_gap_ms(self, begin=0, end=math.inf):
        """Considers the gaps that overlap a period of time.time()."""
        return round(1000 * max(
            after - before for before, after
            in itertools.pairwise(self.pgbench.commit_times)
            if after > begin and before < end))


class PostgresVM(ProtectedVM):
    """Replaces the lab's guest. Its name, address and disk stay the same."""

    client_class = Clients
    elements = {}  # A subclass can replace the text of these XML elements,
    devices = ""  # and add this XML to <devices>.

    def create(self, command):
        domain = pair.on("node1", "cat", "/etc/kemari/vm0.xml")
        for tag, value in {"memory unit='MiB'": 512, "cmdline": CMDLINE,
                           "kernel": guest() / "vmlinuz",
                           "initrd": guest() / "initrd",
                           **self.elements}.items():
            domain, count = re.subn(f"<{tag}>.*?<", f"<{tag}>{value}<", domain)
            assert count == 1, f"vm0.xml has no <{tag}>"
        domain = domain.replace("</devices>", self.devices + "</devices>")
        for node in base.nodes():
            pair.on(node, "sh", "-c", 'printf %s "$0" >/etc/kemari/vm0.xml',
                    domain)
        image = guest() / "disk"
        if self.kind == "replicated":
            for node in base.nodes():
                disks.add_replica(node, size=str(image.stat().st_size))
            pair.on("node1", "qemu-img", "convert", "-O", "qcow2", str(image),
                    disks.image("node1"))
            self.create_resource(command)
        else:
            base.run(["cp", "--sparse=always", image, base.DATA + "/disks/vm0"])
            super().create(command)
        wait_for("the database", is_up, 600, 1)
        self.identity = identity()
