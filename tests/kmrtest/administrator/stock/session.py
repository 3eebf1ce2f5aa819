# SPDX-License-Identifier: GPL-2.0-or-later
"""Takes random steps, and holds the status to its word after each."""

import collections
import random
import signal
import time

from kmrtest.administrator import terminal
from kmrtest.administrator.step import Step
from kmrtest.administrator.stock import storage
from kmrtest.administrator.stock.guest import Guest
from kmrtest.lab import cluster, faults, ledger, pair
from kmrtest.lab.ledger import NODES
from kmrtest.wait import wait_for

PROPERTIES = {
    "no-quorum-policy": ("stop", "ignore", "demote"),
    "stonith-enabled": ("false",),
    "stonith-action": ("off",),
    "maintenance-mode": ("true",),
    "node-health-strategy": ("only-green", "migrate-on-red", "progressive"),
    "placement-strategy": ("balanced", "minimal"),
    "start-failure-is-fatal": ("false",),
    "cluster-recheck-interval": ("10s",),
    "enable-startup-probes": ("false",),
    "batch-limit": ("1",),
}
PROBLEMS_MAX = 2
# The status has so long to show a hung disk or a full file system.
NOTICE_S = 15
# A guest has so long to answer, and a VM to become protected again.
ANSWER_S, REPAIR_S = 45, 240


