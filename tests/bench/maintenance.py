# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures the time without protection in a rolling update and a host's loss.

The guest has full memory and a full disk, and writes to scattered blocks. The
references are the last release, and a VM without a permanent spare. Fails if
the client has lost anything.
"""

import contextlib
import os
import sys
import time

from bench.common import argument_parser
from bench.reprotection import TIMEOUT_S, FullVM
from kmrtest import build
from kmrtest.lab import base, cluster, configure, disks, faults, pacemaker, pair
from kmrtest.wait import now_us, wait_for

DISK_MIB = 1024


class WritingVM(FullVM):
    def create_resource(self, command):
        configure.domain("workload.port",
                         "workload.writers=1 workload.scatter=50 &")
        for node in base.nodes():
            disks.add_replica(node, form="raw", size=f"{DISK_MIB}M")
        pair.on("node1", "dd", "if=/dev/urandom", f"of={disks.image('node1')}",
                "bs=1M", f"count={DISK_MIB}", "conv=fsync")
        super().create_resource(command)


@contextlib.contextmanager
def lab(mib):
    try:
        # The load of a full copy must not end the pair.
        cluster.up(cluster.Options(
            token_ms=5000, settings="[timeouts]\nheartbeat_ms = 1000\n"
            f"[node]\nvm_memory_mib = {2 * mib + 2048}\n"))
        vm = WritingVM("replicated", mib)
        vm.start_client(connections=1, interval_ms=50, first_s=TIMEOUT_S)
        yield
        vm.client.verify()
    finally:
        cluster.down()


def unprotected_s(since_us, without):
    """Waits for a pair on the other nodes. Returns the sum of the gaps.

    A gap begins when a survivor has noticed a fault, or a handover has begun.
    """
    def has_moved():
        status = pair.status(nodes=pair.others(without))
        return status and status["state"] == "protected" and without not in (
            status["primary"]["node"], status["standby"]["node"])

    time.sleep(2)  # Polls would take CPU time from a short gap.
    wait_for(f"a pair without {without}", has_moved, TIMEOUT_S, 2)
    # The events wait for Corosync, which can take longer than the gap.
    return wait_for("the gap's events", lambda: sum_gaps(since_us), TIMEOUT_S)


def sum_gaps(since_us):
    total_us, began_us = 0, None
    for event in pair.transitions(since_us):
        if event["to"] == "PROTECTED" and began_us:
            total_us += event["mono_us"] - began_us
            began_us = None
        elif event["from"] == "PROTECTED" or event["to"] == "PRIMARY_LOST":
            began_us = began_us or event["mono_us"]
    return not began_us and total_us / 1e6


def update_all(name):
    gaps = []
    for node in base.nodes():
        observer, since_us = pair.others(node)[0], now_us()
        pair.on(observer, "kemarictl", "drain", node)
        gaps.append(unprotected_s(since_us, node))
        print(f"{name}: draining {node}: unprotected for {gaps[-1]:.2f} s")
        faults.systemctl(node, "stop", "corosync")
        faults.power_off(node)
        faults.repair()
        pair.on(observer, "kemarictl", "drain", node, "--cancel")
    return sum(gaps)


def set_spare(wanted):
    def has_settled():
        spare = pair.status().get("spare")
        return (spare and spare["state"] == "following" and
                spare["lag_ms"] < 2000 if wanted else not spare)

    for node in base.nodes():
        wait_for(f"kemarid on {node}", lambda: pair.status(nodes=[node]),
                 TIMEOUT_S, 1)
        configure.kemarid(node, "[replication]",
                          f"spare = {'yes' if wanted else 'no'}")
    wait_for("the spare's setting to apply", has_settled, TIMEOUT_S, 2)


def lose_host(side, spare):
    set_spare(spare)
    pacemaker.settle()  # It starts nothing while a lost host can't be fenced.
    node, since_us = pair.status()[side]["node"], now_us()
    faults.vanish(node)
    gap_s = unprotected_s(since_us, node)
    print(f"{side}'s host lost, {'with' if spare else 'without'} a spare: "
          f"unprotected for {gap_s:.2f} s")
    faults.repair()
    return gap_s


def lose_hosts():
    for side in "standby", "primary":
        without, with_spare = lose_host(side, False), lose_host(side, True)
        print(f"{side}'s host: {with_spare / without:.3f} with a spare")


def main():
    parser = argument_parser("maintenance", __doc__)
    add = parser.add_argument
    add("--mib", type=int, default=4096, help="memory in use; default: 4096")
    add("--only", choices=("update", "loss"), help="default: both")
    arguments = parser.parse_args()
    cluster.check_free()
    with lab(arguments.mib):
        new_s = arguments.only != "loss" and update_all("this build")
        if arguments.only != "update":
            lose_hosts()
    if new_s:
        os.environ["KEMARI_QEMU"] = build.release_emulator()
        os.environ["KEMARI_STAGE"] = str(build.release_stage())
        with lab(arguments.mib):
            old_s = update_all(build.RELEASE)
        print(f"rolling update: {new_s / old_s:.3f} of {build.RELEASE}")


if __name__ == "__main__":
    sys.exit(main())
