# SPDX-License-Identifier: GPL-2.0-or-later
"""Counts and times a rollback, beside the last release's full restore.

The guest is a boot sector with a full qcow2 disk, and two hosts have replicas.
After a backup, scattered ranges of 1 MiB change.
"""

import os
import random

from bench.common import argument_parser
from kmrtest import build
from kmrtest.lab import backups, base, cluster, ledger, pair
from kmrtest.lab.backups import MIB
from kmrtest.wait import wait_for

FIRST_MIB = 32  # The boot sector and the ledger come before the data.
TIMEOUT_S = 1800
DEVICE = "/machine/peripheral/virtio-disk0/virtio-backend"


def deploy(data_mib: int) -> ledger.LedgerVM:
    ledger.assemble()
    guest = ledger.LedgerVM("vm0")
    guest.size = f"{FIRST_MIB + data_mib}M"
    guest.define()
    guest.create_image("node2")
    guest.install("node1")
    pattern = f"{base.DATA}/pattern"
    with open(pattern, "wb") as file:
        file.write(os.urandom(64 * MIB))
    writes = "".join(f"write -q -s {pattern} {FIRST_MIB + mib}M 64M\n"
                     for mib in range(0, data_mib, 64))
    base.run(["qemu-io", "-t", "none", guest.file("node1")], text=writes,
             timeout=TIMEOUT_S)
    guest.create()
    wait_for("protection", lambda: pair.roles(guest.name), TIMEOUT_S, 1)
    return guest


def measure(data_mib: int, changed_mib: int) -> backups.Cost:
    guest = deploy(data_mib)
    made = cluster.in_node("node1", "kemarictl", "backup", guest.name,
                           base.SHARED, timeout=TIMEOUT_S)
    assert made.returncode == 0, made.stderr
    *others, last = random.Random(1).sample(
        range(FIRST_MIB, FIRST_MIB + data_mib), changed_mib)
    pair.on("node1", "virsh", "; ".join(
        f"qemu-monitor-command --hmp {guest.name} 'qemu-io -d {DEVICE} "
        f"\"aio_write -q -P 7 {mib}M 1M\"'" for mib in others))
    backups.fill(guest, 7, last, 1)
    cost = backups.measure_restore(guest, "node1")
    image, = backups.outside(base.SHARED).glob("vm0/*-full/vda.qcow2")
    base.run(["qemu-img", "compare", "-U", image, guest.file("node2")],
             timeout=TIMEOUT_S)
    return cost


def main() -> None:
    parser = argument_parser("rollback", __doc__)
    add = parser.add_argument
    add("--gib", type=int, nargs="+", default=[1, 8],
        help="data on the disk; four times as much must be free; default: 1 8")
    add("--changed-mib", type=int, default=100, help="default: 100")
    add("--only", choices=["build", "release"], help="leave out the other")
    arguments = parser.parse_args()
    stages = {}
    if arguments.only != "release":
        stages["this build"] = build.stage()
    if arguments.only != "build":
        stages[build.RELEASE] = build.release_stage()
    rows = []
    cluster.check_free()
    for gib in arguments.gib:
        for name, stage in stages.items():
            os.environ["KEMARI_STAGE"] = str(stage)
            try:
                cluster.up(cluster.Options(
                    token_ms=ledger.LAB_OPTIONS["token_ms"],
                    settings=ledger.LAB_OPTIONS["settings"]))
                cost = measure(gib << 10, arguments.changed_mib)
            finally:
                cluster.down()
            rows.append(
                f"| {gib} GiB | {name} | {cost.written_mib - cost.kept_mib:.0f}"
                f" | {cost.kept_mib:.0f} | {cost.replicated_mib:.0f} "
                f"| {cost.standby_mib:.0f} | {cost.command_s:.0f} s "
                f"| {cost.protected_s:.0f} s |")
    print("| Data | Version | MiB written | Undo point | Replicated "
          "| Written by the standby | Command | Until protected |",
          "|---" * 8 + "|", *rows, sep="\n")


if __name__ == "__main__":
    main()
