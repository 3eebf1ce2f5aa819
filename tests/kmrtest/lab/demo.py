#!/usr/bin/python3
# SPDX-License-Identifier: GPL-2.0-or-later
"""The main job, on a lab cluster: a protected VM whose client does not notice
that its primary is killed, that its primary's node vanishes, and that it is
moved. See tests/demo/README.md. Run by ./quickstart demo."""

import argparse
import json
import os
import shutil
import signal
import sys
import time

sys.dont_write_bytecode = True
TOP = os.path.dirname(os.path.dirname(os.path.dirname(
    os.path.realpath(__file__))))
sys.path.insert(0, TOP + "/tests/lab")
sys.path.insert(0, TOP + "/tests/demo")

from kmrtest.lab import base, cluster, detector, power  # noqa: E402
from kmrtest.lab.client import Client, find_client, mac  # noqa: E402
from kmrtest.lab import disks  # noqa: E402
from kmrtest.lab import pair  # noqa: E402
from kmrtest.lab import timeline  # noqa: E402
from kmrtest.wait import wait_for

CREATE = ("pcs resource create vm0 ocf:kemari:vm "
          "config=/etc/kemari/vm0.xml promotable promoted-max=1 clone-max=2 "
          "notify=true interleave=true failure-timeout=60s "
          "resource-stickiness=INFINITY")
DISKS = {"own": "disks=own origin=node1", "reserved": "disks=reserved",
         "shared": ""}
MAC = mac("vm0")
PROTECT_S = 120      # until the pair is protected, from whatever state
QUIET_S = 2          # of traffic before a fault and after it


class Interrupted(Exception):
    pass


def say(text=""):
    print(text, flush=True)


def step(text):
    say(f"\n== {text}")


# -------------------------------------------------------------------- faults

def kill_qemu(primary, _standby):
    """SIGKILL for the primary's QEMU, and nothing else."""
    pid = pair.qemu_pid(primary)
    say(f"$ kill -9 {pid}        # on {primary}: QEMU of vm0")
    done = pair.on(primary, "/usr/bin/python3", "-ISc",
                   "import os, sys, time\n"
                   "now = time.monotonic_ns()\n"
                   "os.kill(int(sys.argv[1]), 9)\n"
                   "print(now // 1000)", str(pid))
    return int(done)


def kill_node(primary, _standby):
    """The plug of the whole node. The cluster is told nothing."""
    say(f"$ lab kill {primary}        # power cut")
    power.command(f"off {primary}")
    return timeline.power_time(f"{primary} off")


def vanish(primary, _standby):
    say(f"$ lab vanish {primary}        # power cut, for its fence device too")
    power.command(f"vanish {primary}")
    return timeline.power_time(f"{primary} off")


def power_returns(node, at):
    """Not before Pacemaker has tried to fence the node."""
    wait_for("a fencing that fails", lambda: timeline.power_time(
        f"{node} reboot failed", at), 60, 0.5)
    say(f"  Pacemaker cannot fence {node}. The guest runs on {pair.primary()}.")
    say(f"$ lab boot {node}        # the power is back")
    power.command(f"on {node}")


def move(primary, standby):
    command = "pcs resource move vm0-clone --promoted"
    node = [name for name in base.nodes()
            if name not in (primary, standby)][0]
    say(f"$ {command}        # on {node}")
    now = time.monotonic_ns() // 1000
    # nice: in a real cluster pcs does not compute on the guest's host, where
    # it runs is a third machine
    for line in pair.on(node, "nice", "-n", "19", *command.split(),
                        errors=True).splitlines():
        say(f"  {line}")
    return now


FAULTS = [
    ("qemu-kill", 'the primary\'s QEMU is killed', kill_qemu),
    ("node-kill", 'the primary\'s node loses its power', kill_node),
    ("move", "an operator moves the VM", move),
]
FAULTS_UNFENCED = [
    FAULTS[0],
    ("vanish", 'the primary\'s node vanishes', vanish),
    FAULTS[2],
]


# ---------------------------------------------------------------------- main

def create(kind):
    command = CREATE
    if kind != "shared":
        command = command.replace(" clone-max=2", "").replace(
            "promotable", DISKS[kind] + " promotable")
    if kind == "reserved":
        say(f"$ nbdkit {disks.PLUGIN} dir=...        # on the storage server")
        disks.serve_reserved()
    if kind == "own":
        say(f"$ qemu-img create -f qcow2 {disks.FOLDER}/vm0.qcow2 {disks.SIZE}"
            "        # on each node")
        for node in base.nodes():
            disks.add_replica(node)
    say(f"$ {command}")
    pair.on("node1", *command.split(), errors=True)
    return pair.wait_protected(PROTECT_S, say)


def double_runs(owners, kind):
    """Only the lab's own storage server has a log of writes."""
    found = 0
    outputs = {"frames": detector.all_frames(MAC)}
    if kind == "shared":
        outputs["writes"] = detector.all_writes("vm0")
    for what, each in outputs.items():
        doubles, text = detector.count_double_runs(each, owners)
        found += doubles
        say(f"double runs by {what}: {doubles} ({text})")
    return found


