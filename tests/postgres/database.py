# SPDX-License-Identifier: GPL-2.0-or-later
"""The database's clients, outside the nodes: pgbench, and a ledger of rows
that the guest has said are committed. Debian's own programs, whose TCP is as
the kernel has it."""

import contextlib
import re
import signal
import subprocess
import threading
import time

from kmrtest.lab import base

HOST = base.address("guest", 50)
ANSWER_S = 120       # for a row: longer than any fault may last
ROWS_A_SECOND = 20


def command(folder, program, *words):
    return [base.HERE + "/lab", "client", f"{folder}/client/{program}",
            "-h", HOST, "-U", "postgres", *words]


def query(folder, text):
    """Its answer, a line a row; a new connection."""
    done = subprocess.run(command(folder, "psql", "-qAtX", "-c", text, "bench"),
                          stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, timeout=ANSWER_S, check=False)
    if done.returncode != 0:
        raise base.LabError(f"psql: {done.stderr.strip()}")
    return done.stdout.strip()


def is_up(folder):
    with contextlib.suppress(base.LabError, subprocess.TimeoutExpired):
        return query(folder, "SELECT 1") == "1"
    return False


class Bench:
    """pgbench with four connections, each of which ends pgbench if it breaks:
    it never connects again."""

    def __init__(self, folder):
        self.prefix = f"{base.RECORDS}/pgbench"
        self.said = f"{self.prefix}.out"
        with open(self.said, "w", encoding="utf-8") as out:
            self.child = subprocess.Popen(
                command(folder, "pgbench", "-n", "-c", "4", "-T", "86400",
                        "-l", "--log-prefix", self.prefix, "bench"),
                stdin=subprocess.DEVNULL, stdout=out, stderr=out)
        base.remember("pgbench", self.child.pid)

    def stop(self):
        """By its own alarm, so that it finishes what it has begun and says
        what it did. [(ended, lasted)], in seconds, of each transaction."""
        self.child.send_signal(signal.SIGALRM)
        try:
            self.child.wait(ANSWER_S)
        except subprocess.TimeoutExpired:
            raise base.LabError("pgbench does not come to an end") from None
        base.forget("pgbench")
        found = []
        with open(f"{self.prefix}.{self.child.pid}", encoding="utf-8") as file:
            for line in file:
                words = line.split()
                found.append((int(words[4]) + int(words[5]) / 1e6,
                              int(words[2]) / 1e6))
        return sorted(found)

    def report(self):
        with open(self.said, encoding="utf-8") as file:
            return file.read()

    def failed(self):
        """How many transactions, as it says; None: it did not get so far."""
        found = re.search(r"failed transactions: (\d+)", self.report())
        return int(found[1]) if found and self.child.returncode == 0 else None


class Ledger(threading.Thread):
    """One row after another over one connection. A row counts when the guest
    has answered that it is committed."""

    def __init__(self, folder):
        super().__init__(daemon=True)
        self.child = subprocess.Popen(
            command(folder, "psql", "-qAtX", "-v", "ON_ERROR_STOP=1", "bench"),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, bufsize=1)
        base.remember("ledger", self.child.pid)
        self.rows = []       # when each was answered
        self.servers = set()  # the processes that answered
        self.problem = None
        self.ending = False

    def run(self):
        number = 0
        while not self.ending and not self.problem:
            number += 1
            try:
                self.child.stdin.write(
                    f"INSERT INTO ledger VALUES ({number}) "
                    "RETURNING number, pg_backend_pid();\n")
                answer = self.child.stdout.readline().strip()
            except OSError as wrong:
                answer = str(wrong)
            if re.fullmatch(rf"{number}\|\d+", answer):
                self.rows.append(time.time())
                self.servers.add(answer.split("|")[1])
                time.sleep(1 / ROWS_A_SECOND)
            else:
                self.problem = answer or "the connection ended"

    def since(self, at):
        """Rows that were answered after it."""
        return sum(1 for when in self.rows if when > at)

    def stop(self):
        self.ending = True
        self.join(ANSWER_S)
        if self.is_alive():
            self.problem = f"no answer for {ANSWER_S} s"
        else:
            self.child.stdin.close()
            self.child.wait(ANSWER_S)
        base.end("ledger")
