# SPDX-License-Identifier: GPL-2.0-or-later
"""A Debian guest with PostgreSQL, and ordinary clients outside the nodes."""

import functools
import itertools
import re
import signal
import subprocess
import threading
from pathlib import Path

from kmrtest import build
from kmrtest.lab import base, net, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import wait_for

ADDRESS = base.address("guest", 50)
CMDLINE = (f"console=ttyS0 root=/dev/vda net.ifnames=0 ip={ADDRESS}::"
           f"{base.address('guest', 200)}:255.255.255.0::eth0:none")
TIMEOUT = 120


@functools.cache
def guest():
    """Returns the directory with the guest and its client programs."""
    return Path(subprocess.check_output([build.TESTS / "guest/debian"],
                                        text=True).strip())


def command(program, *options):
    return [*net.namespace("client"), guest() / "client" / program,
            "-h", ADDRESS, "-U", "postgres", *options, "bench"]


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


class Pgbench:
    """Runs pgbench with four connections. It fails if one of them breaks."""

    def __init__(self):
        self.earlier = int(query("SELECT count(*) FROM pgbench_history"))
        self.prefix = f"{base.RECORDS}/pgbench"
        self.commit_times = []
        self.child = subprocess.Popen(
            command("pgbench", "-n", "-c", "4", "-T", "86400", "-l",
                    "--log-prefix", self.prefix),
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
        count, *sums = map(int, query("""
            SELECT (SELECT count(*) FROM pgbench_history),
                   (SELECT sum(delta) FROM pgbench_history),
                   (SELECT sum(abalance) FROM pgbench_accounts),
                   (SELECT sum(tbalance) FROM pgbench_tellers),
                   (SELECT sum(bbalance) FROM pgbench_branches)""").split("|"))
        assert count - self.earlier == len(self.commit_times)
        assert len(set(sums)) == 1, f"the balances differ: {sums}"


class Ledger(threading.Thread):
    """Inserts numbered rows over one connection, and counts the commits."""

    def __init__(self):
        super().__init__(daemon=True)
        self.rows = int(query("SELECT count(*) FROM ledger"))
        self.backends = set()
        self.error = None
        self.stopping = threading.Event()
        self.child = subprocess.Popen(
            command("psql", "-qAtX", "-v", "ON_ERROR_STOP=1"),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, bufsize=1)
        base.remember("ledger", self.child.pid)

    def run(self):
        while not self.stopping.wait(0.05):
            number = self.rows + 1
            try:
                self.child.stdin.write(f"INSERT INTO ledger VALUES ({number}) "
                                       "RETURNING number, pg_backend_pid();\n")
                answer = self.child.stdout.readline().strip()
            except OSError as error:
                answer = str(error)
            if not (match := re.fullmatch(rf"{number}\|(\d+)", answer)):
                self.error = answer or "the connection was closed"
                return
            self.backends.add(match[1])
            self.rows = number

    def verify(self):
        """Stops. Asserts that each acknowledged row exists exactly once."""
        self.stopping.set()
        self.join(TIMEOUT)
        assert not self.is_alive(), "the last INSERT has no answer"
        assert not self.error
        self.child.communicate(timeout=TIMEOUT)
        assert len(self.backends) == 1
        assert query("SELECT count(*), min(number), max(number) FROM ledger"
                     ) == f"{self.rows}|1|{self.rows}"


class Clients:
    """Runs pgbench and a Ledger, in place of the test workload's Client."""

    def __init__(self, vm):
        self.pgbench = Pgbench()
        self.ledger = Ledger()

    def start(self):
        self.ledger.start()
        self.wait_for_answers()

    def wait_for_answers(self):
        wanted = self.ledger.rows + 20
        wait_for("commits", lambda: self.ledger.error
                 or self.ledger.rows > wanted, TIMEOUT)
        assert not self.ledger.error

    def verify(self):
        self.ledger.verify()
        self.pgbench.verify()

    def longest_gap_ms(self):
        return round(1000 * max(
            after - before for before, after
            in itertools.pairwise(self.pgbench.commit_times)))


class PostgresVM(ProtectedVM):
    """Replaces the lab's guest. Its name, address and disk stay the same."""

    client_class = Clients

    def create(self, command):
        domain = pair.on("node1", "cat", "/etc/kemari/vm0.xml")
        for tag, value in {"memory unit='MiB'": 512, "cmdline": CMDLINE,
                           "kernel": guest() / "vmlinuz",
                           "initrd": guest() / "initrd"}.items():
            domain, count = re.subn(f"<{tag}>.*?<", f"<{tag}>{value}<", domain)
            assert count == 1, f"vm0.xml has no <{tag}>"
        for node in base.nodes():
            pair.on(node, "sh", "-c", 'printf %s "$0" >/etc/kemari/vm0.xml',
                    domain)
        base.run(["cp", "--sparse=always", guest() / "disk",
                  base.DATA + "/disks/vm0"])
        super().create(command)
        wait_for("the database", is_up, 600, 1)
        self.identity = identity()
