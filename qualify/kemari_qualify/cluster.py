# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs programs, and talks to kemarid, to Pacemaker and to the other nodes."""

import contextlib
import json
import subprocess
import time
from xml.etree import ElementTree

from . import Failure

TIMEOUT_S = 300
POLL_S = 0.5
DIE_WITH_PARENT = ["setpriv", "--pdeathsig", "KILL"]


def say(text):
    # The cleanup must go on after the terminal has closed.
    with contextlib.suppress(OSError):
        print(time.strftime("%H:%M:%S"), text, flush=True)


def run(*words, text="", check=True):
    """Returns a program's output. Ctrl-C does not reach the program."""
    command = " ".join(words[:2])
    try:
        done = subprocess.run(
            [*DIE_WITH_PARENT, *words], input=text, capture_output=True,
            errors="replace", timeout=TIMEOUT_S, start_new_session=True)
    except subprocess.TimeoutExpired:
        raise Failure(f"`{command}` did not end in {TIMEOUT_S} s") from None
    if check and done.returncode != 0:
        raise Failure(f"{command}: {(done.stdout + done.stderr).strip()}")
    return done.stdout


def poll(timeout_s=TIMEOUT_S):
    """Yields the elapsed seconds at intervals, until the timeout."""
    began = time.monotonic()
    while (elapsed := time.monotonic() - began) < timeout_s:
        yield elapsed
        time.sleep(POLL_S)


def request(*words):
    """Returns kemarid's reply; see kemarid/README.md."""
    return json.loads(run("kemarictl", "request", text=json.dumps(words))
                      or "null")


def task(name, nodes, arguments):
    """Returns the results of a node task by node. Each one must succeed."""
    message = json.dumps({"task": name, "request": arguments,
                          "to": list(nodes)})
    results = request("task", message)["nodes"]
    for node in nodes:
        if results.get(node) is None:
            raise Failure(f"{node} did not answer; see kemarid's log there")
        if "error" in results[node]:
            raise Failure(f"{node}: {results[node]['error']}")
    return {node: results[node] for node in nodes}


def on(nodes, step, **arguments):
    """Calls a method of node.Steps on `nodes`, and returns their results."""
    return task("qualify", nodes, {"nodes": dict.fromkeys(nodes), "step": step,
                                   "arguments": arguments})


def cib():
    return ElementTree.fromstring(run("cibadmin", "--query"))


def crm_mon():
    return ElementTree.fromstring(
        run("crm_mon", "-1", "--inactive", "--output-as=xml"))


def nodes():
    """Returns crm_mon's attributes of each cluster node, by name."""
    return {node.get("name"): node.attrib
            for node in crm_mon().iterfind("nodes/node[@type='member']")}


def hosts():
    """Returns the names of the nodes that do not only vote."""
    voters = cib().iterfind(
        ".//rsc_location[@rsc-pattern='.*'][@resource-discovery='never']")
    return sorted(set(nodes()) - {ban.get("node") for ban in voters})


def instances(vm):
    """Returns Pacemaker's role of each active instance, by node."""
    return {node.get("name"): instance.get("role") for instance
            in crm_mon().iterfind(f"resources//resource[@id='{vm}']")
            for node in instance.iterfind("node")}
