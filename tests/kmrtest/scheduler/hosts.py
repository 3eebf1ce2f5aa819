# SPDX-License-Identifier: GPL-2.0-or-later
"""Controls tests/sim/hosts, which runs kemarid's core for each VM and node."""

import json
import subprocess
from typing import Any

from kmrtest.component import program
from kmrtest.scheduler.cib import NODES, VMS


class Hosts(subprocess.Popen):
    """`log` receives the transitions, and `states` each VM's last answer."""

    def __init__(self) -> None:
        super().__init__([program("tests/sim/hosts")], stdin=subprocess.PIPE,
                         stdout=subprocess.PIPE, text=True, bufsize=1)
        self.log: list[str] = []
        self.states: dict[str, dict[str, Any]] = {}

    def send(self, command: str, vm: str, node: str = NODES[0],
             argument: object = "") -> int:
        """Returns the OCF code of an action, or 0 for another command."""
        print(command, VMS.index(vm), NODES.index(node), argument,
              file=self.stdin)
        while not (line := self.stdout.readline()).startswith("{"):
            assert line, "tests/sim/hosts has exited"
            self.log.append(f"    {VMS[int(line[0])]}:{line[1:-1]}")
        self.states[vm] = json.loads(line)
        assert not self.states[vm]["failed"], self.log[-1]
        return self.states[vm]["code"]

    def send_all(self, command: str, node: str = NODES[0],
                 argument: object = "") -> None:
        for vm in VMS:
            self.send(command, vm, node, argument)

    def on(self, vm: str, node: str) -> dict[str, Any]:
        return self.states[vm]["nodes"][NODES.index(node)]

    def primary(self, vm: str) -> str | None:
        return next((node for node in NODES if self.on(vm, node)["guest"]),
                    None)

    def is_protected(self, vm: str) -> bool:
        return any(self.on(vm, node)["phase"] == "PROTECTED" for node in NODES)
