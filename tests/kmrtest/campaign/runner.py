# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs three protected VMs under clients, and injects the faults."""

import itertools
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kmrtest.campaign import plan, records, table
from kmrtest.campaign.faults import KINDS
from kmrtest.lab import (admin, base, cluster, disks, faults, pacemaker, pair,
                         shutdowns)
from kmrtest.lab.client import Client
from kmrtest.wait import Timeout, now_us, wait_for

VMS = ("vm0", "vm1", "vm2")
# Each client sends 20 requests a second. More would saturate two cores.
CONNECTIONS = {"vm0": 4, "vm1": 4, "vm2": 1}
# A fault that follows sooner may precede the fencing for the last fault, and
# so destroy the only other copy of a VM.
STABLE_S = 2


def create_vms(kind):
    """Gives each node one primary and one standby."""
    cib = "/run/campaign.xml"
    admin.pcs(f"cluster cib {cib}")
    ring = itertools.pairwise(itertools.cycle(plan.NODES))
    for vm, (first, second) in zip(VMS, ring):
        options = "promotable clone-max=2"
        if kind == "replicated":
            options = f"disks=replicated origin={first} promotable"
            for node in plan.NODES:
                disks.add_replica(node, vm,
                                  "raw" if node == second else "qcow2")
        admin.pcs(f"-f {cib} resource create {vm} ocf:kemari:vm "
                  f"config=/etc/kemari/{vm}.xml {options} promoted-max=1 "
                  "notify=true interleave=true failure-timeout=60s "
                  "meta resource-stickiness=100")
        admin.pcs(f"-f {cib} constraint location {vm}-clone "
                  f"prefers {first}=20 {second}=10 --force")
    admin.pcs(f"cluster cib-push {cib}")


def protected_pairs():
    """Returns {vm: (primary, standby, generation)} once all are protected."""
    found = {}
    for node in pair.powered_nodes():
        for item in (pair.kemarictl(node, "status") or {}).get("pairs", []):
            if (item["state"] == "protected" and item.get("primary")
                    and item.get("standby")):
                entry = (item["primary"]["node"], item["standby"]["node"],
                         item["generation"])
                if found.setdefault(item["name"], entry) != entry:
                    return None  # One node's view is stale.
    return found if len(found) == len(VMS) else None


def wait_stable():
    """Returns the placement once all VMs stay protected in a whole cluster."""
    def stable():
        if before := protected_pairs():
            time.sleep(STABLE_S)
            if protected_pairs() == before and cluster.is_complete("node1"):
                return {vm: entry[:2] for vm, entry in before.items()}
        return None

    return wait_for("all VMs to be protected, and all nodes to be online",
                    stable, 150, 0.5)


def inject(chosen, delay):
    with ThreadPoolExecutor() as pool:
        futures = []
        for fault in chosen:
            time.sleep(delay if futures else 0)
            futures.append(pool.submit(fault.kind.inject, fault))
    for fault, future in zip(chosen, futures):
        try:
            future.result()
        except (base.LabError, Timeout) as error:
            if len(chosen) == 1:
                raise
            # The other fault may have removed the target of this one.
            print(f"  {fault.kind.name} was not completed: {error}")


def check_failed_actions(kinds):
    """Asserts that the faults explain each failed action, and clears them."""
    failed = pair.failed_actions()
    for action in failed:
        result = action.partition("exitstatus=")[2]
        assert any(kind.explains and re.search(kind.explains, result)
                   for kind in kinds), f"unexplained failed action: {action}"
    if failed:
        admin.run("crm_resource --cleanup")


class Campaign:
    """Creates the VMs, with "shared" or "replicated" disks."""

    def __init__(self, kind, seed):
        self.kind = kind
        self.seed = seed
        self.results = []
        self.acknowledged = 0
        self.clients = []
        self.client_errors = Path(base.RECORDS, "clients.err")
        self.detector = records.Detector(VMS)
        self.placement = None
        create_vms(kind)

    def start_clients(self):
        wait_stable()
        with self.client_errors.open("a") as stderr:
            self.clients = [Client(vm, count, 50 * count, stderr=stderr)
                            for vm, count in CONNECTIONS.items()]
            for client in self.clients:
                client.start()
        self.placement = wait_stable()

    def step(self):
        """Injects the next fault, and asserts that everything recovers."""
        number = len(self.results) + 1
        chosen, delay = plan.draw(random.Random(f"{self.seed} {number}"),
                                  KINDS[self.kind], self.placement)
        description = f"{number}: " + f" and, {delay:.2f} s later, ".join(
            map(str, chosen))
        print(f"{time.strftime('%T')} fault {description}")
        began = now_us()
        inject(chosen, delay)
        self._recover()
        self.results.append(table.Result(
            chosen[0].kind.name if len(chosen) == 1 else "two, overlapping",
            description, set().union(*(fault.affected for fault in chosen)),
            {client.vm: client.longest_gap_ms(began)
             for client in self.clients},
            (now_us() - began) / 1e6 - STABLE_S))
        if self.kind == "replicated":
            for client in self.clients:
                difference = disks.difference(client, self.placement[client.vm])
                assert not difference, f"the replicas differ: {difference}"
        check_failed_actions([fault.kind for fault in chosen])
        for fault in chosen:
            if fault.kind.name in ("move", "ban"):
                pacemaker.clear(f"{fault.vm}-clone")

    def _recover(self):
        faults.heal_links()
        faults.wait_rebooted()
        for node in plan.NODES:
            faults.power_on(node)
        repaired = now_us()
        for client in self.clients:
            client.wait_for_answers(repaired)
        self.placement = wait_stable()
        errors = self.client_errors.read_text()
        assert not errors, f"a client has noticed a fault: {errors}"

    def verify(self):
        """Stops the clients. Asserts no loss, and no second running guest."""
        with ThreadPoolExecutor() as pool:
            for report in pool.map(Client.verify, self.clients):
                self.acknowledged += report["acknowledged"]
        self.detector.verify()

    def shut_down_a_guest(self):
        """Runs a random command that stops vm0. No client may be running."""
        rng = random.Random(f"{self.seed} end {len(self.results)}")
        rng.choice(shutdowns.SCENARIOS)()
        admin.run("crm_resource --cleanup")
