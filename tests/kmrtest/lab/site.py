# SPDX-License-Identifier: GPL-2.0-or-later
"""Many small VMs on three nodes, for a test and for a benchmark."""

import collections
import os
import time

from kmrtest.lab import faults, ledger, pacemaker, pair
from kmrtest.lab.ledger import NODES
from kmrtest.wait import now_us, wait_for

# One update of the CIB is much faster than a pcs command for each VM.
CLONE = """<clone id='{0}-clone'><meta_attributes id='{0}-meta'>
<nvpair id='{0}-1' name='promotable' value='true'/>
<nvpair id='{0}-2' name='notify' value='true'/>
<nvpair id='{0}-3' name='interleave' value='true'/>
<nvpair id='{0}-4' name='failure-timeout' value='60s'/>
<nvpair id='{0}-5' name='resource-stickiness' value='INFINITY'/>
</meta_attributes><primitive id='{0}' class='ocf' provider='kemari' type='vm'>
<instance_attributes id='{0}-parameters'>
<nvpair id='{0}-6' name='config' value='/etc/kemari/{0}.xml'/>
<nvpair id='{0}-7' name='disks' value='replicated'/>
<nvpair id='{0}-8' name='origin' value='{1}'/>
</instance_attributes><operations>
<op id='{0}-9' name='monitor' interval='40s' role='Promoted'/>
<op id='{0}-10' name='demote' interval='0s' timeout='240s'/>
</operations></primitive></clone>"""

STOP_NODE = ("import os, signal, time; print(time.monotonic_ns() // 1000); "
             "os.kill(-1, signal.SIGSTOP)")
STOPPED_S = 2


def timeout_s(count):
    return 30 * max(count, 4)


def statuses():
    node = pair.powered_nodes()[0]
    return (pair.kemarictl(node, "status") or {}).get("pairs", [])


def kemarid_usage(seconds):
    """Returns the share of a core and the memory of the busiest kemarid."""
    def read(node):
        fields = pair.output(node, "read -r pid _ </run/lab/kemarid; "
                             "cat /proc/$pid/stat").split()
        return (time.monotonic(),
                (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK"),
                int(fields[23]) * os.sysconf("SC_PAGESIZE") >> 20)

    before = [read(node) for node in NODES]
    time.sleep(seconds)  # This is the measurement's window.
    after = [read(node) for node in NODES]
    return {"cpu_percent": max(round(100 * (new[1] - old[1])
                                     / (new[0] - old[0]), 2)
                               for old, new in zip(before, after)),
            "resident_mib": max(new[2] for new in after)}


def pairs_on(sides):
    return collections.Counter(node for both in sides.values() for node in both)


class Site:
    """The guests are boot sectors with replicated disks."""

    def __init__(self):
        self.guests = []
        ledger.assemble()
        pair.shell("node1", "crm_attribute -t op_defaults -n timeout -v 240s")

    def add(self, count):
        """Protects further VMs. The nodes take turns as their origin."""
        clones = ""
        for number in range(len(self.guests), len(self.guests) + count):
            guest, origin = ledger.LedgerVM(f"small{number}"), NODES[number % 3]
            guest.size = "17M"
            guest.define()
            for node in NODES:
                guest.create_image(node)
            guest.install(origin)
            self.guests.append(guest)
            clones += CLONE.format(guest.name, origin)
        pair.on("node1", "cibadmin", "--modify", "--scope=resources",
                "--xml-text", f"<resources>{clones}</resources>")

    def wait_protected(self, without=None):
        """Returns each VM's primary and standby, once none is on `without`."""
        def sides():
            found = {vm["name"]: (vm["primary"]["node"], vm["standby"]["node"])
                     for vm in statuses() if vm["state"] == "protected"
                     and vm["primary"] and vm["standby"]}
            return (len(found) == len(self.guests)
                    and not pairs_on(found)[without] and found)

        return wait_for("all VMs to be protected", sides,
                        timeout_s(len(self.guests)), 1)

    def settle(self):
        pacemaker.settle(timeout_s(len(self.guests)))

    def transitions(self, since_us, *phases, node="node1"):
        """Returns the events that enter one of `phases`.

        `node` must have been up since `since_us`. The VMs are asked for one by
        one, because a reply has at most 1000 events.
        """
        return [event for guest in self.guests
                for event in pair.kemarictl(node, "events", guest.name)
                if event["mono_us"] >= since_us and event["to"] in phases]

    def write(self):
        for guest in self.guests:
            guest.write()

    def assert_intact(self, since_us, node="node1"):
        """Asserts that no guest has booted again or lost a write."""
        sides = self.wait_protected()
        assert not self.transitions(since_us, "BOOTING", node=node)
        for guest in self.guests:
            for each in sides[guest.name]:
                assert guest.ledger_on(each) == guest.ledger

    def vanish(self, node):
        """Returns the milliseconds from the node's failure to each takeover.

        The node first only stops. Removing its processes and mounts takes the
        CPU and the disk of the survivors, which a real power cut does not.
        """
        off_us = int(pair.on(node, "/usr/bin/python3", "-c", STOP_NODE))
        time.sleep(STOPPED_S)
        faults.vanish(node)
        self.wait_protected(without=node)
        return sorted((event["mono_us"] - off_us) // 1000
                      for event in self.transitions(
                          off_us, "TAKING_OVER", node=pair.others(node)[0]))

    def bring_back(self, node):
        """Boots a vanished node, and returns the moves that this causes."""
        observer = pair.others(node)[0]
        since_us = now_us()
        faults.repair()
        self.settle()
        return self.transitions(since_us, "HANDING_OVER", "INVITING",
                                node=observer)

    def update(self, node):
        """Drains and reboots a node, as docs/maintenance.md says."""
        observer = pair.others(node)[0]
        since_us = now_us()
        pair.on(observer, "crm_standby", f"--node={node}", "--update=on")
        self.wait_protected(without=node)
        self.settle()
        faults.systemctl(node, "stop", "corosync")
        faults.power_off(node)
        faults.repair()
        pair.on(observer, "crm_standby", f"--node={node}", "--delete")
        self.settle()
        self.assert_intact(since_us, observer)
