# SPDX-License-Identifier: GPL-2.0-or-later
"""Compares a client's wait in a handover and in a live migration."""

import statistics
import tempfile
import time

from bench.common import argument_parser, use_tls
from kmrtest.engine.pair import Pair
from kmrtest.engine.testbed import Testbed
from kmrtest.engine.vmconfig import VmConfig
from kmrtest.wait import now_us, wait_for

SETTLE_S = 1  # the new QEMU translates the guest's code meanwhile


def hand_over(pair):
    """Returns the time when the handover began."""
    pair.protect()
    time.sleep(SETTLE_S)
    began = now_us()
    pair.hand_over()
    pair.take_over()
    return began


def migrate(pair):
    """Returns the time when the guest was stopped."""
    old, new = pair.primary, pair.start_peer()
    uri = f"unix:{pair.testbed.directory}/{new.name}.stream"
    old.command("migrate-set-capabilities", capabilities=[
        {"capability": "x-kemari", "state": False}])
    old.command("migrate-set-parameters", max_bandwidth=0, downtime_limit=5)
    use_tls(pair.testbed.directory, old, new)
    new.command("migrate-incoming", uri=uri)
    began = now_us()
    old.command("migrate", uri=uri)
    time.sleep(SETTLE_S)  # Polls would take CPU time from the migration.
    wait_for("the migration to end", lambda:
             old.command("query-migrate")["status"] == "completed", 120)
    took = old.command("query-migrate")
    pair.primary = new
    return began + (took["total-time"] - took["downtime"]) * 1000


def measure(pair, runs):
    pair.configure()
    client = pair.testbed.start_client(connections=1, interval_ms=10)
    waits = {hand_over: [], migrate: []}
    client.wait_replies(100)
    for number in range(runs):
        for move, found in waits.items():
            old = pair.primary
            began = move(pair)
            client.wait_replies(100)
            found.append(client.blackout_ms(began))
            old.kill()
        print(f"# {number + 1} of {runs}", flush=True)
    client.verify()
    for title, found in zip(("handover", "live migration"), waits.values()):
        print(f"{title}: the client waits {statistics.median(found):.0f} ms "
              f"({min(found):.0f} to {max(found):.0f})")


def main():
    parser = argument_parser("handover", __doc__)
    parser.add_argument("--runs", type=int, default=10)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, \
            Testbed(directory,
                    VmConfig(board="q35", default_tcp=True)) as testbed:
        measure(Pair(testbed), arguments.runs)


if __name__ == "__main__":
    main()
