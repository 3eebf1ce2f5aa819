# SPDX-License-Identifier: GPL-2.0-or-later
"""Protects a VM on three nodes, and fails it over three times under a client.

./quickstart demo runs this module. tests/lab/README.md explains its output.
"""

import argparse
import json
import signal
import sys
import time

from kmrtest import build
from kmrtest.lab import (base, cluster, cockpit, detector, disks, evidence,
                         faults, pacemaker, pair, plain, protected, timeline)
from kmrtest.lab.client import Client, mac
from kmrtest.wait import Timeout, now_us, wait_for

SIGNALS = signal.SIGINT, signal.SIGTERM, signal.SIGHUP
TRAFFIC_S = 2  # The client runs undisturbed for this long around each fault.
TIMED_KILL = """
import os, sys, time
now = time.monotonic_ns()
os.kill(int(sys.argv[1]), int(sys.argv[2]))
print(now // 1000)
"""


def step(title):
    print(f"\n== {title}")


def wait_for_user(purpose):
    print(f"\nPress Enter to {purpose}.")
    sys.stdin.readline()


def signal_qemu(node, number):
    """Returns the time of the signal, without the time to enter the node."""
    pid = pair.qemu_pid(node)
    print(f"$ kill -{number:d} {pid}        # on {node}: QEMU of vm0")
    return int(pair.on(node, "/usr/bin/python3", "-ISc", TIMED_KILL, str(pid),
                       f"{number:d}"))


# Each fault takes the pair's nodes, and returns its time in microseconds.

def kill_qemu(primary, _standby):
    return signal_qemu(primary, signal.SIGKILL)


def kill_node(primary, _standby):
    print(f"$ lab kill {primary}        # power cut")
    faults.power_off(primary)
    return timeline.power_time(f"{primary} off")


def vanish(primary, _standby):
    print(f"$ lab vanish {primary}        # its fence device loses power, too")
    faults.vanish(primary)
    return timeline.power_time(f"{primary} off")


def move(primary, standby):
    command = "pcs resource move vm0-clone --promoted"
    third, = set(base.nodes()) - {primary, standby}
    cluster.wait_for_cluster()  # The third node may still be booting.
    pacemaker.settle()
    print(f"$ {command}        # on {third}")
    began = now_us()
    # On a real third node, pcs would take no CPU time from the guest.
    for line in pair.on(third, "nice", "-n", "19", *command.split(),
                        errors=True).splitlines():
        print(f"  {line}")
    return began


FAULTS = {
    "qemu-kill": ("the primary's QEMU is killed", kill_qemu),
    "node-kill": ("the primary's node loses its power", kill_node),
    "vanish": ("the primary's node vanishes", vanish),
    "move": ("an operator moves the VM", move),
}


def restore_power(node, since_us, interactive=False):
    wait_for("Pacemaker's attempt to fence the node",
             lambda: timeline.power_time(f"{node} reboot failed", since_us), 60)
    print(f"  Pacemaker cannot fence {node}. "
          f"The guest runs on {pair.primary()}.")
    if interactive:
        wait_for_user(f"bring {node} back")
    print(f"$ lab boot {node}        # the power is back")
    faults.power_on(node)


def create_resource(kind):
    if kind == "reserved":
        print(f"$ nbdkit {disks.PLUGIN} dir=...        # on the storage server")
    elif kind == "replicated":
        print(f"$ qemu-img create -f qcow2 {disks.IMAGE_DIR}/vm0.qcow2 "
              f"{disks.SIZE}        # on each node")
    print("$", *protected.create_command(kind))
    protected.ProtectedVM(kind, config_file=True)


