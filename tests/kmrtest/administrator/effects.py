# SPDX-License-Identifier: GPL-2.0-or-later
"""A command that reports a success has done what it is for, and no more."""

import re
from xml.etree import ElementTree

from kmrtest.administrator.world import disks_in, text_in

QUERIES = ("estimate", "console", "backup --list", "backup --run")
# Only these commands, and the option --reboot, may end a running guest.
ENDING = ("stop", "reboot", "reset", "restore", "force-boot", "site sync",
          "site demote", "site promote")
# This matches a preview that promises a boot. "When it next boots" does not,
# and neither does "its newest replica boots, whatever the origin is".
PROMISE = re.compile(
    r"^(?!.*\b(when|if|until|never|whatever)\b).*\bboots\b",
    re.MULTILINE | re.IGNORECASE)
UNIT_KIB = {"KiB": 1, "MiB": 1024}


def _size(xml):
    """Returns the options of `edit` that would give a domain its size."""
    root = next(ElementTree.fromstring(xml).iter("domain"))
    memory = root.find("memory")
    kib = int(memory.text) * UNIT_KIB[memory.get("unit", "KiB")]
    return {"--memory": f"{kib // 1024}M", "--vcpus": root.findtext("vcpu")}


def is_resized(world):
    """Tells whether the definition's size differs from the guest's."""
    return world.definition and _size(world.definition) != _size(world.xml)


def stays_off(world):
    return text_in(world.definition, "metadata/{*}on_poweroff") == "destroy"


def _is_edited(world, options):
    action = "destroy" if stays_off(world) else "restart"
    found = _size(world.definition) | {"--on-poweroff": action}
    return options.items() <= found.items()


def _has_booted(world):
    return world.guest and not is_resized(world)


def check(step, before, world):
    effects = {
        "start": lambda: world.guest if before.qemus else _has_booted(world),
        "stop": lambda: set(world.qemus) <= set(world.plain),
        "reboot": lambda: _has_booted(world) and (
            world.qemus[world.guest] != before.qemus.get(world.guest)),
        "edit": lambda: _is_edited(world, step.options),
        "adopt": lambda: world.has_resource and not world.plain,
        "release": lambda: world.plain and not world.has_resource,
        "define --start": lambda: world.guest and world.enabled,
        "domrename": lambda: (
            world.places.name == step.operands[1]
            or world.vm == step.operands[1])
        and (before.vm == world.vm or before.vm not in world.definitions),
        "detach": lambda: step.words[-1] not in world.disks,
        "move-disk": lambda: (world.disks[step.words[-2]].path
                              == step.words[-1]),
        "provision": lambda: all(
            disk.image in world.files[node] for node in world.nodes
            for disk in disks_in(world.definition).values()),
        "site demote": lambda: not world.guest,
    }
    effect = effects.get(step.kind) or effects.get(step.name)
    assert not effect or effect(), \
        f"no effect: `{step.command}` has reported a success"


def check_boot(step, boot, world):
    """`boot` is what World.boot() returned before the command."""
    if boot and not any(each.name in ENDING or each.has("--reboot")
                        for each in (step, step.rival) if each):
        assert world.boot() == boot, \
            f"ended: the guest has not survived `{step.command}`"


def check_promise(step, output, world):
    """The command has succeeded, or has changed something."""
    is_hindered = step.interruption or step.rival and step.rival.name == "stop"
    awaits_choice = "waits until you run" in output
    if PROMISE.search(output) and not is_hindered and not awaits_choice:
        assert world.guest, \
            f"broken promise: the guest does not run after `{step.command}`"


def check_guest_shutdown(before, world):
    if before.rules:  # A constraint can prevent the stop, or the boot.
        return
    if stays_off(before):
        assert not world.qemus and not world.enabled, \
            "no effect: the guest has not stayed off"
    elif before.protected:
        assert _has_booted(world), \
            "no effect: the guest has not booted from its definition"
