# SPDX-License-Identifier: GPL-2.0-or-later
"""Plays the second site by its directories; see docs/design/operations.md.

booth needs that site's cluster, so a script answers in its place. The real one
runs in cluster/backup/test_second_site.py.
"""

import json
import time

from kmrtest.administrator import images
from kmrtest.administrator.world import disks_in, read
from kmrtest.lab import base, faults, pair

BOOTH = """#!/bin/sh
vm=$(cat {shared}/ticket)
case $* in
grant*) exec crm_ticket --ticket $vm --grant --force ;;
revoke*) exec crm_ticket --ticket $vm --revoke --force ;;
peers*) echo "arbitrator 192.0.2.3,"; exit ;;
*other) held=$(cat {shared}/other-site-runs) ;;
*) held=$(crm_ticket --ticket $vm --get-attr=granted --default=false) ;;
esac
[ "$held" = true ] && leader=192.0.2.1 || leader=NONE
echo "ticket: $vm, leader: $leader [manual mode]"
"""


class OtherSite:
    def __init__(self, places):
        self.places = places
        self.ours = places.outside / "in" / places.vm
        self.theirs = places.outside / "out" / places.vm
        self.record = {"vm": places.vm, "ticket": places.vm, "incoming": "/in",
                       "outgoing": "/out", "role": "secondary",
                       "generation": 0, "disks": 0, "copied": 0, "final": ""}
        self.runs = False
        self.xml, self.data = "", {}
        self.ours.parent.mkdir(exist_ok=True)
        self.theirs.mkdir(0o700, parents=True, exist_ok=True)
        self.publish(runs=False)
        (places.outside / "ticket").write_text(places.vm)
        for node in pair.powered_nodes():
            faults.install_wrapper(node, "booth", BOOTH.format(**vars(places)))

    def publish(self, runs, **changes):
        self.runs = runs
        self.record |= changes
        (self.places.outside / "other-site-runs").write_text(json.dumps(runs))
        base.write_atomically(f"{self.theirs}/site.json",
                              json.dumps(self.record))

    def lab_record(self):
        """Returns what the lab's site has published, or {}."""
        return json.loads(read(self.ours / "site.json") or "{}")

    def final_copy(self):
        """Returns the copy from which it may start without asking, or None."""
        lab = self.lab_record()
        if (lab.get("role") == "secondary" and lab["final"]
                and lab["disks"] > self.record["disks"]):
            return self.theirs / str(lab["disks"]) / lab["final"]
        return None

    def is_ahead(self):
        return self.record["disks"] > self.lab_record().get("disks", 0)

    def promote(self, data):
        self.data = data
        self.xml = read(self.final_copy() / "domain.xml")
        generation = max(self.lab_record()["generation"] + 1, int(time.time()))
        self.publish(runs=True, role="primary", generation=generation,
                     disks=generation, final="")

    def write_and_send(self):
        """Lets its guest write, and returns the name of the next copy."""
        self.data = {image: ledger and ledger + "X"
                     for image, ledger in self.data.items()}
        name = time.strftime("%Y%m%dT%H%M%SZ-full", time.gmtime())
        path = self.ours / str(self.record["disks"]) / name
        path.mkdir(parents=True)
        (path / "domain.xml").write_text(self.xml)
        for target, disk in disks_in(self.xml).items():
            if disk.writable:
                images.create(path / f"{target}.qcow2", self.data[disk.image])
        base.run(["env", "-C", path, "sh", "-c",
                  "sha256sum *.qcow2 domain.xml >SHA256SUMS"])
        return name