class Session:
    """Each method whose name begins with "step_" is one kind of step."""

    def __init__(self, seed, stack):
        self.random = random.Random(seed)
        self.counts = collections.Counter()
        # This maps what is wrong with the cluster to the function that ends it.
        self.problems = {}
        self.noticed_at = 0
        self.has_acted = False  # A step that does not apply is not counted.
        self.was_ok = set()  # The last check has found these VMs OK.
        ledger.assemble()
        for node in NODES:
            storage.separate_state(node, stack)
        self.guests = [Guest("web", "node1", stack),
                       Guest("db", "node2", stack)]
        self.check()

    def take_step(self):
        may_add = len(self.problems) < PROBLEMS_MAX
        weights = {
            self.step_command: 8,
            self.step_set_property: 4 * may_add,
            self.step_mark_unhealthy: 1 * may_add,
            self.step_drain: 1 * may_add,
            self.step_hang_disk: 1.5 * may_add,
            self.step_fill: 1.5 * may_add,
            self.step_repair: 5 * len(self.problems),
            self.step_kill: 2 * bool(self.was_ok),
            self.step_cut_power: 3 * bool(self.was_ok),
        }
        step, = self.random.choices(*zip(*weights.items()))
        self.has_acted = False
        step()
        self.counts["steps"] += self.has_acted
        self.counts[step.__name__.removeprefix("step_")] += self.has_acted
        self.check()

    def say(self, text):
        self.has_acted = True
        print(f"{time.strftime('%T')} step {self.counts['steps'] + 1}: {text}")

    def node(self):
        return self.random.choice(pair.powered_nodes())

    def run(self, command):
        self.say(command)
        began = time.monotonic()
        # A command may wait for the end of a problem. A person gives up on it.
        return terminal.run(Step(self.node(), command), lambda: (
            self.problems and time.monotonic() - began > NOTICE_S))

    def add_problem(self, name, begin, end):
        if name not in self.problems:
            self.say(name)
            begin()
            self.problems[name] = end

    # The steps

    def step_command(self):
        vm = self.random.choice(self.guests).name
        self.run("kemarictl " + self.random.choice((
            f"handover {vm}", f"handover {vm}", f"takeover {vm}", "rebalance",
            f"verify {vm}", f"start {vm}", f"protect {vm}", "overview")))

    def step_set_property(self):
        name = self.random.choice(sorted(PROPERTIES))
        value = self.random.choice(PROPERTIES[name])
        old = pair.on(self.node(), "crm_attribute", "-qn", name, "-d", "unset")
        undo = "-D" if "unset" in old else f"-v {old.strip()}"
        self.add_problem(
            f"property {name}",
            lambda: self.run(f"crm_attribute -n {name} -v {value}"),
            lambda: self.run(f"crm_attribute -n {name} {undo}"))

    def step_mark_unhealthy(self):
        nodes = self.random.choice(([self.node()], NODES))

        def mark(option):
            for node in nodes:
                self.run(f"crm_attribute -N {node} -n '#health-fan' {option}")

        self.add_problem("red nodes", lambda: mark("-v red"),
                         lambda: mark("-D"))

    def step_drain(self):
        command = f"kemarictl drain {self.node()}"
        self.add_problem("drain", lambda: self.run(command),
                         lambda: self.run(f"{command} --cancel"))

    def step_hang_disk(self):
        guest, node = self.random.choice(self.guests), self.node()
        disk = guest.disks[node]
        self.add_problem(f"hung disk of {guest.name} on {node}", disk.hang,
                         disk.resume)
        self.noticed_at = time.monotonic() + NOTICE_S

    def step_fill(self):
        node = self.node()
        self.add_problem(f"full file system on {node}",
                         lambda: storage.fill(node), lambda: storage.free(node))
        self.noticed_at = time.monotonic() + NOTICE_S

    def step_repair(self):
        name = self.random.choice(sorted(self.problems))
        self.say(f"end of {name}")
        self.problems.pop(name)()

    def step_kill(self):
        guest = self.random.choice(self.guests)
        if not (sides := self.promised().get(guest)):
            return
        node = self.random.choice(sides)
        if self.random.random() < 0.3:
            self.say(f"kill kemarid on {node}")
            faults.signal_service(node, "kemarid")
            faults.systemctl(node, "restart", "kemarid")
        else:
            self.say(f"kill the QEMU of {guest.name} on {node}")
            faults.signal_qemu(node, signal.SIGKILL, guest.name)
        self.assert_goes_on(guest)

    def step_cut_power(self):
        """The host's fence device loses its power, too, as IPMI does."""
        promised, node = self.promised(), self.node()
        if not promised:
            return
        self.say(f"power cut of {node}; OK: {[vm.name for vm in promised]}")
        for guest in self.guests:
            guest.may_boot |= guest not in promised
        # A process of this kernel cannot exit while it waits for a disk.
        pair.on(node, "sh", "-c", "kill -STOP -1")
        for guest in self.guests:
            self.problems.pop(f"hung disk of {guest.name} on {node}",
                              lambda: None)()
        faults.vanish(node)
        for guest in promised:
            self.assert_goes_on(guest)
        wait_for(f"{node} to join", lambda: rejoin(node), REPAIR_S, 1)

    # The invariants

    def promised(self):
        """Maps each VM whose status is OK to the nodes of its QEMUs."""
        time.sleep(max(self.noticed_at - time.monotonic(), 0))
        found = {guest: guest.status(self.node()) for guest in self.guests}
        return {guest: sides for guest, (ok, status) in found.items()
                if ok and all(sides := sides_in(status))}

    def assert_goes_on(self, guest):
        def answers():
            primary, standby = sides_in(guest.status(self.node())[1])
            return (primary in pair.powered_nodes()
                    and guest.advance(primary, standby))

        guest.keys_sent_to = None
        wait_for(f"{guest.name}, whose status was OK, to answer", answers,
                 ANSWER_S, 0.2)

    def check(self):
        self.was_ok.clear()
        for guest in self.guests:
            self.check_guest(guest)

    def check_guest(self, guest):
        """Returns when the guest has answered, or the status admits a fault."""
        began = ok_since = time.monotonic()
        while True:
            ok, status = guest.status(self.node())
            primary, standby = sides_in(status)
            now = time.monotonic()
            ok_since = ok_since if ok else now
            # A hung disk matters only to a guest that writes.
            if (primary in pair.powered_nodes()
                    and guest.advance(primary, standby) and ok):
                self.was_ok.add(guest)
                self.counts["answers while OK"] += 1
                guest.may_boot = False
                return
            if not ok and self.problems:
                self.counts["warnings"] += 1
                return
            assert now - ok_since < ANSWER_S, (
                f"false status: {guest.name} is OK, but does not answer")
            assert now - began < REPAIR_S, (
                f"stuck: nothing is wrong any more, but {guest.name} has:\n"
                + pair.output(self.node(), f"kemarictl status {guest.name}"))
            time.sleep(0.1 if ok else 1)


def rejoin(node):
    # With stonith-action=off, a pending fencing turns the node off again.
    if node not in pair.powered_nodes():
        faults.power_on(node)
    view = cluster.view(node)
    return view is not None and len(
        view.findall("nodes/node[@online='true']")) == len(NODES)


def sides_in(status):
    """Returns the primary's node, and the standby's if it holds output."""
    primary, standby = ((status.get(side) or {}).get("node")
                        for side in ("primary", "standby"))
    protected = status.get("state") in ("protected", "holding")
    return primary, standby if protected else None