def fail_over(name, client, interactive=False):
    """Injects one of FAULTS. Returns its blackout, timeline and replies."""
    title, inject = FAULTS[name]
    primary, standby = pair.sides()
    step(f"{title}: primary on {primary}, standby on {standby}")
    with timeline.VcpuSampler(standby) as vcpu:
        at = inject(primary, standby)
        # Frequent polls would take CPU time from the failover that is measured.
        wait_for("answers", lambda: client.answers_since(at) > 5, 60, 1)
        wait_for("a new primary", lambda: pair.primary() not in (None, primary),
                 60, 0.5)
        if name == "vanish":
            restore_power(primary, at, interactive)
        status = pair.wait_protected()
    time.sleep(TRAFFIC_S)
    events = pair.events()
    # The guest keeps running while pcs and Pacemaker prepare a move.
    began = at if name != "move" else min(
        event["mono_us"] for event in events if event["mono_us"] >= at)
    resumed = timeline.resumed_us(events, at)
    blackout, first = timeline.blackout(client.log, began, resumed)
    later = timeline.later_gap_ms(client.log, first)
    steps = timeline.of_fault(events, at, first, primary, name == "node-kill")
    result = {"name": name, "blackout_ms": round(blackout, 1),
              "from": primary, "to": status["primary"]["node"],
              "timeline": steps, "later_gap_ms": round(later, 1),
              "replies_ms": timeline.replies_around(client.log, at, first)}
    for item in steps:
        print(f"  {item['ms']:9.1f} ms  {item['step']:<13} {item['text']}")
        if item["step"] == "fenced":
            result["fenced_ms"] = item["ms"]
    print(f"  blackout of the client: {blackout:.1f} ms")
    if vcpu.samples:
        ran, waited = vcpu.between(resumed, first)
        result.update(emulation_ms=round(ran), core_wait_ms=round(waited))
        print(f"    {ran:.0f} ms of that are emulation; the vCPU also waited "
              f"{waited:.0f} ms for a core")
    print(f"  longest wait afterward: {later:.1f} ms")
    return result


def compare_replicas(client):
    if difference := disks.difference(client, pair.sides()):
        raise base.LabError(f"the replicas differ: {difference}")
    print("  qemu-img compare: both disks are equal")


def count_double_runs(kind, owners):
    outputs = {"frames": detector.all_frames(mac("vm0"))}
    if kind == "shared":
        outputs["writes"] = detector.all_writes("vm0")
    double_runs = 0
    for what, records in outputs.items():
        count, sources = detector.count_double_runs(records, owners)
        double_runs += count
        print(f"double runs by {what}: {count} ({sources})")
    return double_runs


def verdict(client, kind, failovers, owners):
    ledger = client.stop()
    print(f"ledger: {ledger['acknowledged']} requests acknowledged, "
          f"{ledger['lost']} lost, {ledger['duplicated']} applied twice, "
          f"{ledger['resets']} resets: "
          f"{'good' if ledger['good'] else 'NOT GOOD'}")
    double_runs = count_double_runs(kind, owners)
    for each in failovers:
        fencing = (f", of which {each['fenced_ms']:.1f} until fencing was "
                   "confirmed" if "fenced_ms" in each else "")
        print(f"{each['name']:<10} blackout {each['blackout_ms']:8.1f} ms"
              + fencing)
    good = ledger["good"] and double_runs == 0
    print("nothing was lost" if good else "SOMETHING WAS LOST")
    return {"good": good, "double_runs": double_runs, "faults": failovers,
            **{key: ledger[key] for key in ("lost", "duplicated", "resets")},
            "ledger": ledger}


def host_fault(kind):
    # With plain shared disks, a takeover needs a fence device that answers.
    return "node-kill" if kind == "shared" else "vanish"


# Each scenario returns its failovers, and the nodes that have run the guest.

def in_terminal(kind, client):
    failovers = []
    for name in "qemu-kill", host_fault(kind), "move":
        time.sleep(TRAFFIC_S)
        failovers.append(fail_over(name, client))
        if kind == "replicated":
            compare_replicas(client)
    return failovers, [failovers[0]["from"],
                       *(each["to"] for each in failovers)]


