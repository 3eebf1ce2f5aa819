# SPDX-License-Identifier: GPL-2.0-or-later
"""A step is taken only for an approved effect, and only while it is safe."""

import json
import time
from xml.etree.ElementTree import tostring

import pytest

from kmrtest.component import cases
from kmrtest.guard.driver import Driver
from kmrtest.guard.trial import fence_device, new_vm
from kmrtest.guard.world import World
from kmrtest.scheduler.cib import NODES, colocation

pytestmark = [pytest.mark.ci, pytest.mark.parallel]
FRESH_S = 3  # Until then, the runner trusts its snapshot.


@pytest.fixture
def world():
    """Has db and app on node1, and dns stopped."""
    world = World({"fencing": fence_device()})
    for number, name in enumerate(["db", "app", "dns"]):
        vm = world.resources[name] = new_vm(name, number)
        vm.current, vm.enabled = list(NODES[:2]), name != "dns"
        if vm.enabled:
            vm.primary, vm.standby = vm.current
            vm.roles = dict.fromkeys(NODES, "started") | {"node1": "promoted"}
    return world


@pytest.fixture
def declare(isolated, world):
    """Returns the outcome of a plan with `steps`, and what it has sent.

    `meanwhile` maps a request to a function that runs when it arrives.
    """
    def run(vm, effects, *steps, meanwhile={}):
        def observe(name):
            sent.append(name)
            meanwhile.get(name, lambda: None)()

        sent = []
        driver.observe = observe
        plan = json.dumps([{"vm": vm} | effect for effect in effects])
        return driver.command(world, "declare", vm, plan, *steps,
                              "--accept-data-loss"), sent

    with Driver() as driver:
        yield run


@cases("vm, step, kind, sends",
       disable=("db", "disable", "stop", "cibadmin"),
       enable=("dns", "enable", "boot", "cibadmin"),
       destroy=("db", "destroy", "kill", "destroy"),
       reset=("db", "reset", "reset", "reset"),
       handover=("db", "handover", "move", "handover"),
       discard=("db", "discard", "give-up", "discard"),
       force_boot=("dns", "force-boot", "give-up", "force-boot"),
       virsh=("db", "virsh", "stop", "virsh"))
def test_step_needs_its_effect(declare, vm, step, kind, sends):
    outcome, sent = declare(vm, [{"kind": "configure"}], step)
    assert outcome.status == 1 and "is not in the plan" in outcome.preview
    assert sends not in sent
    outcome, sent = declare(vm, [{"kind": kind, "node": "node1"}], step)
    assert outcome.status == 0, outcome.preview
    assert sends in sent


def test_effect_on_another_vm_does_not_count(declare):
    outcome, sent = declare("db", [{"kind": "move", "vm": "app"}], "handover")
    assert "is not in the plan" in outcome.preview and "handover" not in sent


def test_stale_plan_is_judged_again(declare, world):
    def add_constraint():
        world.constraints.append(tostring(colocation("app", "db", "INFINITY"),
                                          "unicode"))
        time.sleep(FRESH_S)

    outcome, sent = declare("db", [{"kind": "stop"}], "resync", "disable",
                            meanwhile={"resync": add_constraint})
    assert "app would be stopped" in outcome.preview and "cibadmin" not in sent


def test_later_loss_needs_the_preview(declare, world):
    """The image is deleted during the first step."""
    outcome, sent = declare(
        "db", [{"kind": "reset"}, {"kind": "kill"}], "reset", "destroy",
        meanwhile={"reset": lambda: setattr(world.vms["db"], "deleted", True)})
    assert "the plan did not say this" in outcome.preview
    assert "ONLY COPY" in outcome.preview and "destroy" not in sent


def test_later_step_needs_the_nodes(declare, world):
    outcome, sent = declare(
        "db", [{"kind": "need"}, {"kind": "reset"}, {"kind": "kill"}], "reset",
        "destroy", meanwhile={"reset": world.online.pop})
    assert "needs node3" in outcome.preview and "destroy" not in sent


def test_deletion_notices_a_start_before_its_ban(declare, world):
    plan = [{"kind": "delete", "node": "node1", "path": "/images/dns"}]
    outcome, sent = declare("dns", plan, "discard")
    assert outcome.status == 0
    assert sent.index("cibadmin") < sent.index("discard")
    outcome, sent = declare("dns", plan, "discard", meanwhile={
        "cibadmin": lambda: setattr(world.vms["dns"], "enabled", True)})
    assert "dns is not stopped" in outcome.preview and "discard" not in sent
