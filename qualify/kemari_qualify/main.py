# SPDX-License-Identifier: GPL-2.0-or-later
"""Parses the command line, and leads a run from its plan to its report."""

import argparse
import contextlib
import json
import os
import signal
import sys
import time
from datetime import datetime
from pathlib import Path

from . import Aborted, Failure, cleanup, cluster, image, plan, report
from .checks import Checks
from .network import Network
from .vm import DIRTY_LOGS, VM

EXIT_STATUS = {"passed": 0, "failed": 1, "incomplete": 3}


def between(low, high):
    def number(text):
        if not low <= int(text) <= high:
            raise argparse.ArgumentTypeError(f"must be {low} to {high}")
        return int(text)

    return number


def parse_options(version):
    parser = argparse.ArgumentParser(
        allow_abbrev=False, description="Test Kemari on this cluster with a "
        "throwaway VM, and write a report.")
    add = parser.add_argument
    add("--output", metavar="DIR", type=Path,
        default=time.strftime("kemari-qualification-%Y%m%d-%H%M%S"),
        help="a new directory for the report")
    add("--hosts", metavar="NODE", nargs="+", help="test only these hosts")
    add("--bridge", help="the guests' bridge, if there are several")
    add("--directory", metavar="DIR", default="/var/lib/libvirt/images",
        type=os.path.abspath, help="local storage for the disk (%(default)s)")
    add("--memory", metavar="MIB", type=between(192, 16384), default=1024,
        help="the guest's memory (%(default)s)")
    add("--vcpus", metavar="N", type=between(1, 64),
        help="its vCPUs (2 or 4; for the overhead, half of a host's CPUs)")
    add("--cpu", metavar="MODEL", help="its CPU model (host-model)")
    add("--kernel", metavar="RELEASE", default=os.uname().release,
        help="its kernel, from /boot (%(default)s)")
    add("--emulate", action="store_true", help="do not use KVM")
    add("--rounds", metavar="N", type=between(1, 1000), default=2,
        help="how often each host is tested (%(default)s)")
    add("--seconds", metavar="N", type=between(1, 60), default=10,
        help="the length of each speed measurement (%(default)s)")
    add("--fence", metavar="NODE",
        help="also reset this host, which must carry no other VM")
    add("--cleanup", action="store_true",
        help="only remove what a killed run has left")
    add("--version", action="version", version=f"%(prog)s {version}")
    return parser.parse_args()


def defer_signals():
    """Returns the list of received signals, which VM.status() acts on.

    An exception from a handler would let the cleanup overtake a node's step.
    """
    received = []
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            signal.signal(number, lambda number, _: received.append(number))
    return received


def test(vm, checks, initramfs, result, began):
    """Runs the checks, sets the verdict, and removes the VM in any case."""
    options = vm.options
    cluster.say(f"Creating {vm.name}: {vm.vcpus} vCPUs, "
                f"{'emulated' if options.emulate else 'KVM'}"
                f"{f' with the dirty {vm.dirty_log}' if vm.dirty_log else ''}, "
                f"{options.memory} MiB, {vm.network.guest} on "
                f"{vm.network.bridge}")
    result["verdict"] = "incomplete"
    try:
        vm.copy_files(initramfs)
        checks(Checks(vm, result, began))
        result["verdict"] = "passed"
    except (Aborted, Failure, OSError) as error:
        result["reason"] = f"{error}."
        if isinstance(error, Failure) and result["steps"]:
            result["verdict"] = "failed"
        cluster.say(f"Stopping: {error}")
    finally:
        with contextlib.suppress(Failure):
            result["events"] += cluster.run("kemarictl", "events", vm.name,
                                            "--verbose", check=False)
            for node, logs in cluster.on(cleanup.online_hosts(), "logs",
                                         vm=vm.name).items():
                result["logs"].setdefault(node, {}).update(logs)
        try:
            cleanup.remove(vm.name)
        except Failure as error:
            result["notes"].append(
                f"{error}. Then run: kemari-qualify --cleanup")
            if result["verdict"] == "passed":
                result.update(verdict="incomplete", reason="no step has "
                              "failed, but the VM could not be removed.")


def qualify(options, version):
    began = time.monotonic()
    signals = defer_signals()
    result = {
        "version": version, "verdict": "incomplete", "reason": "", "notes": [],
        "started": datetime.now().astimezone().isoformat(timespec="seconds"),
        "qemu": None, "steps": [], "overhead": [], "events": "", "logs": {}}
    cluster.say("Checking the cluster")
    result["hosts"] = plan.make(options, result["notes"])
    result["doctor"] = plan.doctor()
    initramfs = image.initramfs(f"{options.programs}/workload-init",
                                options.kernel)
    with Network(options.bridge) as network:
        vm = VM(options, network, signals)
        options.output.mkdir()
        result["emulated"] = options.emulate
        result["guest"] = {
            "name": vm.name, "vcpus": options.vcpus, "cpu": options.cpu,
            "memory_mib": options.memory, "used_mib": vm.used_mib,
            "kernel": options.kernel, "bridge": options.bridge}
        test(vm, Checks.run, initramfs, result, began)
        # A guest cannot change its vCPUs or its dirty log, so each gets a VM.
        for dirty_log in [None] if options.emulate else DIRTY_LOGS:
            if result["verdict"] == "passed":
                test(vm.successor(options.many_vcpus, dirty_log),
                     Checks.measure, initramfs, result, began)
    if not options.fence:
        result["notes"].append("The loss of a whole host was not tested; see "
                               "the option --fence.")
    result["duration_s"] = round(time.monotonic() - began)
    (options.output / "report.json").write_text(json.dumps(result) + "\n")
    (options.output / "report.html").write_text(report.html(result), "utf-8")
    print(f"{report.summary(result)}\nReport: {options.output}/report.html")
    return EXIT_STATUS[result["verdict"]]


def main(programs, version):
    options = parse_options(version)
    options.programs = programs
    try:
        if os.geteuid() != 0:
            raise Failure("run this command as root")
        if not options.cleanup:
            return qualify(options, version)
        for name in cleanup.leftovers():
            cleanup.remove(name)
        cluster.say("Nothing is left on the online nodes")
        return 0
    except (Failure, OSError) as error:
        print(f"kemari-qualify: {error}", file=sys.stderr)
        return EXIT_STATUS["incomplete"]