def in_browser(kind, client):
    owners, since_us = [pair.primary()], now_us()
    node = pair.others(owners[0])[-1]
    step(f"building the page, and installing Cockpit on {node}")
    cockpit.install_page(node)
    server = cockpit.Cockpit(node)
    plain.start(node, "vm1")
    print(f"  Open:      {server.url}/kemari\n"
          f"  User name: {cockpit.ADMIN}\n"
          f"  Password:  {server.password}\n"
          "Keep the password secret: this user can become root on this "
          "machine.\n"
          'Click on "Limited access" at the top, to get all plots and actions.')
    wait_for_user("cut the power of the host that runs vm0")
    if pair.wait_protected()["primary"]["node"] == node:
        print(f"$ kemarictl drill vm0        # {node} has to serve the page")
        pair.on(node, "kemarictl", "drill", "vm0")
    failover = fail_over(host_fault(kind), client, interactive=True)
    print("\nNow try the page: hand vm0 over, drain a host, or adopt vm1.")
    wait_for_user("end the demo")
    pair.add_owners(owners, pair.events(), since_us)
    return [failover], owners


def run(kind, scenario, options):
    began = time.monotonic()
    step("a cluster of three nodes")
    cluster.up(options)
    step("the protected VM")
    create_resource(kind)
    print(pair.on("node1", "crm_mon", "-1A"))
    step("a client outside the nodes")
    client = Client(connections=1, interval_ms=10)
    print("$ client", *client.arguments)
    client.start()
    failovers, owners = scenario(kind, client)
    step("the verdict")
    return {**verdict(client, kind, failovers, owners),
            "seconds": round(time.monotonic() - began, 1)}


def on_signal(_number, _frame):
    for number in SIGNALS:  # A second signal must not interrupt the cleanup.
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def run_and_explain(arguments):
    """Returns the exit status, and keeps the logs of a failure."""
    timeouts = cluster.RELAXED_TIMEOUTS if arguments.long_timeouts else {}
    # On real hosts, the other nodes' Corosync would not preempt the guest.
    options = cluster.Options(
        token_rotations=cluster.FEW_ROTATIONS,
        **{name: value for name, value in timeouts.items() if name != "why"})
    try:
        result = run(arguments.disks,
                     in_browser if arguments.cockpit else in_terminal, options)
        if arguments.json:
            base.write_atomically(arguments.json,
                                  json.dumps(result, indent=1) + "\n")
        if result["good"]:
            return 0
    except (base.LabError, Timeout) as error:
        print(f"demo: {error}", file=sys.stderr)
    if cluster.is_up():
        logs = build.CACHE / "results" / time.strftime("%Y%m%d-%H%M%S-demo")
        evidence.save(logs)
        print(f"{evidence.summary()}\nlogs: {logs}")
    return 1


def main():
    parser = argparse.ArgumentParser(prog="./quickstart demo")
    parser.add_argument("--cockpit", action="store_true",
                        help="watch a failover in a browser")
    parser.add_argument("--keep", action="store_true", help="leave the lab up")
    parser.add_argument("--long-timeouts", action="store_true",
                        help="for a test on a busy machine")
    parser.add_argument("--json", metavar="FILE", help="write the results")
    parser.add_argument("--disks", choices=protected.DISK_PARAMETERS,
                        default="replicated")
    arguments = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    cluster.check_free()
    for number in SIGNALS:
        signal.signal(number, on_signal)
    try:
        return run_and_explain(arguments)
    finally:
        if arguments.keep and cluster.is_up():
            print("\nThe lab is left up:\n"
                  f"  {base.HERE}/lab exec node1 bash     # enters a node\n"
                  f"  {base.HERE}/lab status\n"
                  f"  {base.HERE}/lab down                # removes the lab")
        else:
            cluster.down()


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("demo: interrupted", file=sys.stderr)
        sys.exit(130)
    except base.LabError as error:
        sys.exit(f"demo: {error}")
