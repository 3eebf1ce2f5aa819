# SPDX-License-Identifier: GPL-2.0-or-later
"""A cluster of corosync and kemarid alone, which starts in about a second.

Each node has its own network, mount and PID namespaces. Call this inside
component.isolated(), or in other namespaces that may be changed.
"""

import json
import os
import signal
import subprocess
import time
from pathlib import Path

from kmrtest import build
from kmrtest.component import TIMEOUT, children, run
from kmrtest.wait import wait_for

COROSYNC_CONF = """
totem {{
    version: 2
    cluster_name: kemari
    token: 1000
    token_coefficient: 0
    keyfile: {key}
    interface {{
        linknumber: 0
        knet_ping_interval: 100
        knet_ping_timeout: 1000
        knet_pong_count: 1
    }}
}}
system {{
    sched_rr: no
    move_to_root_cgroup: no
}}
quorum {{
    provider: corosync_votequorum
}}
logging {{
    to_stderr: yes
    to_syslog: no
}}
nodelist {{
{nodes}}}
"""
NODE = """    node {{
        ring0_addr: 10.78.0.{0}
        name: node{0}
        nodeid: {0}
    }}
"""
BOOT = """
mount -t tmpfs run /run; mount -t tmpfs shm /dev/shm
mount -t tmpfs lib /var/lib; mkdir /var/lib/corosync /var/lib/kemari
mount --bind "$0" /var/lib/kemari
hostname "$1"; ip link set lo up
echo booted; while sleep 1000; do :; done"""
DAY_US = 86400 * 10**6
# These are the events of one failover: the seconds since the failure, the
# index of the node (old owner, new owner, new standby), from, to, the reason,
# and the index of the object.
FAILOVER = (
    (0, 1, "SYNCHRONIZED", "PRIMARY_LOST", "the primary is silent", 0),
    (.1, 1, "PRIMARY_LOST", "CLAIMED", "the record names this node", 0),
    (.15, 1, "CLAIMED", "TAKING_OVER", "no earlier owner writes", None),
    (.2, 1, "TAKING_OVER", "DEGRADED", "took over, the guest runs", None),
    (.3, 1, "DEGRADED", "INVITING", "a standby is started", None),
    (.4, 2, "IDLE", "STANDBY_STARTING", "invited", None),
    (1, 1, "INVITING", "SYNCING", "the standby is ready", None),
    (9, 2, "STANDBY_SYNCING", "SYNCHRONIZED", "it has a checkpoint", None),
    (9.1, 1, "SYNCING", "IN_SYNC", "the checkpoint is acknowledged", None),
    (9.2, 1, "IN_SYNC", "PROTECTED", "the record names the standby", 2),
)
DETAILS = {"INVITING", "STANDBY_STARTING", "SYNCING", "IN_SYNC", "scheduled"}


def history_line(time_us, vm, node, old, new, reason, about="", version=1):
    """Returns a line as kemarid/state/history_line.h describes it."""
    text = (f"{version}\t{time_us:016}\t{vm}\t{node}\t0\t{old}\t{new}\t0\t"
            f"{reason}\t{about}").encode()
    digest = 0xcbf29ce484222325
    for byte in text:
        digest = (digest ^ byte) * 0x100000001b3 % 2**64
    return b"%016x\t%s\n" % (digest, text)


