# SPDX-License-Identifier: GPL-2.0-or-later
"""Random faults and mistakes hit one VM with three replicas.

After each fault the guest has to run with its whole ledger. Kemari keeps
exactly those images that the administrator has put data into. A boot needs
force-boot only if both current replicas were touched.
"""

import contextlib
import glob
import os
import random

import pytest

from kmrtest.lab import cluster, disks, faults, ledger, pacemaker, pair
from kmrtest.lab.ledger import NODES

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**ledger.LAB_OPTIONS)]

MAX_FAULTS = 250  # The ledger is one sector, and each fault adds two bytes.


@contextlib.contextmanager
def powered_off(*nodes):
    for node in nodes:
        faults.vanish(node)
    yield
    for node in nodes:
        faults.power_on(node)
    cluster.wait_for_cluster()


class Campaign:
    def __init__(self, guest, seed):
        self.guest = guest
        self.random = random.Random(seed)
        self.backups = []
        self.foreign = {}  # It has the digest of each image that must be kept.
        self.questions = 0
        self.current = ()

    @contextlib.contextmanager
    def ending_qemu(self, node):
        """Waits after the block until the node's QEMU, if any, has ended."""
        guest = self.guest
        generation = guest.status()["generation"]
        pid = node in self.current and pair.qemu_pid(node, guest.name)
        yield
        if pid:
            process = disks.live_path(node, f"/proc/{pid}")
            guest.wait(f"to end its QEMU on {node}",
                       lambda: not process.exists()
                       and guest.status()["generation"] > generation)

    @contextlib.contextmanager
    def stopped(self):
        self.guest.stop()
        yield
        self.guest.start()

    def restore_backup(self, node):
        """Uses each backup once, because Kemari keeps no discarded image."""
        self.backups.pop(self.random.randrange(len(self.backups)))(node)

    def kill(self, _):
        node = self.random.choice(self.current)
        with self.ending_qemu(node):
            self.guest.kill(node)

    def delete_running(self, node):
        with self.ending_qemu(node):
            self.guest.file(node).unlink()

    def restore_running(self, node):
        with self.ending_qemu(node):
            self.restore_backup(node)
        self.foreign[node] = self.guest.digest(node)

    def reinstall(self, node):
        state = disks.host_path(node, f"/var/lib/kemari/{self.guest.name}.*")
        with powered_off(node):
            for path in glob.glob(state):
                os.unlink(path)
            os.unlink(disks.host_path(node, self.guest.image(node)))

    def power_cut(self, _):
        with powered_off(*self.random.sample(NODES, 3)):
            pass

    def restore(self, node):
        with self.stopped():
            self.restore_backup(node)
            self.foreign[node] = self.guest.digest(node)

    def empty(self, node):
        with self.stopped():
            self.guest.create_image(node)

    def delete(self, node):
        with self.stopped():
            self.guest.file(node).unlink()

    def swap(self, node):
        guest = self.guest
        other = self.random.choice([each for each in NODES if each != node])
        with self.stopped():
            restore_ours, restore_theirs = map(guest.backup, (node, other))
            restore_ours(other)
            restore_theirs(node)
            self.foreign = {each: guest.digest(each) for each in (node, other)
                            if guest.ledger_on(each)}
        if {node, other} == set(self.current):
            guest.assert_stays_down(node, "images were changed outside Kemari")
            self.assert_untouched()
            self.answer(node, "force-boot")
            self.foreign = {}

    def reuse_name(self, _):
        guest = self.guest
        guest.delete()
        guest.define()
        guest.install("node1")
        self.foreign = {node: guest.digest(node) for node in NODES[1:]
                        if guest.ledger_on(node)}
        guest.create()

    FAULTS = (3 * [kill, delete_running, restore_running, restore, empty,
                   delete, swap]
              + 2 * [reinstall, reuse_name] + [power_cut])

    def plan(self, count):
        """Draws the faults. Each kind comes once, if the count allows that."""
        plan = list(dict.fromkeys(self.FAULTS))
        plan += self.random.choices(self.FAULTS, k=max(count - len(plan), 0))
        return self.random.sample(plan, count)

    def answer(self, node, command):
        self.guest.kemarictl(node, command, "--accept-data-loss")
        self.questions += 1

    def assert_untouched(self):
        for node, digest in self.foreign.items():
            assert self.guest.digest(node) == digest, \
                f"the image on {node} was overwritten"

    def repair(self):
        guest = self.guest
        guest.wait_running()
        for node in NODES:
            if not guest.file(node).exists():
                guest.create_image(node)
        guest.wait(f"to keep just the replicas on {sorted(self.foreign)}",
                   lambda: guest.kept() == set(self.foreign))
        if len(self.foreign) < 2:
            guest.wait_protected()
        self.assert_untouched()
        if self.foreign:
            status = cluster.in_node("node1", "kemarictl", "status", guest.name)
            assert status.returncode == 1, "a kept replica causes no warning"
        for node in self.foreign:
            self.answer(node, "discard")
        self.foreign = {}
        guest.wait("to keep no replica", lambda: not guest.kept())
        guest.wait_protected()
        pacemaker.settle()
        guest.write()

    def inject(self, fault):
        node = self.random.choice(NODES)
        self.current = self.guest.wait_protected()
        self.backups.append(self.guest.backup(self.current[0]))
        self.guest.write()
        print(f"{fault.__name__} on {node}; the pair is {self.current}")
        fault(self, node)


@pytest.mark.timeout(1800)
def test_random_mistakes_lose_no_data(guest, seed, runs, record_property):
    count = min(runs or 20, MAX_FAULTS)
    guest.deploy(NODES)
    campaign = Campaign(guest, seed)
    for fault in campaign.plan(count):
        campaign.inject(fault)
        campaign.repair()
    record_property("faults", count)
    record_property("questions", campaign.questions)
