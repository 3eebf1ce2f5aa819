# SPDX-License-Identifier: GPL-2.0-or-later
"""A step is taken only for an approved effect, and only while it is safe."""

import json
from xml.etree.ElementTree import tostring

import pytest

from kmrtest.component import cases
from kmrtest.guard.driver import Driver
from kmrtest.guard.trial import fence_device, new_vm
from kmrtest.guard.world import World
from kmrtest.scheduler.cib import NODES, colocation

pytestmark = [pytest.mark.ci, pytest.mark.parallel]
LOAD = "cibadmin", "--query"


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
def driver(isolated):
    with Driver() as driver:
        yield driver


@pytest.fixture
def declare(driver, world):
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

    return run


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
    # This step destroys the domain db.
    outcome, sent = declare("app", [{"kind": "stop"}], "virsh")
    assert "is not in the plan" in outcome.preview and "virsh" not in sent


def test_effect_that_was_never_approved_does_not_count(declare):
    outcome, sent = declare("db", [{"kind": "reset"}], "plan-kill", "destroy")
    assert "is not in the plan" in outcome.preview and "destroy" not in sent


def test_unchanged_cib_is_loaded_once(declare, driver):
    _, sent = declare("db", [{"kind": "kill"}], "destroy")
    assert "destroy" in sent and driver.programs.count(LOAD) == 1


def test_stale_plan_is_judged_again(declare, world):
    def add_constraint():
        world.constraints.append(tostring(colocation("app", "db", "INFINITY"),
                                          "unicode"))

    outcome, sent = declare("db", [{"kind": "stop"}], "resync", "disable",
                            meanwhile={"resync": add_constraint})
    assert "app would be stopped" in outcome.preview and "cibadmin" not in sent


def test_loss_that_has_become_another_one_needs_the_preview(declare, world):
    """The replica is written to between the preview and the first step."""
    outcome, sent = declare(
        "dns", [{"kind": "give-up", "node": "node1"}], "resync", "discard",
        meanwhile={"resync": lambda: world.vms["dns"].changed.add("node1")})
    assert "the plan did not say this" in outcome.preview
    assert "discard" not in sent


def test_boot_is_judged_again_before_a_first_step_that_loses(declare, world):
    plan = [{"kind": "overwrite", "node": "node1", "path": "/images/dns"},
            {"kind": "boot", "node": "node1"}]
    outcome, sent = declare("dns", plan, "resync", "discard", meanwhile={
        "resync": lambda: world.drained.add("node1")})
    assert "dns cannot boot" in outcome.preview and "discard" not in sent


def test_images_under_an_unmanaged_domain_stay(declare, world):
    world.vms["dns"].unmanaged = "node2"
    outcome, sent = declare("dns", [{"kind": "delete", "node": "node1",
                                     "path": "/images/dns"}], "discard")
    assert "dns is not stopped" in outcome.preview and "discard" not in sent


def test_new_qemu_of_a_live_change_loses_a_deleted_image(declare, world):
    world.vms["db"].deleted = True
    outcome, _ = declare("db", [{"kind": "configure", "live": True,
                                 "replaces": "db"}])
    assert "ONLY COPY" in outcome.preview


def test_takeover_asks_no_tool_of_pacemaker(driver, world):
    def take_over(request):
        if request == "takeover":
            world.vms["db"].primary, world.vms["db"].standby = "node2", "node1"

    world.constraints.append(tostring(colocation("app", "db", "INFINITY"),
                                      "unicode"))
    driver.observe = take_over
    assert "has moved" in driver.command(world, "takeover", "db").preview
    assert not driver.programs


def test_forced_stop_needs_no_scheduler(driver, world):
    def kill(request):
        vm.enabled &= request != "cibadmin"
        if request == "destroy":
            vm.primary, vm.standby, vm.roles = None, None, {}

    vm = world.vms["db"]
    world.constraints.append(tostring(colocation("app", "db", "INFINITY"),
                                      "unicode"))
    driver.observe, driver.broken = kill, {"crm_simulate"}
    outcome = driver.command(world, "stop", "db", "--force")
    assert outcome.status == 0 and not vm.primary, outcome.preview
    assert "constraints of db are not checked" in outcome.preview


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
