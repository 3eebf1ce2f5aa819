# SPDX-License-Identifier: GPL-2.0-or-later
"""The steps that the tests in cluster/sites have in common."""

import base64
import collections
import gzip
import re
import struct
from pathlib import Path

from kmrtest.lab import (admin, base, cluster, detector, faults, nested, net,
                         pair)
from kmrtest.lab.client import Client, mac
from kmrtest.wait import now_us, wait_for

CONNECTIONS = 2
# These are the magic, connection, seq and check of struct workload_record.
RECORD = struct.Struct("<4sI8xQ24xI4044x")
# Each of 32 connections has a ring of records in the first half of the disk,
# which has 64 MiB at the boot.
RING_BYTES = 1 << 20


def at_each_boot(node, script):
    """Runs a script now, and before the daemons start after a power cut."""
    pair.on(node, "sh", "-ec", 'printf "%s\\n" "$1" >>$0; sync $0',
            "/etc/lab-boot", script)
    pair.shell(node, script)


class Scenario:
    """Connects a client to vm0, which runs or boots on `node` without Kemari.

    The guest writes each request to its disk. node3 answers all queries, so it
    must stay up, and must not get the guest. `primary` and `standby` name the
    nodes as the last step left them. See Client for `client_options`.
    """

    def __init__(self, node="node1", interval_ms=200, **client_options):
        self.timeout = nested.TIMEOUT_S if base.settings()["vm_nodes"] else 180
        self.primary, self.standby = node, None
        self.owners, self.since_us = [node], now_us()
        self.outages_ms = {}
        self._backup = None
        self.client = Client(connections=CONNECTIONS, interval_ms=interval_ms,
                             first_s=self.timeout, last_s=60, **client_options)
        self.client.start()

    def wait(self, what, condition):
        __tracebackhide__ = True
        return wait_for(what, condition, self.timeout, 1)

    def wait_protected(self):
        """Also waits until Pacemaker has followed the guest."""
        now = self.wait("vm0 to be protected", nested.settled)
        self.primary = now["primary"]["node"]
        self.standby = now["standby"]["node"]
        if self.primary != self.owners[-1]:
            self.owners.append(self.primary)

    def wait_served(self, step, began_us):
        self.client.wait_for_answers(timeout=self.timeout)
        self.outages_ms[step] = self.client.longest_gap_ms(began_us)
        print(f"{step}: the client waited {self.outages_ms[step]} ms")

    def adopt(self, options=""):
        """Returns what the command has printed."""
        began_us = now_us()
        printed = admin.run(f"kemarictl adopt vm0 {options} 2>&1", self.primary)
        print(printed)
        self.wait_protected()
        self.wait_served("adopt", began_us)
        return printed

    def pull_cable(self, node, link, noticed):
        """Cuts a link until noticed() is true and the guest answers."""
        began_us = now_us()
        net.cut(node, link)
        self.wait(f"the effect of cutting {link} on {node}", noticed)
        self.wait_served("cable", began_us)
        net.heal(node, link)
        self.wait_protected()

    def cut_power(self, fault=faults.power_off):
        """Applies `fault` to the primary's node, and waits for the takeover."""
        began_us = now_us()
        fault(self.primary)
        nested.wait_primary(self.standby, self.timeout)
        self.primary, self.standby = self.standby, None
        self.owners.append(self.primary)
        self.wait_served("power", began_us)

    def restore_power(self):
        """Waits until the lost node is back, and the VM is protected."""
        faults.wait_rebooted()
        for node in base.nodes():
            faults.power_on(node)
        self.wait("all nodes to be online", lambda: not cluster.view(
            nested.QUORUM_NODE).findall("nodes/node[@online='false']"))
        self.wait_protected()

    def back_up(self, directory="/var/backups"):
        """Makes a full backup while the guest writes. verify() judges it."""
        began_us = now_us()
        printed = admin.run(
            f"kemarictl backup vm0 {directory} --full --local 2>&1",
            self.primary)
        path = re.search(r"backed up to (\S+)", printed)[1]
        packed = pair.shell(self.primary, f"""
            cd {path}
            sha256sum --check --quiet SHA256SUMS
            gzip -1 <vda.qcow2 | base64""")
        image, raw = Path(base.DATA, "backup.qcow2"), Path(base.DATA, "backup")
        image.write_bytes(gzip.decompress(base64.b64decode(packed)))
        base.run(["qemu-img", "convert", image, raw])
        self._backup = raw, began_us
        self.wait_served("backup", began_us)

    def _verify_backup(self):
        """Each ring must be whole, and not older than the backup's start."""
        raw, began_us = self._backup
        ring = RING_BYTES // RECORD.size
        stored = collections.defaultdict(dict)
        for magic, number, seq, check in RECORD.iter_unpack(raw.read_bytes()):
            if magic == b"WTK1":
                stored[number][seq] = check
        assert len(stored) == CONNECTIONS
        for line in Path(self.client.ledger).read_text().splitlines():
            number, seq, check, at_us = map(int, line.split())
            last = max(stored[number])
            if seq > last - ring and (seq <= last or at_us < began_us):
                assert stored[number].get(seq) == check, \
                    f"the backup lacks request {seq} of connection {number}"

    def verify(self):
        """Asserts no loss, no reset, one boot, and no second running guest.

        Returns the client's longest wait in each step, in milliseconds.
        """
        self.client.verify()
        self._verify_backup()
        detector.assert_no_double_run(detector.all_frames(mac("vm0")),
                                      self.owners, self.since_us)
        return self.outages_ms
