# SPDX-License-Identifier: GPL-2.0-or-later
"""One random cluster configuration, its failures, and the properties."""

import random
from pathlib import Path
from xml.etree.ElementTree import Element

from kmrtest.scheduler.cib import (NODES, TIMED_OUT, VMS, Cib, after,
                                   colocation, location)
from kmrtest.scheduler.controller import Controller
from kmrtest.scheduler.hosts import Hosts

# With no-quorum-policy=suicide or ignore, a split gets every node fenced.
PROPERTIES = {
    "no-quorum-policy": (None, None, "freeze", "stop", "demote"),
    "node-health-strategy": (None, "migrate-on-red", "only-green"),
    "start-failure-is-fatal": (None, "false"),
    "placement-strategy": (None, None, "balanced"),
}
COLORS = "green", "yellow", "red", "red"


class Trial:
    """`excused` has the VMs whose guests may end, and `stopped` must end."""

    def __init__(self, seed: int, hosts: Hosts, path: Path,
                 disks: str = "") -> None:
        self.rng = random.Random(seed)
        self.hosts = hosts
        self.cib = Cib(path)
        self.cib.root.set("validate-with", "none")  # That halves the time.
        disks = disks or self.rng.choice(("shared", "replicated"))
        self.pacemaker = Controller(self.cib, hosts, disks, self.rng)
        self.excused: set[str] = set()
        self.stopped: set[str] = set()
        self.standby: set[str] = set()
        self.banned = {vm: set[str]() for vm in VMS}
        self.requires = {vm: set[str]() for vm in VMS}
        self.boots: dict[str, int] = {}
        hosts.log.clear()
        self.note(f"{disks} disks")
        for vm in VMS:
            hosts.send("init", vm, self.rng.choice(NODES), disks)

    def note(self, text: str) -> None:
        self.hosts.log.append(text)

    def run(self) -> None:
        self.set_properties()
        # A replica may be on a node that the constraints rule out.
        early = self.pacemaker.disks == "shared" and self.rng.random() < 0.7
        if early:
            self.add_constraints(satisfiable=True)
        self.boot()
        if not early:
            self.add_constraints(satisfiable=False)
            self.check()
        for event in self.rng.choices(EVENTS, k=self.rng.randint(1, 2)):
            event(self)
            self.check()

    def boot(self) -> None:
        self.pacemaker.settle()
        for vm in VMS:
            assert self.hosts.primary(vm), f"{vm} does not boot"
            self.boots[vm] = self.hosts.states[vm]["boots"]

    def check(self) -> None:
        """Asserts that just those guests have ended that had to."""
        assert self.pacemaker.settle(), "the cluster does not come to rest"
        for vm in VMS:
            if self.standby | self.banned[vm] == set(NODES):
                self.excuse(vm)
        for vm in VMS:
            runs = self.hosts.primary(vm)
            assert not (runs and vm in self.stopped), f"{vm} does not stop"
            assert vm in self.excused or (
                runs and self.hosts.states[vm]["boots"] == self.boots[vm]
            ), f"the healthy guest of {vm} has ended"

    def excuse(self, vm: str) -> None:
        """A person has stopped `vm`, and with it the VMs colocated with it."""
        self.excused.add(vm)
        for other in VMS:
            if vm in self.requires[other]:
                self.excuse(other)

    # ---- The configuration ----

    def set_properties(self) -> None:
        for name, values in PROPERTIES.items():
            if value := self.rng.choice(values):
                self.note(f"{name}={value}")
                self.cib.set_property(name, value)
        if self.rng.random() < 0.2:
            self.note("migration-threshold=1")
            for vm in VMS:
                self.cib.set_meta(vm, "migration-threshold", 1)

    def add(self, constraint: Element) -> None:
        self.note(" ".join(f"{name}={value}"
                           for name, value in constraint.items()))
        self.cib.add(constraint)
        self.pacemaker.incomplete |= not constraint.get("id").startswith("cli-")

    def add_constraints(self, satisfiable: bool) -> None:
        """With `satisfiable`, each VM can boot."""
        vms = self.rng.sample(VMS, len(VMS))
        for position, vm in enumerate(vms[1:], 1):
            first, other = (self.rng.choice(vms[:position]) for _ in range(2))
            if self.rng.random() < 0.6:
                actions = self.rng.choice([("promote", "promote")] * 3 + [
                    ("promote", "start"), ("start", "start")])
                options = self.rng.choice(({}, {}, {}, {"kind": "Optional"},
                                           {"symmetrical": "false"}))
                self.add(after(first, vm, actions, **options))
            score = self.rng.choice((None, "INFINITY", "-INFINITY", "-INFINITY",
                                     "2000", "-2000"))
            if score:
                self.add(colocation(vm, other, score,
                                    self.rng.random() < 0.8))
            if score == "INFINITY":
                self.requires[vm].add(other)
            if not satisfiable and self.rng.random() < 0.2:
                self.add(location(vm, self.rng.choice(NODES),
                                  self.rng.choice(("100", "INFINITY"))))

    # ---- Failures ----

    def time_monitors_out(self) -> None:
        vms = self.rng.sample(VMS, self.rng.choice((1, 1, 2)))
        for node in self.rng.sample(NODES, self.rng.choice((1, 2, 3, 3))):
            for vm in vms:
                self.note(f"a monitor of {vm} times out on {node}")
                self.pacemaker.fail_monitor(vm, node, 1, TIMED_OUT)

    def change_health(self) -> None:
        shared = self.rng.choice((None, *COLORS[1:]))
        for node in sorted(self.pacemaker.online):
            color = shared or self.rng.choice(COLORS)
            self.note(f"{node} turns {color}")
            self.cib.set_attribute(node, "#health-kemari", color)

    def lose_quorum(self) -> None:
        self.note("the cluster's network fails for a while")
        self.pacemaker.split()

    def lose(self, vm: str, node: str) -> None:
        if self.hosts.primary(vm) == node and not self.hosts.is_protected(vm):
            self.excused.add(vm)

    def cut_power(self) -> None:
        """The node returns once the others have recovered."""
        node = self.rng.choice(NODES)
        self.note(f"{node} loses its power")
        for vm in VMS:
            self.lose(vm, node)
        self.pacemaker.power_off(node)
        self.check()
        self.note(f"{node} returns")
        self.pacemaker.power_on(node)

    def kill_qemu(self) -> None:
        vm, node = self.rng.choice(VMS), self.rng.choice(NODES)
        self.note(f"any QEMU of {vm} on {node} dies")
        self.lose(vm, node)
        self.hosts.send("kill", vm, node)

    def crash_vm(self) -> None:
        vm = self.rng.choice(VMS)
        self.note(f"both QEMUs of {vm} die")
        self.excused.add(vm)
        for node in NODES:
            self.hosts.send("kill", vm, node)

    # ---- What an administrator does, or kemarid by itself ----

    def hand_over(self) -> None:
        vm = self.rng.choice(VMS)
        if self.hosts.is_protected(vm):
            self.note(f"{vm} is handed over")
            self.hosts.send("handover", vm, self.hosts.primary(vm))

    def drain(self) -> None:
        node = self.rng.choice(NODES)
        self.note(f"{node} enters standby mode")
        self.standby.add(node)
        self.cib.set_standby(node, True)

    def ban(self) -> None:
        self.ban_primary(self.rng.choice(VMS),
                         **self.rng.choice(({}, {"role": "Promoted"})))

    def ban_primary(self, vm: str, **options: str) -> None:
        node = self.hosts.primary(vm)
        if node and node not in self.banned[vm]:
            constraint = location(vm, node, "-INFINITY", **options)
            constraint.set("id", f"cli-ban-{vm}-clone-on-{node}")
            self.add(constraint)
            self.banned[vm].add(node)

    def disable(self) -> None:
        vm = self.rng.choice(VMS)
        self.note(f"{vm} is disabled")
        self.cib.set_meta(vm, "target-role", "Stopped")
        self.stopped.add(vm)
        self.excuse(vm)


EVENTS = (Trial.time_monitors_out, Trial.change_health, Trial.lose_quorum,
          Trial.cut_power, Trial.kill_qemu, Trial.crash_vm, Trial.hand_over,
          Trial.drain, Trial.ban, Trial.disable)
