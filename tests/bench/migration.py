# SPDX-License-Identifier: GPL-2.0-or-later
"""Compares the ways to move a guest, over rising dirty rates.

Each move is appended to migration.csv. The tables in migration.md and the plots
in migration.svg cover that whole file, so a later run can add rounds.
"""

import csv
import functools
import itertools
import sys
import time
from pathlib import Path

from bench import migration_report, moves
from bench.common import argument_parser
from kmrtest.engine.machine import PAGE

MEMORY_MIB = 192
WORKING_SET_MIB = 64
FILLED_MIB = 120  # This is nearly all that the guest's kernel leaves free.
SETTLE_S = 0.5  # A new QEMU translates the guest's code meanwhile.
REFERENCE_S = 1
ON_DEMAND_S = 5
# QEMU takes 0 for no limit. With this one, it sends ten pages per second.
TRICKLE_BYTES_S = 100
BLACKOUT_WINDOW_US = 10_000_000  # see qualify/workload/client_blackout.c

# Each method returns the Reading at its start, the difference at its end, the
# number of requested pages, and whether the move has completed by itself.


def precopy(guest, copies=5, capabilities=()):
    """Gives up after sending `copies` times the guest's memory."""
    before = guest.start_migration(*capabilities)
    info = guest.wait_migration(
        lambda ram: ram["transferred"] > copies * MEMORY_MIB << 20)
    if info["status"] != "completed":
        guest.primary.command("migrate_cancel")
    completed = guest.wait_migration()["status"] == "completed"
    if completed:
        guest.finish_migration()
    else:
        guest.drop_standby()
    return before, guest.since(before), 0, completed


def postcopy(guest, passes=0, capabilities=moves.POSTCOPY, tuned=False):
    """Switches to the target after `passes` of pre-copy."""
    before = guest.start_migration(*capabilities, tuned=tuned)
    if passes:
        guest.wait_migration(lambda ram: ram["dirty-sync-count"] > passes)
    guest.primary.command("migrate-start-postcopy")
    faults = guest.finish_migration()
    return before, guest.since(before), faults, True


def on_demand(guest):
    """Without background transfer, the pages that the guest does not touch
    never move. They are sent after the measurement."""
    source = guest.primary
    source.command("migrate-set-parameters",
                   max_postcopy_bandwidth=TRICKLE_BYTES_S)
    before = guest.start_migration(*moves.POSTCOPY)
    source.command("migrate-start-postcopy")
    time.sleep(ON_DEMAND_S)
    during, info = guest.since(before), source.command("query-migrate")
    source.command("migrate-set-parameters", max_postcopy_bandwidth=0)
    guest.finish_migration()
    return (before, during, info["ram"]["postcopy-requests"],
            info["status"] == "completed")


def handover(guest):
    """The guest has no standby yet, so this includes the synchronization."""
    moves.set_capabilities(guest.primary)
    guest.primary.command("migrate-set-parameters", max_bandwidth=0)
    sent = moves.sent_bytes()
    guest.start_sync()
    before = guest.read()._replace(sent=sent)
    guest.wait_in_sync()
    guest.confirm()
    source = guest.hand_over()
    guest.take_over()
    source.kill()
    return before, guest.since(before), 0, True


METHODS = {
    "precopy": precopy,
    "auto-converge": functools.partial(precopy, copies=20,
                                       capabilities=["auto-converge"]),
    "postcopy": postcopy,
    "no-preempt": functools.partial(postcopy, capabilities=["postcopy-ram"]),
    "tuned": functools.partial(postcopy, capabilities=["postcopy-ram"],
                               tuned=True),
    "on-demand": on_demand,
    "hybrid": functools.partial(postcopy, passes=1),
    "handover": handover,
}


def measure(guest, client, method, rate, link_mbit):
    """Moves the guest once, and returns a row of migration.csv."""
    guest.set_load(rate * link_mbit)
    time.sleep(SETTLE_S)
    reference = guest.observe(REFERENCE_S)
    pages_s = rate * link_mbit * 1e6 / 8 / PAGE
    before, during, faults, completed = METHODS[method](guest)
    client.wait_replies(5)
    windows = range(int(before.s * 1e6), int((before.s + during.s) * 1e6),
                    BLACKOUT_WINDOW_US)
    return {"method": method, "link_mbit": link_mbit, "rate": rate,
            "reached": round(rate * reference.pages / reference.s / pages_s, 3),
            "completed": int(completed), "total_s": round(during.s, 2),
            "blackout_ms": max(map(client.blackout_ms, windows)),
            "sent": round(during.sent / (MEMORY_MIB << 20), 3),
            "faults": faults,
            "work": round(during.pages / during.s / pages_s * 100, 1),
            "lost_s": round(during.s - during.pages / pages_s, 2)}


def run(arguments, file):
    plan = list(itertools.product(range(arguments.rounds), arguments.rates,
                                  arguments.methods))
    writer = csv.writer(file, lineterminator="\n")
    with moves.boot(arguments.link_mbit, qemu_args=("-m", str(MEMORY_MIB)),
                    kernel_args=f"workload.predirty={FILLED_MIB} "
                    f"workload.meter={WORKING_SET_MIB}") as guest:
        client = guest.testbed.start_client(connections=1, interval_ms=20)
        client.wait_replies(5)
        for number, (_, rate, method) in enumerate(plan, 1):
            row = measure(guest, client, method, rate, arguments.link_mbit)
            if not file.tell():
                writer.writerow(row)
            writer.writerow(row.values())
            print(f"# {number} of {len(plan)}:",
                  *(f"{key}={value}" for key, value in row.items()),
                  file=sys.stderr)
        client.verify()


def main():
    parser = argument_parser("migration", __doc__)
    add = parser.add_argument
    add("--output", type=Path, default="migration", metavar="DIR",
        help="default: ./migration")
    add("--rounds", type=int, default=3,
        help="default: 3; 0 only writes the report")
    add("--methods", nargs="+", choices=METHODS, default=list(METHODS),
        metavar="NAME", help="of " + ", ".join(METHODS))
    add("--rates", nargs="+", type=float, default=[0.25, 0.5, 1, 2, 4],
        metavar="FACTOR", help="the dirty rates, as multiples of the link's "
        "speed; default: 0.25 0.5 1 2 4")
    add("--link-mbit", type=int, default=500, help="default: 500")
    arguments = parser.parse_args()
    if min(arguments.rates) * arguments.link_mbit < 4:
        parser.error("the lowest dirty rate is 4 Mbit/s; raise --rates")
    samples = arguments.output / "migration.csv"
    if arguments.rounds > 0:
        arguments.output.mkdir(parents=True, exist_ok=True)
        with open(samples, "a", buffering=1) as file:
            run(arguments, file)
    elif not samples.exists():
        parser.error(f"{samples} does not exist; run a round first")
    print(migration_report.write(samples, arguments.link_mbit))


if __name__ == "__main__":
    main()
