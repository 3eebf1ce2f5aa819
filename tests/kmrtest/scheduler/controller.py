# SPDX-License-Identifier: GPL-2.0-or-later
"""Takes the place of Pacemaker's controller, and executes transition graphs.

The scheduler, the resource agent, kemarictl and kemarid's core are real.
"""

import contextlib
import os
import random
import re
import signal
import subprocess
from pathlib import Path
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from kmrtest import build
from kmrtest.component import TIMEOUT, kemarictl, program, run
from kmrtest.scheduler.cib import NODES, VMS, Cib
from kmrtest.scheduler.hosts import Hosts

ROUNDS_MAX = 12
ROUND_MS = 1500  # enough for a takeover, or for a new standby
NO_SCORE = -2**31
NOT_RUNNING, PROMOTED = 7, 8
PLAIN_CODES = {190: 0, 191: PROMOTED}
# The code that a monitor should return after each action, and its interval.
MONITORS = {"start": (0, 11000), "demote": (0, 11000),
            "promote": (PROMOTED, 10000)}


def _agent() -> Path:
    """Returns a copy of the agent that finds its library uninstalled."""
    copy = Path("/run/kemari-agent")
    if not copy.exists():
        copy.write_text(re.sub(r'"/\S*/lib/kemari/(\w+\.sh)"',
                               rf'"{build.TOP}/resource-agents/\1"',
                               program("resource-agents/vm").read_text()))
    return copy


