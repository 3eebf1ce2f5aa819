# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes a random cluster from a seed, and tries random commands on it."""

import copy
import json
import random
import re
from collections.abc import Iterator
from dataclasses import dataclass
from xml.etree.ElementTree import Element, tostring

from kmrtest.guard.driver import Driver, Effect, Outcome
from kmrtest.guard.model import Harm, Model
from kmrtest.guard.world import KEMARI, Resource, Vm, World
from kmrtest.scheduler.cib import NODES, VMS, after, colocation, location

COMMANDS_PER_WORLD = 10
HEARTBEAT = "class='ocf' provider='heartbeat' type='{}'"
# These run as they are.
REAL = ("start", "start", "stop", "stop --force", "reboot", "reset", "handover",
        "handover", "takeover", "drill", "drain", "discard", "force-boot",
        "domrename", "undefine", "undefine --remove-all-storage")
# These are plans for the command `declare`. Three stand for commands that need
# images, libvirt or the emulator. The last two lack a command's own checks.
DECLARED = "restore", "adopt", "define", "delete", "need all"
FOR_STOPPED = ("start", "force-boot", "domrename", "delete", "undefine",
               "undefine --remove-all-storage")
CONSENT = "CONSENT  --accept-data-loss"


def new_vm(name: str, number: int) -> Vm:
    return Vm(name, KEMARI, uuid=f"00000000-0000-4000-8000-{number:012}",
              image=f"/images/{name}", mac=f"52:54:00:00:00:{number:02}")


def fence_device() -> Resource:
    return Resource("fencing", "class='stonith' type='fence_dummy'")


# ---- The cluster ----

def random_vm(rng: random.Random, world: World, name: str) -> Vm:
    def some(nodes: list[str], chance: float) -> set[str]:
        return {node for node in nodes if rng.random() < chance}

    vm = new_vm(name, VMS.index(name))
    vm.replicated = rng.random() < 0.8
    vm.without_cd = some(list(NODES), 0.15)
    hosts = [node for node in world.online if node not in world.drained]
    if rng.random() < 0.7:
        vm.primary, *others = rng.sample(hosts, len(hosts))
        vm.standby = others[0] if others and rng.random() < 0.85 else None
        vm.current = list(filter(None, (vm.primary, vm.standby)))
        vm.roles = dict.fromkeys(hosts, "started") | {vm.primary: "promoted"}
        vm.unfit = rng.choice(["mismatch", "health", "network", *[""] * 7])
        vm.deleted = vm.replicated and not vm.standby and rng.random() < 0.4
    else:
        vm.enabled = False
        vm.current = rng.sample(NODES, rng.randint(1, 2))
        vm.changed = some(world.online, 0.15)
        # A generator of its own keeps the clusters of the known seeds.
        own = random.Random(repr(rng.getstate()))
        vm.outdated = {node for node in vm.current if own.random() < 0.3}
    vm.owner = vm.current[0]
    vm.foreign = some([node for node in world.online if vm.replicated
                       and node not in (vm.primary, vm.standby)], 0.1)
    vm.redefined = vm.replicated and rng.random() < 0.05
    return vm


def random_constraint(rng: random.Random, world: World) -> Element:
    one, other = rng.sample(VMS, 2)
    plain = [name for name in ("ip", "legacy") if name in world.resources]
    choices = [
        after(one, other), colocation(one, other, "INFINITY"),
        colocation(one, other, "-INFINITY"), colocation(one, other, "-500"),
        location(one, rng.choice(NODES), "-INFINITY"),
        location(one, rng.choice(NODES), "100", role="Promoted")]
    for name in plain:
        choices += [
            Element("rsc_colocation", {
                "id": f"{name}-with-{one}", "rsc": name, "score": "INFINITY",
                "with-rsc": f"{one}-clone", "with-rsc-role": "Promoted"}),
            Element("rsc_order", {
                "id": f"{name}-after-{one}", "first": f"{one}-clone",
                "first-action": "promote", "then": name,
                "then-action": "start"})]
    return rng.choice(choices)


def random_world(rng: random.Random) -> World:
    world = World()
    if rng.random() < 0.3:
        world.online.remove(rng.choice(NODES))
    if rng.random() < 0.1:
        world.drained.add(rng.choice(world.online))
    resources = [fence_device(), *(random_vm(rng, world, name) for name in VMS)]
    if rng.random() < 0.4:
        resources.append(Resource("ip", HEARTBEAT.format("IPaddr2")))
    if rng.random() < 0.5:
        resources += [
            Resource(name, HEARTBEAT.format("VirtualDomain"), {
                "resource-stickiness": rng.choice([0, 100]),
                "allow-migrate": rng.choice(["true", "false"])})
            for name in ("legacy", "old")]
    if rng.random() < 0.3:
        world.cpus = rng.randint(2, 5)
        for each in resources[1:]:
            each.cpus = rng.randint(0, 2)
            each.options["priority"] = rng.choice([0, 0, 10])
    world.resources = {each.name: each for each in resources}
    constraints = [random_constraint(rng, world)
                   for _ in range(rng.choice([0, 1, 1, 2, 3]))]
    world.constraints = list({each.get("id"): tostring(each, "unicode")
                              for each in constraints}.values())
    return world


def settled_world(rng: random.Random, driver: Driver) -> World:
    """A guest may have outlived its role, as the agent lets it."""
    while True:
        world = random_world(rng)
        for vm in world.vms.values():
            if vm.primary and world.constraints and rng.random() < 0.5:
                vm.roles[vm.primary] = "started"
        if Model(world, driver).settle():
            return world


