# SPDX-License-Identifier: GPL-2.0-or-later
"""An administrator's orders, as faults: those that no guest notices, and those
that end one, as it should be ended."""

import random
import time

from kmrtest.lab import base
from kmrtest.lab import pair
import rows
import week_rows


def order(row, text):
    """As pcs gives it to Pacemaker, from a node that it does not concern, as far
    as there is one."""
    node = row.third if base.pid_of(row.third) else pair.powered_nodes()[0]
    return pair.on(node, "timeout", "60", *text.replace("VM", row.vm).replace(
        "PRIMARY", row.primary).split())


def given(*texts, pause=0):
    def act(row):
        row.now()
        for text in texts:
            if pause and text is not texts[0]:
                time.sleep(pause)
            order(row, text)
    return act


def cluster_left(row):
    """corosync and Pacemaker stop and start on the primary's node."""
    row.now()
    for word in ("stop", "start"):
        if base.pid_of(row.primary):
            pair.on(row.primary, "nice", "pcs", "cluster", word,
                    *(["--force"] if word == "stop" else []))


def libvirtd_away(row):
    """On both sides of the pair, longer than anything waits for it."""
    nodes = (row.primary, row.standby)
    row.now()
    for node in nodes:
        rows.service(node, "stop", "libvirtd")
    time.sleep(30)
    for node in nodes:
        if base.pid_of(node):
            rows.service(node, "start", "libvirtd")


# ------------------------------------------------------------ the guest ends

class Notes:
    @staticmethod
    def note(text):
        print(f"#    {text}", flush=True)


ENDINGS = (week_rows.disabled_while_it_boots, week_rows.deleted_by_force,
           week_rows.cluster_stops)


def end_one(seed, number):
    """While no client has a ledger. What was wrong, or None."""
    act = random.Random(f"{seed} end {number}").choice(ENDINGS)
    print(f"# between two checkpoints: {act.__name__}", flush=True)
    problem = act(Notes)
    return problem and f"{act.__name__}: {problem}"