def check_equal(client):
    difference = disks.difference(client, pair.sides())
    if difference:
        raise base.LabError(f"the disks differ: {difference}")
    say("  qemu-img compare: both disks are equal")


def one_fault(name, title, act, client):
    primary, standby = pair.sides()
    step(f"{title}: primary on {primary}, standby on {standby}")
    at = act(primary, standby)
    # Nobody asks anything meanwhile: it would cost the guest its processor.
    wait_for("answers", lambda: client.answers_since(at) > 5, 60, 1)
    wait_for("an answer of the new primary",
                  lambda: pair.primary() not in (None, primary), 60, 0.5)
    if name == "vanish":
        power_returns(primary, at)
    status = pair.wait_protected(PROTECT_S, say)
    time.sleep(QUIET_S)
    blackout, first = timeline.blackout(client.log, at)
    steps = timeline.of_fault(pair.events(), at, first, primary,
                              name == "node-kill")
    for item in steps:
        say(f"  {item['ms']:9.1f} ms  {item['step']:<13} {item['text']}")
    say(f"  blackout of the client: {blackout:.1f} ms")
    result = {"name": name, "blackout_ms": round(blackout, 1),
              "from": primary, "to": status["primary"]["node"],
              "timeline": steps}
    fenced = [item["ms"] for item in steps if item["step"] == "fenced"]
    if fenced:
        result["fenced_ms"] = fenced[0]
    return result


def demo(client, kind):
    result = {"lost": 0, "duplicated": 0, "resets": 0, "double_runs": 0,
              "faults": []}
    step("a cluster of three nodes")
    cluster.up(3)
    step("the protected VM")
    if kind != "shared":
        client.make_ordinary()
    status = create(kind)
    say(pair.on("node1", "crm_mon", "-1A"))
    owners = [status["primary"]["node"]]
    step("a client outside the nodes")
    client.start()
    time.sleep(QUIET_S)
    for name, title, act in FAULTS if kind == "shared" else FAULTS_UNFENCED:
        fault = one_fault(name, title, act, client)
        result["faults"].append(fault)
        owners.append(fault["to"])
        if kind == "own":
            check_equal(client)
            time.sleep(QUIET_S)
    step("the verdict")
    ledger = client.stop()
    for key in ("lost", "duplicated", "resets"):
        result[key] = ledger[key]
    result["ledger"] = ledger
    say(f"ledger: {ledger['acknowledged']} requests acknowledged, "
        f"{ledger['lost']} lost, {ledger['duplicated']} applied twice, "
        f"{ledger['resets']} resets: "
        f"{'good' if ledger['good'] else 'NOT GOOD'}")
    result["double_runs"] = double_runs(owners, kind)
    for fault in result["faults"]:
        say(f"{fault['name']:<10} blackout {fault['blackout_ms']:8.1f} ms" +
            (f", of which {fault['fenced_ms']:.1f} until fencing was "
             "confirmed" if "fenced_ms" in fault else ""))
    good = ledger["good"] and result["double_runs"] == 0
    say("nothing was lost" if good else "SOMETHING WAS LOST")
    return result, good


def keep_logs():
    """For whoever looks for the reason later."""
    folder = os.environ.get("KEMARI_RESULTS")
    if not folder or not os.path.isdir(base.DATA):
        return
    target = folder + "/demo-logs"
    os.makedirs(target, exist_ok=True)
    for node in base.nodes():
        shutil.copytree(f"{base.DATA}/nodes/{node}/var/log",
                        f"{target}/{node}", dirs_exist_ok=True)
    for path in (base.LOGS, base.RECORDS):
        shutil.copytree(path, f"{target}/{os.path.basename(path)}",
                        dirs_exist_ok=True)
    say(f"logs: {target}")


def on_signal(number, _frame):
    for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(each, signal.SIG_IGN)
    raise Interrupted(f"signal {number}")


def main():
    parser = argparse.ArgumentParser(prog="tests/demo/run")
    parser.add_argument("--keep", action="store_true",
                        help="leave the lab up")
    parser.add_argument("--json", metavar="FILE", help="results as data")
    parser.add_argument("--disks", choices=DISKS, default="own")
    args = parser.parse_args()
    if os.geteuid() != 0:
        raise base.LabError("must be run as root")
    client = Client(find_client())
    cluster.check_free()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, on_signal)
    began = time.monotonic()
    done = False
    try:
        result, good = demo(client, args.disks)
        result["seconds"] = round(time.monotonic() - began, 1)
        if args.json:
            base.write_atomically(args.json, json.dumps(result, indent=1) +
                                  "\n")
        done = good
    finally:
        if not done:
            try:
                keep_logs()
            except (OSError, shutil.Error, base.LabError) as error:
                say(f"logs: {error}")
        if args.keep and os.path.exists(base.RUN):
            say("\nThe lab is left up:\n"
                f"  {base.HERE}/lab exec node1 bash     # a node\n"
                f"  {base.HERE}/lab status\n"
                f"  {base.HERE}/lab down                # end of it")
        else:
            cluster.down()
    return 0 if good else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Interrupted as problem:
        print(f"demo: interrupted by {problem}", file=sys.stderr)
        sys.exit(130)
    except base.LabError as problem:
        print(f"demo: {problem}", file=sys.stderr)
        sys.exit(1)