class Controller:
    def __init__(self, cib: Cib, hosts: Hosts, disks: str,
                 rng: random.Random) -> None:
        self.cib, self.hosts, self.disks, self.rng = cib, hosts, disks, rng
        self.online = set(NODES)
        self.last: dict[tuple[str, str], str] = {}  # each instance's action
        self.scores: dict[tuple[str, str], int] = {}
        self.agent_runs = 0
        self.incomplete = False  # There are new constraints.

    def settle(self) -> bool:
        """Runs transitions until nothing changes. Fails if that never ends."""
        idle = False
        for _ in range(ROUNDS_MAX):
            self.hosts.send_all("run", argument=ROUND_MS)
            changed = self.publish_scores() | self.monitor()
            if idle and not changed:
                if not self.answer_questions():
                    return True
            else:
                idle = not (self.transition() | self.complete())
        return False

    # ---- What the nodes report ----

    def publish_scores(self) -> bool:
        before = dict(self.scores)
        for vm in VMS:
            for node in sorted(self.online):
                score = self.hosts.on(vm, node)["score"]
                if self.scores.get((vm, node)) != score:
                    self.scores[vm, node] = score
                    self.cib.set_attribute(node, f"master-{vm}",
                                           None if score == NO_SCORE else score)
        return self.scores != before

    def fail_monitor(self, vm: str, node: str, code: int, status: int) -> None:
        if monitor := MONITORS.get(self.last.get((vm, node), "stop")):
            self.hosts.log.append(f"  the monitor of {vm} fails on {node}")
            self.cib.record(vm, node, "monitor", code, monitor[1], status,
                            expected=monitor[0])
            self.last[vm, node] = "failed"

    def monitor(self) -> bool:
        before = dict(self.last)
        for (vm, node), action in before.items():
            code = self.hosts.on(vm, node)["monitor"]
            code = PLAIN_CODES.get(code, code)
            if (node in self.online and action in MONITORS
                    and code != MONITORS[action][0]):
                self.fail_monitor(vm, node, code, 0)
        return self.last != before

    def complete(self) -> bool:
        """Does what the agent does in the background of a start or monitor."""
        if not self.incomplete:
            return False
        self.incomplete = False
        self.cib.save()
        changes = kemarictl("resource", "complete", VMS[0],
                            f"resource={VMS[0]}")
        self.cib.load()
        self.hosts.log.extend(f"  {line}" for line in changes.splitlines())
        return bool(changes)

    def answer_questions(self) -> bool:
        """kemarid asks for the verdict on a QEMU that Pacemaker ignores."""
        lines = len(self.hosts.log)
        self.cib.save()
        for vm in VMS:
            for node in sorted(self.online):
                if self.hosts.on(vm, node)["asks"]:
                    verdict = kemarictl("resource", "verdict", vm,
                                        f"node={node}", f"resource={vm}",
                                        "promotable=1").strip()
                    self.hosts.send("verdict", vm, node, f"verdict={verdict}")
        return len(self.hosts.log) > lines

    # ---- Transitions ----

    def transition(self) -> bool:
        """Returns whether the scheduler had anything to do for a VM."""
        graph = self.cib.path.with_name("graph.xml")
        self.cib.save()
        run("crm_simulate", "--xml-file", self.cib.path, "--quiet",
            "--save-graph", graph)
        waiting = [(synapse[0][0], {trigger[0].get("id") for trigger
                                    in synapse.find("inputs")})
                   for synapse in ElementTree.parse(graph).getroot()]
        done: set[str] = set()
        acted = False
        while ready := [each for each in waiting if each[1] <= done]:
            self.rng.shuffle(ready)
            for each in ready:
                waiting.remove(each)
                done.add(each[0].get("id"))
                if (code := self.execute(each[0])) is None:
                    continue
                acted = True
                # A new score aborts the transition, if it arrives in time.
                if code or (self.publish_scores() and self.rng.random() < 0.1):
                    return True
        return acted

    def execute(self, action: Element) -> int | None:
        """Returns the OCF code, or None if the action changes no VM."""
        name, node = action.get("operation"), action.get("on_node")
        if name == "stonith":
            self.fence(node)
            return 0
        if action.tag != "rsc_op" or name not in (*MONITORS, "stop"):
            return None
        vm = action.find("primitive").get("id")
        if vm not in VMS:
            self.cib.record(vm, node, name)
            return None
        self.hosts.log.append(f"  {name} {vm} on {node}")
        if name in ("demote", "stop") and self.hosts.on(vm, node)["qemu"]:
            code = self.run_agent(vm, node, name, action.find("attributes"))
        else:
            code = self.hosts.send(name, vm, node, "verdict=stay")
        self.hosts.send("run", vm, argument=50)
        self.cib.record(vm, node, name, code, expected=0)
        self.last[vm, node] = "failed" if code else name
        if code:
            self.hosts.log.append(f"  that has failed with {code}")
        return code

    def run_agent(self, vm: str, node: str, name: str,
                  attributes: Element) -> int:
        origin = NODES[0] if self.disks == "replicated" else ""
        Path(f"/run/kemari/{vm}.name").write_text(vm)
        Path(f"/run/kemari/{vm}.parameters").write_text(
            f"/run/kemari/{vm}.xml {self.disks} {origin}\n")
        self.cib.save()
        self.hosts.send("select", vm, node)
        self.agent_runs += 1
        with subprocess.Popen(
                ["sh", _agent(), name], start_new_session=True,
                stderr=subprocess.DEVNULL, env=os.environ | {
                    f"OCF_RESKEY_{key}": value
                    for key, value in attributes.items()
                } | {"OCF_RESOURCE_INSTANCE": vm,
                     "SCORE": str(self.scores[vm, node])}) as agent:
            try:
                agent.wait(TIMEOUT)
            finally:
                # A blocked drain goes on in the background, in real time.
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(agent.pid, signal.SIGKILL)
        self.cib.load()
        return agent.returncode

    # ---- Nodes ----

    def power_off(self, node: str) -> None:
        self.hosts.send_all("off", node)
        self.cib.leave(node, clean=False)
        self.online.discard(node)
        self.cib.root.set("dc-uuid", min(self.online, default=node))
        self.cib.root.set("have-quorum", str(int(len(self.online) > 1)))
        for vm in VMS:
            self.last.pop((vm, node), None)
            self.scores.pop((vm, node), None)

    def fence(self, node: str) -> None:
        self.hosts.log.append(f"  fence {node}")
        if node in self.online:
            self.power_off(node)
        self.hosts.send_all("fenced", node)
        self.cib.leave(node, clean=True)

    def power_on(self, node: str) -> None:
        self.hosts.send_all("on", node)
        self.cib.leave(node, clean=True)
        self.cib.join(node)
        self.online.add(node)
        self.cib.root.set("have-quorum", str(int(len(self.online) > 1)))

    def split(self) -> None:
        """Isolates each node for a while, during which it is its own DC."""
        everyone, dc = sorted(self.online), self.cib.root.get("dc-uuid")
        self.hosts.send_all("split")
        self.hosts.send_all("run", argument=ROUND_MS)
        for node in everyone:
            self.cib.root.attrib.update({"have-quorum": "0", "dc-uuid": node})
            for other in everyone:
                self.cib.set_member(other, other == node)
            self.transition()
        self.cib.root.attrib.update({"have-quorum": "1", "dc-uuid": dc})
        for node in self.online:
            self.cib.set_member(node, True)
        self.hosts.send_all("heal")
