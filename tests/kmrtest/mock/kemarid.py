# SPDX-License-Identifier: GPL-2.0-or-later
"""Answers for the kemarids of three nodes, behind unit/ctl_server.c.

A guest runs where the CIB's status has its promoted instance. The tasks are
real, and each node has directories of its own for them.
"""

import json
import os
import socketserver
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import unquote
from xml.etree import ElementTree

from kmrtest import build
from kmrtest.component import program, run

PROTOCOL = 21
NODES = "node1", "node2", "node3"
TOP = Path("/run/mock")
CIB, LOG = TOP / "cib.xml", TOP / "log"
SOCKET = "/run/stub.sock"
QUERIES = {"status", "events", "health", "history", "doctor", "task",
           "check-boot", "check-move", "check-replica", "rebalance",
           "emulators"}
ON_NODE = """mount --bind $0/images /var/lib/libvirt/images &&
mount --bind $0/state /var/lib/kemari && exec "$@" """

Reply = tuple[int, str, str]
DONE: Reply = 0, "", ""


def reply(value: object) -> Reply:
    return 0, json.dumps(value), ""


def refusal(text: str) -> Reply:
    return 1, "", text


def on_node(node: str, *arguments: str, input: str = "") -> object:
    """Returns the JSON that kemarictl prints on `node`, or None."""
    environment = os.environ | {"MOCK_NODE": node}
    done = subprocess.run(
        ["unshare", "--mount", "sh", "-c", ON_NODE, TOP / node,
         program("kemarictl"), *arguments],
        input=input, stdout=subprocess.PIPE, text=True, env=environment)
    return json.loads(done.stdout or "null")


def settle(*options: str) -> None:
    """Lets the scheduler act, after the events that `options` inject."""
    run("crm_simulate", "--quiet", "--simulate", "--xml-file", CIB,
        "--save-output", f"{CIB}.new", *options)
    os.rename(f"{CIB}.new", CIB)


def instances(cib: ElementTree.Element, vm: str) -> tuple[str, str]:
    """Returns the nodes of the primary and of the standby, or "" for none."""
    primary = standby = ""
    for node in cib.iterfind("status/node_state[@crmd='online']"):
        actions = node.findall(f".//lrm_rsc_op[@id='{vm}_last_0']")
        action = actions[-1].get("operation") if actions else "stop"
        if action == "promote":
            primary = node.attrib["uname"]
        elif action in ("start", "demote"):
            standby = standby or node.attrib["uname"]
    return primary, standby


def definition(cib: ElementTree.Element, vm: str, name: str) -> str:
    found = cib.find(f".//template[@id='kemari-definition-{vm}']"
                     f"//nvpair[@name='{name}']")
    return "" if found is None else unquote(found.attrib["value"])