def write_history(directory, events):
    """Stores events, which are the arguments of history_line()."""
    files = {}
    for event in events:
        name = time.strftime("%F", time.gmtime(event[0] // 10**6))
        files.setdefault(name + ".details" * (event[4] in DETAILS),
                         []).append(history_line(*event))
    directory.mkdir(parents=True, exist_ok=True)
    for name, lines in files.items():
        with open(directory / name, "ab") as file:
            file.writelines(lines)


def failover_events(time_us, vm, count):
    """Yields the events of a VM's failover number `count`, on three nodes."""
    names = [f"node{(count + index) % 3 + 1}" for index in range(3)]
    for seconds, node, old, new, reason, about in FAILOVER:
        yield (time_us + int(seconds * 1e6), vm, names[node], old, new, reason,
               "" if about is None else names[about])


class Node:
    def __init__(self, number, directory):
        self.number = number
        self.name = f"node{number}"
        self.directory = directory
        self.disk = directory / self.name
        self.history = self.disk / "history"
        self.log = directory / f"{self.name}.txt"
        self.config = directory / f"{self.name}.conf"
        self.install(build.stage())
        self.environment = {}
        self.holder = self.init = self.kemarid = None
        self.processes = []
        self.disk.mkdir()
        self.configure()

    def install(self, stage):
        """Selects the programs that are started from now on."""
        self.path = f"{stage}/usr/sbin:{stage}/usr/bin:{os.environ['PATH']}"

    def configure(self, text=""):
        self.config.write_text(f"[node]\nname = {self.name}\n{text}\n")
        if self.holder:
            os.kill(self.pid(), signal.SIGHUP)

    def enter(self, *command):
        return ["nsenter", "-t", self.init, "-m", "-n", "-p", "-u", "env",
                f"PATH={self.path}", *map(str, command)]

    def spawn(self, *command):
        with open(self.log, "a") as log:
            self.processes.append(subprocess.Popen(
                self.enter(*command), stdin=subprocess.DEVNULL, stdout=log,
                stderr=log))
        return self.processes[-1]

    def boot(self):
        self.holder = subprocess.Popen(
            ["unshare", "--mount", "--net", "--uts", "--pid", "--mount-proc",
             "--kill-child", "sh", "-ec", BOOT, self.disk, self.name],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        assert self.holder.stdout.readline()
        self.init, = children(self.holder.pid)
        run("ip", "link", "add", self.name, "master", "switch", "up", "type",
            "veth", "peer", "eth0", "netns", self.init)
        self.run("sh", "-ec", f"ip address add 10.78.0.{self.number}/24 dev "
                 "eth0; ip link set eth0 up")
        self.spawn("corosync", "-f", "-c", self.directory / "corosync.conf")
        wait_for("corosync to answer", lambda: "node1" in self.run(
            "corosync-cmapctl", "nodelist", status=None), TIMEOUT, 0.05)
        self.start_kemarid()

    def start_kemarid(self):
        self.kemarid = self.spawn(
            *map("=".join, self.environment.items()),
            "kemarid", "-f", "-c", self.config)
        wait_for("kemarid to answer", lambda: "nodes" in self.run(
            "kemarictl", "status", "--output-as=json", status=None), TIMEOUT,
            0.05)

    def pid(self):
        return int(children(self.kemarid.pid)[0])

    def stop_kemarid(self, number=signal.SIGTERM):
        os.kill(self.pid(), number)
        return self.kemarid.wait(TIMEOUT)

    def cut_power(self):
        if self.holder:
            run("ip", "link", "delete", self.name)
            os.kill(int(self.init), signal.SIGKILL)
            for process in *self.processes, self.holder:
                process.wait(TIMEOUT)
            self.holder.stdout.close()
        self.holder, self.processes = None, []

    def run(self, *command, **options):
        __tracebackhide__ = True
        return run(*self.enter(*command), timeout=TIMEOUT, **options)

    def json(self, *arguments):
        return json.loads(self.run("kemarictl", "--output-as=json", *arguments,
                                   stderr=subprocess.DEVNULL))

    def record(self, vm, old, new, reason="a test", about=""):
        """Adds an event, as if this node's kemarid had seen it."""
        self.run("kemarictl", "request",
                 input=json.dumps(["record", old, new, vm, about, reason]))

    def incidents(self, *kinds):
        return [each for each in self.json("events", "--incidents",
                                           "--since=1000d")
                if not kinds or each["kind"] in kinds]


class Cluster(list):
    """The nodes, which are powered off at first."""

    def __init__(self, directory: Path, count=3):
        numbers = range(1, count + 1)
        super().__init__(Node(number, directory) for number in numbers)
        (directory / "authkey").write_bytes(os.urandom(256))
        (directory / "corosync.conf").write_text(COROSYNC_CONF.format(
            key=directory / "authkey",
            nodes="".join(map(NODE.format, numbers))))
        run("ip", "link", "add", "switch", "up", "type", "bridge")

    def __enter__(self):
        return self

    def __exit__(self, *exception):
        self.cut_power()
        run("ip", "link", "delete", "switch")

    def cut_power(self):
        for node in self:
            node.cut_power()

    def boot(self, *nodes):
        """Boots some or all nodes, and waits until each knows the others."""
        for node in nodes or self:
            node.boot()
        self.wait_joined()

    def wait_joined(self):
        powered = [node for node in self if node.holder]
        wait_for("the daemons to find each other", lambda: all(
            len(node.json("status")["nodes"]) == len(powered)
            for node in powered), TIMEOUT, 0.1)

    def fail_over(self, vm, owner, standby):
        """Records a takeover, in which neither node has to fail."""
        for _, _, old, new, reason, about in FAILOVER[:4]:
            standby.record(vm, old, new, reason, owner.name * (about == 0))
