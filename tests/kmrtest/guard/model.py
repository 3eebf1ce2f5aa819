# SPDX-License-Identifier: GPL-2.0-or-later
"""Applies effects to a World, and notes the harm.

It shares no method with the guard. That lets crm_simulate play with fixed
scores, and reads its summary. This executes the transition graphs itself, and
derives each score from the state that they have led to.
"""

from dataclasses import dataclass, field
from xml.etree import ElementTree

from kmrtest.guard.driver import Driver, Effect
from kmrtest.guard.world import KEMARI, Resource, Vm, World
from kmrtest.scheduler.cib import NODES

ROUNDS_MAX = 12
Actions = dict[str, set[str]]  # the nodes of each action of a resource


@dataclass
class Harm:
    ended: set[str] = field(default_factory=set)  # even if it ran again later
    moved: set[str] = field(default_factory=set)
    unfit: set[str] = field(default_factory=set)  # moved to a bad standby
    lost: list[str] = field(default_factory=list)  # words for the data
    errors: list[str] = field(default_factory=list)  # No preview excuses these.


class Model:
    def __init__(self, world: World, driver: Driver) -> None:
        self.world, self.driver = world, driver
        self.harm = Harm()

    # ---- Guests ----

    def end(self, vm: Vm) -> None:
        if vm.primary and vm.deleted:
            self.harm.lost.append(vm.image)
        if vm.primary:
            self.harm.ended.add(vm.name)
            vm.owner = vm.primary
        vm.primary = vm.standby = None
        vm.deleted = False

    def boot(self, vm: Vm, node: str) -> None:
        if vm.has_data(node) and node not in vm.without_cd:
            vm.primary, vm.current = node, [node]
        else:
            vm.failed.add(node)
            vm.roles[node] = "started"

    def move(self, vm: Vm) -> None:
        if not vm.standby:
            self.harm.errors.append(f"{vm.name} has no standby to move to")
            return
        self.harm.moved.add(vm.name)
        if vm.unfit:
            self.harm.unfit.add(vm.name)
        vm.primary, vm.standby, vm.current = vm.standby, None, [vm.standby]

    # ---- Pacemaker ----

    def execute_vm(self, vm: Vm, actions: Actions) -> None:
        """The agent keeps a guest that was without its role already."""
        had_role = vm.roles.get(vm.primary or "") == "promoted"
        vm.roles |= dict.fromkeys(actions["demote"], "started")
        for node in actions["stop"]:
            del vm.roles[node]
        vm.roles |= dict.fromkeys(actions["start"], "started")
        vm.roles |= dict.fromkeys(actions["promote"], "promoted")
        promoted = next((node for node, role in vm.roles.items()
                         if role == "promoted"), None)
        if vm.standby in actions["stop"]:
            vm.standby = None
        if promoted and promoted == vm.standby:
            self.move(vm)
        elif vm.primary in actions["stop"] or (had_role and not promoted):
            self.end(vm)
        if promoted and not vm.primary:
            self.boot(vm, promoted)

    def execute(self, resource: Resource, actions: Actions) -> None:
        if isinstance(resource, Vm):
            self.execute_vm(resource, actions)
            return
        arrivals = actions["start"] | actions["migrate_from"]
        if actions["stop"]:
            resource.roles.clear()
            names = self.harm.moved if arrivals else self.harm.ended
            names.add(resource.name)
        if actions["stop"] and actions["start"] and "Domain" in resource.agent:
            self.harm.ended.add(resource.name)
        resource.roles |= dict.fromkeys(arrivals, "started")

    def settle(self) -> bool:
        """Runs transitions until none is left. Fails if that never ends."""
        for _ in range(ROUNDS_MAX):
            graph = ElementTree.fromstring(
                self.driver.planner.answer(self.world.cib())[1])
            work: dict[str, Actions] = {}
            for action in graph.iterfind("synapse/action_set/rsc_op"):
                verbs: Actions = {verb: set() for verb in (
                    "start", "stop", "promote", "demote", "migrate_from")}
                if action.attrib["operation"] in verbs:
                    work.setdefault(action[0].attrib["id"], verbs)[
                        action.attrib["operation"]].add(
                            action.attrib["on_node"])
            if not work:
                return True
            for name, actions in work.items():
                self.execute(self.world.resources[name], actions)
        return False

    # ---- Effects ----

    def define(self, effect: Effect) -> None:
        root = ElementTree.fromstring(effect["xml"])
        new = Vm(effect["vm"], KEMARI, has_resource=False, replicated=False,
                 uuid=root.findall("uuid")[0].text or "",
                 image=root.findall(".//source")[0].attrib["file"],
                 mac=root.findall(".//mac")[0].attrib["address"])
        for other in self.world.vms.values():
            if other.name != effect.get("replaces", new.name) and (
                    {new.name, new.uuid, new.image, new.mac}
                    & {other.name, other.uuid, other.image, other.mac}):
                self.harm.errors.append(f"{new.name} is a twin of {other.name}")
        self.world.resources.setdefault(new.name, new)

    def remove(self, vm: Vm) -> None:
        """Its constraints go with its resource."""
        self.end(vm)
        vm.has_resource, vm.roles = False, {}
        self.world.constraints = [each for each in self.world.constraints
                                  if f'"{vm.name}-clone"' not in each]

    def destroy(self, vm: Vm, effect: Effect) -> None:
        node = effect["node"]
        self.harm.lost.append(effect.get("path", node))
        if node in vm.foreign:
            self.harm.lost.append(f"another device on {node}")
        if "path" in effect and (vm.primary or vm.enabled):
            self.harm.errors.append(f"{vm.name} may run on destroyed images")
        if "path" in effect:
            self.need(node)
        if effect["kind"] == "overwrite":
            vm.current, vm.redefined = [node], False
            vm.changed.discard(node)
            vm.foreign.discard(node)
            vm.outdated.discard(node)

    def need(self, *nodes: str) -> None:
        self.harm.errors += [f"{node} takes no part" for node in nodes
                             if node not in self.world.online]

    def drain(self, node: str) -> None:
        for vm in self.world.vms.values():
            if vm.primary == node:
                self.move(vm)
        self.world.drained.add(node)

    def restart(self, vm: Vm) -> None:
        """kemarid boots the guest in place, if Pacemaker has it promoted."""
        node = vm.primary or ""
        self.end(vm)
        if vm.roles.get(node) == "promoted":
            self.boot(vm, node)

    def apply(self, effect: Effect) -> None:
        vm = self.world.vms.get(effect.get("vm", ""))
        match effect["kind"]:
            case "need":
                self.need(*[effect["node"]] if "node" in effect else NODES)
            case "define":
                self.define(effect)
            case "configure" if vm and effect.get("replaces") == vm.name:
                self.remove(vm)
            case "drain":
                self.drain(effect["node"])
            case "stop" | "kill" if vm:
                vm.enabled = False
                self.settle()
            case "boot" if vm:
                vm.enabled = vm.has_resource = True
                vm.failed.clear()
            case "restart" if vm:
                self.restart(vm)
            case "move" if vm and vm.name not in self.harm.moved:
                self.move(vm)
            case "overwrite" | "delete" | "give-up" if vm and "node" in effect:
                self.destroy(vm, effect)