# ---- The commands ----

@dataclass
class Case:
    label: str
    arguments: list[str]
    after: World  # a copy, in which the plan's `config` is in force


def adopt(world: World) -> list[Effect]:
    """The clone gets the utilization and the priority of the resource."""
    old = world.resources.get("old")
    if not old or not old.node:
        return []
    vm = world.resources["new"] = new_vm("new", 9)
    vm.cpus, vm.options["priority"] = old.cpus, old.options.get("priority", 0)
    vm.primary, vm.roles = old.node, {old.node: "promoted"}
    del world.resources["old"]
    return [{"kind": "define", "vm": "new", "xml": vm.domain()},
            {"kind": "configure", "vm": "new", "replaces": "old", "live": True,
             "config": f"<configuration>{world.sections()}</configuration>"},
            {"kind": "boot", "vm": "new", "node": old.node, "live": True}]


def declared_plan(rng: random.Random, label: str, world: World,
                  vm: Vm) -> list[Effect]:
    here = {"vm": vm.name, "node": rng.choice(world.online)}
    if label == "restore":
        return [{"kind": "stop", "vm": vm.name},
                {"kind": "overwrite", "path": vm.image} | here,
                {"kind": "boot"} | here]
    if label == "delete":
        return [{"kind": "delete", "vm": vm.name, "node": node,
                 "path": vm.image} for node in vm.current]
    if label == "need all":
        return [{"kind": "need"}]
    if label == "adopt":
        return adopt(world)
    new = new_vm("new", 9)
    if copied := rng.choice(["uuid", "image", "mac", None, None]):
        setattr(new, copied, getattr(vm, copied))
    return [{"kind": "define", "vm": "new", "xml": new.domain()},
            {"kind": "boot", "vm": "new"}]


def random_case(rng: random.Random, world: World) -> Case:
    label = rng.choice(REAL + DECLARED)
    later = copy.deepcopy(world)
    # Most commands need a guest, and a refusal for that would show nothing.
    fitting = [name for name, vm in world.vms.items() if bool(vm.primary)
               != (label in FOR_STOPPED)]
    name = rng.choice(fitting if fitting and rng.random() < 0.9 else VMS)
    if label == "drain":
        return Case(label, [label, rng.choice(world.online),
                            "--accept-unprotected"], later)
    if label == "domrename":
        target = "new" if rng.random() < 0.8 else rng.choice(VMS)
        return Case(label, [label, name, target], later)
    if label in REAL:
        return Case(label, [*label.split(), name], later)
    plan = declared_plan(rng, label, later, later.vms[name])
    subject = "new" if label in ("define", "adopt") else name
    return Case(label, ["declare", subject, json.dumps(plan)], later)


# ---- The property ----

def list_violations(before: World, later: World, outcome: Outcome,
                    harm: Harm) -> Iterator[str]:
    def planned(name: str, *kinds: str) -> list[Effect]:
        return [effect for effect in outcome.effects
                if effect["kind"] in kinds and effect.get("vm") == name]

    drained = later.drained - before.drained
    yield from harm.errors
    for name in (harm.ended | harm.moved) & set(before.resources) - {"fencing"}:
        resource = before.resources[name]
        # Pacemaker has given up on a guest that lacks its role.
        if not resource.node or (isinstance(resource, Vm) and
                                 "promoted" not in resource.roles.values()):
            continue
        if not re.search(rf"\b{name}\b", outcome.preview):
            yield f"{name} stops or moves, but the preview does not name it"
        elif (name in harm.ended and resource.node not in drained
              and not planned(name, "stop", "kill", "restart")):
            yield f"{name} is ended, although the plan is not about it"
    for name, vm in later.vms.items():
        if planned(name, "boot", "restart") and not vm.primary:
            yield f"{name} is down, although the preview promises a boot"
    for name in harm.unfit:
        if CONSENT not in outcome.preview and not any(
                effect["urgent"] for effect in outcome.effects):
            yield f"{name} moves to a standby that is not fit"
    for data in harm.lost:
        if data not in outcome.preview or CONSENT not in outcome.preview:
            yield f"{data} is lost without consent"


@dataclass
class Result:
    label: str
    approved: bool
    violation: str = ""


def run(seed: int, driver: Driver) -> Iterator[Result]:
    """Tries COMMANDS_PER_WORLD commands, each on the same cluster."""
    rng = random.Random(seed)
    world = settled_world(rng, driver)
    for _ in range(COMMANDS_PER_WORLD):
        case = random_case(rng, world)
        outcome = driver.command(world, *case.arguments, "--dry-run")
        if outcome.status != 0 or not outcome.effects:
            yield Result(case.label, False)
            continue
        model = Model(case.after, driver)
        for effect in outcome.effects:
            model.apply(effect)
        model.settle()
        violations = list(list_violations(world, case.after, outcome,
                                          model.harm))
        if case.label == "takeover":
            violations.clear()  # It never waits for the guard.
        yield Result(case.label, True, "\n".join(violations and [
            f"--seed {seed}: {'; '.join(violations)}",
            " ".join(case.arguments)[:200], outcome.preview,
            *map(repr, world.resources.values()), *world.constraints,
            f"online {world.online}, drained {world.drained}, "
            f"cpus {world.cpus}"]))
