# SPDX-License-Identifier: GPL-2.0-or-later
"""Two labs, joined by booth as in docs/experimental.md.

A router connects their storage links, and runs booth's arbitrator. The copies
are in directories that all nodes see. An unreachable one hangs, as NFS would.
"""

import contextlib
import datetime
import importlib
import os
import re
import sys
import tempfile
from pathlib import Path
from unittest import mock

import kmrtest
from kmrtest.lab import base

ROOT = Path("/srv")  # The sandbox's mount namespace hides what we mount here.
PRELOAD = f"LD_PRELOAD={ROOT}/netlink-done.so"
CONFIG = f"""authfile = {ROOT}/booth.key
site = 10.78.1.100
site = 10.78.2.100
arbitrator = 10.78.3.1
"""
BOOTH = """
pcs resource create booth-ip ocf:heartbeat:IPaddr2 ip={}.100 cidr_netmask=24 \\
    nic=storage --group booth
pcs resource create booth-site ocf:pacemaker:booth-site --group booth"""
MODULES = ("backups", "base", "cluster", "disks", "evidence", "faults",
           "ledger", "net", "nfs", "pacemaker", "pair", "postgres",
           "protected", "tpm_vm")


class Site:
    """One lab. It has its own import of each of the MODULES, by that name."""

    def __init__(self, number):
        self.name = f"site{number}"
        self.subnet = f"10.78.{number}"
        self.incoming = ROOT / self.name
        self.outgoing = ROOT / f"from-{self.name}"
        self.variables = {"KEMARI_LAB": os.environ["KEMARI_LAB"] + self.name}
        # The modules take the lab's paths from the environment at their import.
        with mock.patch.dict(os.environ, self.variables), \
                mock.patch.dict(sys.modules), mock.patch.object(kmrtest, "lab"):
            for name in list(sys.modules):
                if name.startswith("kmrtest.lab"):
                    del sys.modules[name]
            for name in MODULES:
                setattr(self, name,
                        importlib.import_module(f"kmrtest.lab.{name}"))

    def up(self, options=None):
        options = dict(options or self.ledger.LAB_OPTIONS)
        del options["why"]
        self.incoming.mkdir()
        with mock.patch.dict(os.environ, self.variables):
            self.cluster.up(self.cluster.Options(**options))
        for node in self.base.nodes():
            self.add_route(node)
            self.pair.on(node, "cp", f"{ROOT}/booth.conf", "/etc/booth")
            for name in "booth", "boothd":
                self.faults.install_wrapper(
                    node, name,
                    f'#!/bin/sh\n{PRELOAD} exec /usr/sbin/{name} "$@"')
        self.pair.shell("node2", BOOTH.format(self.subnet))

    def add_route(self, node):
        self.pair.shell(node, f"""
            ip address add {self.subnet}.1{base.number_of(node)}/24 dev storage
            ip route add 10.78.0.0/16 via {self.subnet}.1""")

    def wait_for_booth(self):
        self.pair.wait_for_output("node1", "timeout 5 booth list", "ticket:")

    def power_off(self):
        self.faults.blackout(*self.base.nodes())

    def power_on(self):
        for node in self.base.nodes():
            self.faults.power_on(node)
            self.add_route(node)
        self.cluster.wait_for_cluster()
        self.wait_for_booth()

    def node(self, vm):
        """Returns the node that runs the VM, or else node1."""
        status = self.pair.status(vm)
        return status["primary"]["node"] if status else "node1"

    def run(self, action, vm, options="", status=0, text=""):
        """Runs `kemarictl site`, checks its result, and returns its output."""
        __tracebackhide__ = True
        command = f"site {action} {vm} {options}"
        done = self.cluster.in_node(self.node(vm), "kemarictl",
                                    *command.split())
        printed = done.stdout + done.stderr
        print(f"{datetime.datetime.now():%T} {self.name}# {command}\n{printed}")
        assert done.returncode == status and text in printed, printed
        return printed

    def set_up(self, vm):
        self.run("setup", vm, f"{self.incoming} {self.outgoing}")

    def timer(self):
        """Runs kemari-site.service on each node, and returns all output."""
        unit = Path(os.environ["KEMARI_BUILD"],
                    "cluster-configs/kemari-site.service").read_text()
        command = re.search("ExecStart=(.*)", unit)[1]
        printed = "".join(self.pair.output(node, command)
                          for node in self.base.nodes())
        print(f"{self.name}# {command}\n{printed}")
        return printed

    def copies(self, vm):
        """Returns the complete copies that have arrived, oldest first."""
        return sorted(path for path in self.incoming.glob(f"{vm}/*/*")
                      if path.name.endswith(("-full", "-inc")))

    def has_ticket(self, vm):
        return "true" in self.pair.output("node1",
                                          f"crm_ticket -t {vm} -G granted")


