# SPDX-License-Identifier: GPL-2.0-or-later
"""Turns the advice that Kemari prints into steps."""

import re

from kmrtest.administrator.step import CONSENT, Step
from kmrtest.administrator.world import image_at

QUOTED = r"'[^'\n]*'|\\."  # Punctuation ends a command only outside of these.
COMMAND = re.compile(
    r"(?:[Oo]n (node\d)(?:, run)?|run|with): "
    rf"(kemarictl (?:{QUOTED}|[^\n;,()`'\\])*(?:{QUOTED}|[\w/]))")
ELSEWHERE = re.compile(r"run (?:this command|the \w+) on (node\d)"
                       r"|on (node\d); run th\w+ command there")
IN_THE_WAY = re.compile(r"(node\d): disk \w+: (\S+) has data.*"
                        r"(an empty image|move it aside)")
STALE = re.compile(r"on (the other nodes|node\d) are stale.*can be deleted")
MOVED = re.compile(r"Disk (\w+) has moved. You can delete its old image")
OPTION = re.compile(r"anyway, add (--from=\S+)")
PCS = re.compile(r"pcs resource (enable|disable)")
LIFT = re.compile(r"run: (pcs constraint delete [\w.-]*\w)")
# These commands need an editor or a further argument, or change nothing.
UNUSABLE = re.compile(r"kemarictl (edit|status|events|doctor|console|notify)"
                      r"|\b[A-Z]{3,}\b")
# The status may also advise these commands of pcs.
PCS_LINE = re.compile(r"pcs (constraint|node|property|resource (?!delete))")
# With these words, the status asks for something else before its command.
LATER = re.compile(r"\bthen\b|, and run\b")
REPAIRS = ("move-aside", "empty-image")
DESTRUCTIVE = ("discard", "force-boot", "force-quorum", "restore",
               "site promote", "undefine --remove-all-storage")


def _step(node, command):
    """The administrator accepts whatever the advised command asks."""
    step = Step(node, command)
    if {step.name, step.kind} & set(DESTRUCTIVE) and not step.consents:
        return Step(node, f"{command} {CONSENT}")
    return step


def _commands(text, node):
    return [_step(named or node, command)
            for named, command in COMMAND.findall(text)
            if not UNUSABLE.search(command)]


def in_output(step, result, world):
    """Returns the steps that a command's output, or the manual, suggests."""
    if step.kind == "recover --as":  # The copy is left alone.
        return []
    output = result.output
    steps = _commands(output, step.node)
    steps += [Step("".join(nodes), step.command)
              for nodes in ELSEWHERE.findall(output)]
    steps += [Step(step.node, command)
              for command in PCS.findall(output) + LIFT.findall(output)]
    if (re.search("repeat (it|th)", output)
            or step.interruption and result.interrupted and result.status):
        steps.append(Step(step.node, step.command))
    steps += [Step(step.node, f"{step.command} {option}")
              for option in OPTION.findall(output)]
    steps += [Step(step.node, f"delete-old-image {world.disks[target].image}")
              for target in MOVED.findall(output)]
    if found := IN_THE_WAY.findall(output):
        chore = "move-aside" if "aside" in found[0][2] else "empty-image"
        files = " ".join(f"{node}/{image_at(path)}" for node, path, _ in found)
        steps.append(Step(step.node, f"{chore} {files}"))
    if found := STALE.findall(output):
        nodes = [node for node in world.nodes if node in found
                 or "the other nodes" in found and node != step.node]
        steps.append(Step(step.node, f"delete-images {' '.join(nodes)}"))
    return steps


def _in_status(world):
    """Returns (step, is_next) for each command that the status suggests."""
    first = world.nodes[0]
    if world.operations:
        # The diagnosis has no command while something else must come first.
        waits = any(each["id"] == "operation-unfinished" and not each["command"]
                    for each in world.conditions)
        return [(_step(each["node"] or first, each[way]),
                 way == "undo" or not waits)
                for each in world.operations for way in ("finish", "undo")
                if each.get(way)]
    if not world.has_resource:  # Only JSON and --all still show the VM.
        return []
    return [(step, not LATER.search(text)) for text in world.choices
            for step in _commands(text, first)] + [
        (_step(each["command_node"] or first, each["command"]),
         not LATER.search(each["action"]))
        for each in world.conditions
        if (each["command"].startswith("kemarictl")
            or PCS_LINE.match(each["command"]))
        and not UNUSABLE.search(each["command"])]


def in_status(world):
    """Returns the steps that the status suggests."""
    return [step for step, _ in _in_status(world)]


def is_in_status(step, world):
    """Tells whether the status suggests a step as the next thing to do."""
    return any(each == Step(step.node, step.command) and is_next
               for each, is_next in _in_status(world))
