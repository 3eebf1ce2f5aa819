# SPDX-License-Identifier: GPL-2.0-or-later
"""Moves a guest with a metered load between two QEMUs, over a slow link."""

import collections
import contextlib
import re
import socket
import subprocess
import tempfile
import time

from bench.common import run, use_tls
from kmrtest.engine import nested, network
from kmrtest.engine.machine import PAGE
from kmrtest.engine.pair import Pair
from kmrtest.engine.testbed import Testbed
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.qmp import QemuError
from kmrtest.wait import wait_for

ADDRESS = "127.0.0.1", 19999
UNSENT_MAX = 64 << 10
TIMEOUT_S = 600
POSTCOPY = "postcopy-ram", "postcopy-preempt"
CAPABILITIES = "x-kemari", "auto-converge", *POSTCOPY

# These are the time in seconds, the bytes on the link, and the guest's totals.
Reading = collections.namedtuple("Reading", "s sent pages loops async_faults")


def limit_link(mbit):
    """Limits only the direction to the target, as on a full-duplex link.

    Each connection has its own queue, as with Debian's default fq_codel, which
    not all test machines have. In a single queue, a requested page would wait
    behind the background transfer.
    """
    # A batch of frames cannot be overtaken, so it must take only about 0.1 ms.
    # An emulated host is too slow for that, and keeps batches of 64 KiB.
    frames = 45 if nested.is_inside() else max(mbit // 120, 1)
    network.ip(f"link set lo mtu 1500 gso_max_segs {frames}",
               "route change local 127.0.0.1 dev lo table local congctl cubic")
    limit = f"ceil {mbit}mbit cburst 128kb quantum 1514"
    commands = ["qdisc add dev lo root handle 1: htb",
                "class add dev lo parent 1: classid 1:1 htb "
                f"rate {mbit}mbit burst 128kb {limit}"]
    # Linux gives the source even ports from 0x8000 on, in small steps.
    for bits in range(0, 0x20, 2):
        queue = f"1:{bits + 2}"
        commands += [f"class add dev lo parent 1:1 classid {queue} htb "
                     f"rate 8kbit {limit}",
                     "filter add dev lo parent 1: protocol ip prio 1 u32 match "
                     f"ip sport {0x8000 | bits} 0x801e flowid {queue}"]
    subprocess.run(["tc", "-batch", "-"], input="\n".join(commands), text=True,
                   check=True)


def sent_bytes():
    """Includes the headers of Ethernet, IP, TCP and TLS."""
    text = run("tc", "-s", "class", "show", "dev", "lo", "classid", "1:1")
    return int(re.search(r"Sent (\d+) bytes", text)[1])


def set_capabilities(machine, *wanted):
    machine.command("migrate-set-capabilities", capabilities=[
        {"capability": name, "state": name in wanted} for name in CAPABILITIES])


class Guest(Pair):
    """Runs the load of qualify/workload/workload_meter.c."""

    poll_s = 0.02
    _load = "0 0"

    def set_load(self, mbit, computes=False):
        """Makes the guest rewrite its memory at `mbit` Mbit/s."""
        self._load = f"{mbit * 1e6 / 8 / PAGE:.0f} {computes:d}"
        self.read()

    def read(self):
        def ask():
            # The bridge may still send datagrams to the previous QEMU.
            link.send(self._load.encode())
            with contextlib.suppress(TimeoutError):
                return link.recv(64)

        with socket.socket(type=socket.SOCK_DGRAM) as link:
            link.connect((network.GUEST_IP, network.WORKLOAD_PORT))
            link.settimeout(5 * self.poll_s)
            totals = wait_for("the guest's meter", ask, TIMEOUT_S, 0).split()
        return Reading(time.monotonic(), sent_bytes(), *map(int, totals))

    def since(self, before):
        return Reading(*(new - old for new, old in zip(self.read(), before)))

    def observe(self, seconds):
        before = self.read()
        time.sleep(seconds)
        return self.since(before)

    def _connect_tuned(self):
        """Uses the socket options of kemarid's post-copy. Returns the URI."""
        with socket.create_server(ADDRESS) as server, \
                socket.create_connection(ADDRESS) as source, \
                server.accept()[0] as target:
            for machine, end in (self.primary, source), (self.standby, target):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT,
                               UNSENT_MAX)
                machine.pass_fd("stream", end)
        return "fd:stream"

    def start_migration(self, *capabilities, tuned=False):
        """Returns the Reading at the start. Only the link limits the rate."""
        self.standby = self.start_peer()
        for machine in self.primary, self.standby:
            set_capabilities(machine, *capabilities)
        use_tls(self.testbed.directory, self.primary, self.standby)
        self.primary.command("migrate-set-parameters", max_bandwidth=0)
        uri = self._connect_tuned() if tuned else "tcp:{}:{}".format(*ADDRESS)
        self.standby.command("migrate-incoming", uri=uri)
        before = self.read()
        self.primary.command("migrate", uri=uri)
        return before

    def wait_migration(self, is_enough=lambda ram: False):
        """Waits for the end, or until `is_enough` accepts QEMU's statistics.

        Returns the source's reply to query-migrate.
        """
        def poll():
            info = self.primary.command("query-migrate", TIMEOUT_S)
            if info["status"] in ("failed", "postcopy-paused"):
                raise QemuError(f"the migration has failed: {info}")
            return (info["status"] in ("completed", "cancelled") or
                    "ram" in info and is_enough(info["ram"])) and info

        return wait_for("the migration", poll, TIMEOUT_S, self.poll_s)

    def finish_migration(self):
        """Returns the number of pages that the target has requested."""
        info = self.wait_migration()
        wait_for("the last page to arrive", lambda: self.standby.command(
            "query-migrate")["status"] == "completed", TIMEOUT_S, self.poll_s)
        self.primary, self.standby = self.standby, self.primary
        self.drop_standby()
        return info["ram"]["postcopy-requests"]


@contextlib.contextmanager
def boot(link_mbit, **config):
    """Yields a Guest. `config` has fields of VmConfig."""
    with tempfile.TemporaryDirectory() as directory, \
            Testbed(directory, VmConfig(board="q35", **config)) as testbed:
        limit_link(link_mbit)
        try:
            yield Guest(testbed)
        except Exception as error:
            for machine in testbed.machines[-2:]:
                error.add_note(machine.summary())
            raise
        if errors := testbed.console_errors():
            raise QemuError(f"the guest has printed an error: {errors[0]}")
