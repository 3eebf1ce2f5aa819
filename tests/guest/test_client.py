# SPDX-License-Identifier: GPL-2.0-or-later
"""Shows that the workload's client finds each kind of fault.

The real workload runs on a file. fault_proxy.py injects the faults.
"""

import json
import re
import sys
from pathlib import Path

import pytest

from kmrtest.component import TIMEOUT, cases, program, run
from kmrtest.wait import assert_stays, wait_for

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

WORKLOAD_PORT, PROXY_PORT = 7000, 7001
COUNTERS = ("unanswered", "unverified", "lost", "duplicated", "resets",
            "clock_backwards", "reboots", "early", "guest_errors",
            "protocol_errors")
COUNTER_OF_FAULT = {
    "reset": "resets", "silence": "unanswered", "forget": "unanswered",
    "reboot": "reboots", "clock": "clock_backwards",
    "wall-clock": "clock_backwards", "early": "early", "lost-disk": "lost",
    "lost-memory": "lost", "wrong-value": "lost", "guest-lost": "lost",
    "guest-memory": "guest_errors", "twice": "duplicated",
    "reply-twice": "duplicated",
}
# Requests have a payload of 100 bytes, so only bare ACKs pass.
DROP_REQUESTS = f"""table ip outage {{
    chain in {{
        type filter hook input priority 0;
        tcp dport {WORKLOAD_PORT} meta length > 150 drop
    }}
}}"""


class Client:
    def __init__(self, spawn, directory):
        self.spawn = spawn
        self.log = directory / "replies"
        self.report = directory / "report.json"
        self.process = None

    def start(self, port, drain_ms=30000):
        self.log.touch()
        self.process = self.spawn(
            program("qualify/workload-client"), "--host", "127.0.0.1", "--port",
            port, "--json", self.report, "--log", self.log, "--connections", 2,
            "--payload", 100, "--connect-ms", 60000, "--drain-ms", drain_ms)

    def wait_replies(self, count):
        goal = self.log.read_text().count("\n") + count
        wait_for(f"{count} more replies",
                 lambda: self.log.read_text().count("\n") > goal, TIMEOUT)

    def finish(self):
        """Stops the client and returns the fault counters that are not 0."""
        status = self.process.stop()
        report = json.loads(self.report.read_text())
        faults = {name: report[name] for name in COUNTERS if report[name]}
        assert report["acknowledged"] >= 40
        assert (status, report["good"]) == ((1, False) if faults else (0, True))
        return faults


@pytest.fixture
def client(isolated, spawn, workdir):
    return Client(spawn, workdir)


@pytest.fixture
def start_workload(isolated, spawn, workdir):
    def start(*options):
        run("truncate", "--size=32M", workdir / "disk")
        spawn(program("qualify/workload-init"),
              f"workload.port={WORKLOAD_PORT}",
              f"workload.disk={workdir}/disk", *options).wait_output("ready")

    return start


@pytest.fixture
def faults_with(start_workload, client, spawn):
    """Runs the client until the proxy has injected a fault at request 40."""
    def inject(fault):
        start_workload()
        proxy = spawn(sys.executable,
                      Path(__file__).with_name("fault_proxy.py"),
                      PROXY_PORT, WORKLOAD_PORT, fault)
        proxy.wait_output("ready")
        never_drains = COUNTER_OF_FAULT.get(fault) == "unanswered"
        client.start(PROXY_PORT, drain_ms=1000 if never_drains else 30000)
        proxy.wait_output("reply 39", count=2)
        # The client ends with the last reply that it expects.
        is_late = fault in ("silence", "twice", "reply-twice")
        proxy.wait_output("request 41" if is_late else "request 40")
        return client.finish()

    return inject


def test_transparent_proxy_is_no_fault(faults_with):
    assert faults_with("none") == {}


@pytest.mark.parametrize("fault", COUNTER_OF_FAULT)
def test_fault_is_detected(faults_with, fault):
    assert COUNTER_OF_FAULT[fault] in faults_with(fault)


def test_wrapped_ring_is_no_loss(start_workload, client):
    """Each of the two connections has a ring of 128 blocks on the disk."""
    start_workload("workload.writers=1", "workload.load=mem:4")
    client.start(WORKLOAD_PORT)
    client.wait_replies(300)
    assert client.finish() == {}


def test_client_waits_for_slow_boot(start_workload, client):
    client.start(WORKLOAD_PORT, drain_ms=10000)
    assert_stays("the client outlasts its default timeout of 10 s",
                 lambda: client.process.poll() is None, 11)
    start_workload()
    client.wait_replies(40)
    assert client.finish() == {}


def test_client_outlasts_tcp_retry_limit(start_workload, client):
    def both_have_retried_six_times():
        sockets = run("ss", "-tinoH", "dport", "=", f":{WORKLOAD_PORT}")
        return sum(int(count) >= 6
                   for count in re.findall(r"backoff:(\d+)", sockets)) == 2

    Path("/proc/sys/net/ipv4/tcp_retries2").write_text("3")
    start_workload()
    client.start(WORKLOAD_PORT)
    client.wait_replies(20)
    run("nft", "-f", "-", input=DROP_REQUESTS)
    wait_for("six retransmissions", both_have_retried_six_times, TIMEOUT, 0.3)
    run("nft", "delete", "table", "ip", "outage")
    client.wait_replies(20)
    assert client.finish() == {}


@cases("fault_us, expected",
       before_gap=(1150000, "302.0 1198000 1500000"),
       within_gap=(1250000, "302.0 1198000 1500000"),
       after_gap=(1510000, "2.0 1508000 1510000"),
       long_gap=(9000000, "16502.0 13498000 30000000"),
       after_last_reply=(50000000, ""))
def test_blackout_is_longest_gap_within_10_s(workdir, fault_us, expected):
    replies = [*range(1000000, 1200000, 2000), *range(1500000, 13500000, 2000),
               30000000, 40000000]
    log = workdir / "replies"
    log.write_text("".join(f"{us} {n} 0\n" for n, us in enumerate(replies)))
    assert run(program("qualify/workload-client"), "blackout", "--log", log,
               "--at", fault_us, status=None, stderr=None).strip() == expected