class Kemarid:
    def __init__(self) -> None:
        self.quorate = True
        self.protocols: dict[str, int] = {}  # of the nodes that differ
        self.online = list(NODES)
        # These members replace those of a VM's status. The keys are the VMs
        # that kemarid knows.
        self.pairs: dict[str, dict] = {}
        self.generation = 1
        # These are each node's replies to check-boot, of which the last one
        # is repeated. Other nodes do not know that request.
        self.verdicts: dict[str, list[dict]] = {}
        self.boot_request: tuple[str, ...] = ()
        self.asked = NODES[0]

    def answer(self, verb: str, *arguments: str) -> Reply:
        if verb not in QUERIES and "--dry-run" not in arguments:
            with LOG.open("a") as log:
                print("kemarid:", verb, *arguments, file=log)
        handler = getattr(self, "on_" + verb.replace("-", "_"), None)
        return handler(*arguments) if handler else DONE

    def pair(self, cib: ElementTree.Element, vm: str) -> dict:
        primary, standby = instances(cib, vm)
        pair: dict = {
            "name": vm, "resource": vm, "state": "stopped", "reason": "",
            "generation": self.generation, "voters": NODES,
            "missing_voters": [n for n in NODES if n not in self.online],
            "owner": primary or NODES[0], "spare_plan": {"obstacle": "none"},
            "network": {"state": "ok", "nics": 1, "bridges": ["br0"]}}
        if definition(cib, vm, "disks") == "replicated":
            current = [primary, standby] if primary else NODES[:2]
            pair["replicated_disks"] = {
                "current": list(filter(None, current)), "disks": [],
                "replicas": [{"node": node, "intact": True,
                              "empty": node not in current}
                             for node in self.online]}
            pair["verify"] = {}
        if primary:
            pair["state"] = "protected" if standby else "degraded"
        for role, node in ("primary", primary), ("standby", standby):
            pair[role] = None if not primary or not node else {
                "node": node, "instance": f"{vm}-{node}-{self.generation}",
                "health": "ok", "run_state": "running", "qemu": "10.0.0"}
        return pair | self.pairs[vm]

    def on_status(self, vm: str = "") -> Reply:
        cib = ElementTree.parse(CIB).getroot()
        for resource in cib.iterfind(".//clone/primitive"):
            self.pairs.setdefault(resource.attrib["id"], {})
        if vm and vm not in self.pairs:
            return refusal(f"no such VM: {vm}")
        return reply({
            "node": NODES[0], "quorate": self.quorate, "corosync": True,
            "libvirt": True, "fencer": True, "nodes": self.online,
            "members": [{"name": node, "id": number,
                         "corosync": node in self.online,
                         "responsive": node in self.online,
                         "protocol": self.protocols.get(node, PROTOCOL),
                         "survey": {"libvirt": True, "memory_mib": 8192}}
                        for number, node in enumerate(NODES, 1)],
            "pairs": [self.pair(cib, name) for name in self.pairs
                      if vm in ("", name)]})

    def on_task(self, message: str) -> Reply:
        def serve(node: str) -> object:
            self.asked = node
            return on_node(node, "node-task", node, input=message)

        task = json.loads(message)
        to = [task["wait_for"]] if "wait_for" in task else task.get("to")
        nodes = [node for node in self.online
                 if to in (None, "online") or node in to]
        # A request does not say from which node's task it comes.
        with ThreadPoolExecutor(1 if self.verdicts else None) as pool:
            results = pool.map(serve, nodes)
        self.asked = NODES[0]
        return reply({"nodes": dict(zip(nodes, results))})

    def on_check_boot(self, *arguments: str) -> Reply:
        self.boot_request = arguments
        if not (replies := self.verdicts.get(self.asked)):
            return 2, "", "unknown command"
        return reply(replies.pop(0) if replies[1:] else replies[0])

    def on_doctor(self) -> Reply:
        report = on_node(NODES[0], "--output-as=json", "doctor", "--here")
        return reply({"nodes": dict.fromkeys(self.online, report)})

    def on_events(self, *arguments: str) -> Reply:
        return reply([])

    def on_history(self, *arguments: str) -> Reply:
        return 0, "0\n", ""

    def on_health(self) -> Reply:
        return reply({"nodes": [{"node": node, "health": "green"}
                                for node in self.online]})

    def on_rebalance(self, *arguments: str) -> Reply:
        return reply({"moves": []})

    def on_check_move(self, vm: str, kind: str) -> Reply:
        if not all(instances(ElementTree.parse(CIB).getroot(), vm)):
            return refusal(f"{vm} is not protected")
        return DONE

    def on_handover(self, vm: str) -> Reply:
        if (checked := self.on_check_move(vm, "handover")) != DONE:
            return checked
        nodes = instances(ElementTree.parse(CIB).getroot(), vm)
        for node, score in zip(nodes, (100, 10000)):
            run("/usr/sbin/crm_attribute", "--node", node, "--lifetime=reboot",
                f"--name=master-{vm}", f"--update={score}")
        self.generation += 1
        settle()
        return DONE

    on_takeover = on_handover

    def on_suspend(self, vm: str, duration: str) -> Reply:
        self.pairs[vm] = {} if duration == "0" else {
            "state": "unprotected", "standby": None,
            "suspended_s": int(duration)}
        return DONE

    def on_undefine(self, vm: str, *options: str) -> Reply:
        known = vm in self.pairs
        if "--dry-run" not in options:
            self.pairs.pop(vm, None)
        return reply({"known": known})

    def on_force_boot(self, vm: str, *consent: str) -> Reply:
        if vm not in self.pairs:
            return refusal(f"no such VM: {vm}")
        return DONE if consent else (2, "", "kemarid's preview")

    on_discard = on_force_boot

    def on_force_quorum(self, vm: str, *risks: str) -> Reply:
        if self.quorate:
            return refusal(f"{vm} has a majority")
        return reply({"risks": "kemarid's preview"})

    def on_emulators(self) -> Reply:
        return reply({"10.0": str(build.emulator())})


class Server(socketserver.ThreadingUnixStreamServer):
    """Its threads have the namespaces of the thread that starts it."""

    class Handler(socketserver.StreamRequestHandler):
        server: "Server"

        def handle(self) -> None:
            answer = self.server.kemarid.answer(*json.load(self.rfile))
            self.wfile.write(json.dumps(answer).encode())

    request_queue_size = 64

    def __init__(self) -> None:
        super().__init__(SOCKET, self.Handler)
        self.kemarid = Kemarid()