class Sites:
    def __init__(self):
        self.first, self.second = Site(1), Site(2)
        self.directory = None  # It is mounted at ROOT.

    def __iter__(self):
        return iter((self.first, self.second))

    def start_router(self):
        net, lab = self.first.net, self.first.base
        net.start_empty(["router"])
        for site in self:
            site.net.ip_batch("switch", [
                f"link add wan type veth peer name {site.name} "
                f"netns {lab.pid_of('router')}",
                "link set wan master br-storage up"])
            net.ip_batch("router", [
                f"address add {site.subnet}.1/24 dev {site.name}",
                f"link set {site.name} up"])
        net.ip_batch("router", ["link set lo up",
                                "address add 10.78.3.1/32 dev lo"])
        base.run([*net.namespace("router"), "sysctl", "net.ipv4.ip_forward=1"])
        lab.start("arbitrator", [
            *net.namespace("router"), "env", PRELOAD, "boothd", "daemon", "-SD",
            "-c", ROOT / "booth.conf", "-l", ROOT / "arbitrator.pid"])

    def connect(self, up=True):
        """Connects the first site to the rest of the world, or isolates it."""
        self.first.net.ip_batch("switch",
                                [f"link set wan {'up' if up else 'down'}"])
        for site, peer in zip(self, (self.second, self.first)):
            site.outgoing.unlink(missing_ok=True)
            site.outgoing.symlink_to(peer.incoming if up else ROOT / "hung")

    def keep_evidence(self, logs):
        for site in self:
            site.evidence.save(logs / site.name)
        return "\n".join(site.evidence.summary() for site in self)


def _write_files(vms):
    ROOT.chmod(0o755)
    base.run(["cc", "-shared", "-fPIC", "-o", ROOT / "netlink-done.so",
              f"{base.HERE}/node/netlink-done.c"])
    base.run(["booth-keygen", ROOT / "booth.key"])
    (ROOT / "booth.conf").write_text(CONFIG + "".join(
        f'ticket = "{vm}"\n    mode = manual\n' for vm in vms))
    for vm in vms:
        (ROOT / "hung" / vm).mkdir(parents=True)
        os.mkfifo(ROOT / "hung" / vm / "site.json")


@contextlib.contextmanager
def running(*vms, first_options=None):
    """Yields connected Sites, with a ticket for each of `vms`."""
    sites = Sites()
    with tempfile.TemporaryDirectory() as path, contextlib.ExitStack() as stack:
        base.run(["mount", "--bind", path, ROOT])
        stack.callback(base.run, ["umount", "--lazy", ROOT])
        sites.directory = path
        _write_files(vms)
        for site, options in zip(sites, (first_options, None)):
            stack.callback(site.cluster.down)
            site.up(options)
        sites.start_router()
        sites.connect()
        for site in sites:
            site.wait_for_booth()
        yield sites


def reported_time(printed):
    """Returns the Unix time up to which a promotion promises all writes."""
    return datetime.datetime.strptime(
        re.search(r"all writes up to (.*) \(", printed)[1],
        "%Y-%m-%d %H:%M:%S %z").timestamp()
