# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures post-copy with and without KVM's asynchronous page faults.

One thread of the guest rewrites memory, and another only computes. They share
one vCPU. Without KVM on this machine, use: tests/bench/run --nested asyncpf
"""

import sys

from bench import moves
from bench.common import argument_parser, spread
from bench.report import Report, number, table

# Since Linux 5.8, a guest needs both features. QEMU's default has only one.
CPUS = {"on": "qemu64,+kvm-asyncpf,+kvm-asyncpf-int",
        "off": "qemu64,-kvm-asyncpf,-kvm-asyncpf-int",
        "default": "qemu64"}
WORKING_SET_MIB = 24
REFERENCE_S = 3
# KVM also raises the interrupt when QEMU loads the guest's registers.
STRAY_INTERRUPTS = 5


def measure(guest):
    guest.observe(1)  # The computing thread wakes up.
    reference = guest.observe(REFERENCE_S)
    before = guest.start_migration(*moves.POSTCOPY)
    guest.primary.command("migrate-start-postcopy")
    faults = guest.finish_migration()
    during = guest.since(before)
    percent = 100 * reference.s / during.s
    return {"seconds": during.s, "requests": faults,
            "asynchronous": during.async_faults,
            "computing %": during.loops / reference.loops * percent,
            "rewriting %": during.pages / reference.pages * percent}


def run(cpu, arguments):
    print(f"# booting with -cpu {CPUS[cpu]}")
    with moves.boot(arguments.link_mbit, accel="kvm",
                    qemu_args=("-cpu", CPUS[cpu]),
                    kernel_args=f"workload.meter={WORKING_SET_MIB}") as guest:
        guest.poll_s = 0.5  # Polls are expensive on an emulated host.
        guest.set_load(2 * arguments.link_mbit, computes=True)
        for _ in range(arguments.runs):
            found = measure(guest)
            print("#", ", ".join(f"{name} {number(value)}"
                                 for name, value in found.items()))
            state = "on" if found["asynchronous"] > STRAY_INTERRUPTS else "off"
            if cpu not in (state, "default"):
                sys.exit(f"asyncpf: asynchronous page faults should be {cpu}, "
                         f"but the guest has counted {found['asynchronous']}")
            yield found


def main():
    parser = argument_parser("asyncpf", __doc__)
    add = parser.add_argument
    add("--runs", type=int, default=3, help="default: 3")
    add("--cpus", nargs="+", choices=CPUS, default=list(CPUS))
    add("--link-mbit", type=int, default=40, help="default: 40")
    arguments = parser.parse_args()
    if arguments.runs < 1 or arguments.link_mbit < 2:
        parser.error("--runs must be at least 1, and --link-mbit at least 2")
    results = {cpu: list(run(cpu, arguments)) for cpu in arguments.cpus}
    print(table(["", *results], [
        [figure, *(Report.cell(spread(one[figure] for one in runs), number)
                   for runs in results.values())]
        for figure in results[arguments.cpus[0]][0]]))


if __name__ == "__main__":
    main()
