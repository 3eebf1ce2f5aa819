# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the real kemarictl and Pacemaker's real tools on a World."""

import contextlib
import functools
import json
import os
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from kmrtest.component import program
from kmrtest.guard.world import World

Reply = tuple[int, str, str]
Effect = dict[str, Any]
INPUT, OUTPUT, SAVED = (Path(f"/run/{name}.xml")
                        for name in ("input", "output", "saved"))


class Tool(subprocess.Popen):
    """A tool of Pacemaker that stays loaded; see tests/sim/fork_server.c."""

    def __init__(self, *command: str) -> None:
        super().__init__(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0,
            stderr=subprocess.DEVNULL, env=os.environ | {
                "LD_PRELOAD": str(program("tests/sim/fork_server.so")),
                "LD_BIND_NOW": "1", "CIB_shadow_dir": "/run",
                "CIB_file": str(INPUT), "FORK_INPUT": str(INPUT),
                "FORK_OUTPUT": str(OUTPUT)})
        SAVED.touch()
        self.answer = functools.lru_cache(64)(self._answer)

    def _answer(self, cib: str) -> tuple[str, str]:
        """Returns the output, and what the tool has written to SAVED."""
        assert self.stdin and self.stdout
        INPUT.write_text(cib)
        self.stdin.write(b"\0")
        status = self.stdout.read(1)
        assert status, f"{self.args!r} has ended"
        if status != b"\0":
            raise subprocess.CalledProcessError(status[0], self.args)
        return OUTPUT.read_text(), SAVED.read_text()


@dataclass
class Outcome:
    status: int = 0
    preview: str = ""
    effects: list[Effect] = field(default_factory=list)


class Driver(contextlib.ExitStack):
    """`without` names a rule that the guard then lacks.

    `observe` gets the name of each request to kemarid, and of each program that
    would change something. Neither has any effect on the World.
    """

    def __init__(self, without: str = "") -> None:
        super().__init__()
        self.without = without
        self.observe: Callable[[str], object] = lambda name: None
        self.programs: list[tuple[str, ...]] = []  # of the last command
        self.broken: set[str] = set()  # These programs fail.
        self.tools: dict[tuple[str, ...], Tool] = {}
        self.process = self.enter_context(subprocess.Popen(
            [program("tests/sim/commands")], stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, text=True, bufsize=1))
        self.planner = self.enter_context(Tool(
            "crm_simulate", "--xml-pipe", "--quiet", "--save-graph",
            str(SAVED)))

    def run(self, world: World, argv: list[str], text: str | None) -> Reply:
        command = tuple(argv[argv.index("--") + 1:])
        self.programs.append(command)
        if command[0] in self.broken:
            return 1, "", f"{command[0]} is broken"
        if "--no-children" in command:
            return 0, world.cib().partition(">")[0] + "/>", ""
        if command[0] == "cibadmin" and "--query" in command:
            return 0, world.cib(), ""
        if command[0] == "sh":
            return 0, "<diff/>", ""  # crm_diff
        if command[0] in ("cibadmin", "virsh"):
            self.observe(command[0])
            return 0, "", ""
        if command[0] not in ("crm_mon", "crm_simulate"):
            return 1, "", "this is not simulated"
        path = command[-1] if "--save-output" in command else None
        command = tuple(str(SAVED) if word == path else word
                        for word in command)
        if command not in self.tools:
            self.tools[command] = self.enter_context(Tool(*command))
        try:
            output, saved = self.tools[command].answer(text or world.cib())
        except subprocess.CalledProcessError as error:
            # crm_simulate cannot play a transition with a cycle of orderings.
            return error.returncode, "", str(error)
        if path:
            Path(path).write_text(saved)
        return 0, output, ""

    def task(self, world: World, message: dict[str, Any]) -> Reply:
        def result(node: str) -> dict[str, Any]:
            if message["task"] == "survey-storage":
                vm = world.vms[message["request"]["vm"]]
                files = {vm.image: True} if node in vm.current else {}
                return {"storage": {"vm": vm.name, "node": node, "files": files,
                                    "existing": files}}
            if message["task"] == "check-boot":
                able = world.vms[message["request"]["vm"]].has_data(node)
                return {"allowed": able, "obstacle": "wrong data" * (not able)}
            missing = [f"/iso/{name}" for name, vm in world.vms.items()
                       if node in vm.without_cd]
            return {"paths": [path for path in missing
                              if path in message["request"].get("paths", [])]}

        return 0, json.dumps({"nodes": {node: result(node)
                                        for node in world.online}}), ""

    def ask(self, world: World, verb: str, *arguments: str) -> Reply:
        """This kemarid refuses nothing, so that all depends on the guard."""
        self.observe(verb)
        if verb == "task":
            return self.task(world, json.loads(arguments[0]))
        if verb in ("discard", "force-boot") and len(arguments) == 1:
            return 2, "", "kemarid's preview"
        return 0, json.dumps(world.status() if verb == "status" else {}), ""

    def command(self, world: World, *arguments: str) -> Outcome:
        assert self.process.stdout
        outcome = Outcome()
        self.programs.clear()
        reply: object = {"argv": ["kemarictl", *arguments],
                         "without": self.without}
        while True:
            if reply:
                print(json.dumps(reply), file=self.process.stdin)
            match json.loads(self.process.stdout.readline()):
                case "run", argv, text:
                    reply = self.run(world, argv, text)
                case "ask", request:
                    reply = self.ask(world, *request)
                case "plan", effects:
                    outcome.effects, reply = effects, None  # The last counts.
                case "exit", status, preview:
                    assert status >= 0, f"kemarictl has crashed:\n{preview}"
                    outcome.status, outcome.preview = status, preview
                    return outcome
