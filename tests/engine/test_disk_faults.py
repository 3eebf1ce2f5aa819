# SPDX-License-Identifier: GPL-2.0-or-later
"""Crashes and power failures of three nodes with replicated disks.

After each fault, the disk must hold what the guest believes it has written.
After each resync, both images are compared with that, outside QEMU.
"""

import random
import time

import pytest

from kmrtest.engine import latency, series
from kmrtest.engine.replicated import (BLOCK, DISCARD, FLUSH, MIB, OUT, ZEROES,
                                       Node, Vm, apply, blocks, differing)

pytestmark = pytest.mark.parallel

SIZE = 22 * MIB  # five regions and a half
STRIPE = SIZE // 11
CLUSTER = 16 * BLOCK  # A pair ignores discards of less than a qcow2 cluster.


class Campaign:
    """A protected VM with a random workload, and a model of its disk."""

    def __init__(self, qemu, rng, volatile_cache, device=None):
        self.rng = rng
        self.nodes = [Node(qemu, name, SIZE, rng.choice(("raw", "qcow2")),
                           volatile_cache) for name in "abc"]
        if device is None:
            device = rng.choice(("", "", ",iothread=io", ",write-cache=off"))
        for node in self.nodes:
            node.device = device
            if "write-cache=off" in device:
                node.features = 0
        self.lost = 0  # blocks that standbys had in their caches only
        self.vm = Vm(self.nodes[0])
        self.last = self.nodes[1]  # the previous peer
        # Clients may have seen that the first `seen` requests are complete,
        # and the first `safe` ones flushed. `disk` is the result of the latter.
        self.disk, self.safe, self.seen = bytearray(SIZE), 0, 0
        self.discards = False
        self.join()

    def inject(self, fault):
        """Injects `fault` under load, and protects the VM again."""
        print(f"{fault.__name__}: primary {self.vm.primary.name}, "
              f"standby {self.vm.standby.name}")
        self.load()
        fault(self)
        self.join()

    def random_requests(self):
        rng = self.rng
        if rng.randrange(5) == 0:
            return [(FLUSH, 0, 0)]
        # Without a standby a discard need not leave zeroes. Nor does it on
        # blklogwrites, which can't promise cheap zeroes.
        discard = DISCARD if self.vm.primary.machine.kemari()[
            "state"] == "protected" and self.discards else ZEROES
        requests = []
        for stripe in rng.sample(range(11), rng.randint(1, 4)):
            kind = rng.choice((OUT,) * 8 + (ZEROES, discard))
            offset = stripe * STRIPE + rng.randrange(48) * BLOCK
            size = rng.choice((1, 1, 2, 5, 32)) * BLOCK
            if kind == DISCARD:
                offset, size = offset // CLUSTER * CLUSTER, max(size, CLUSTER)
            requests.append((kind, offset, size))
        return requests

    def work(self, most):
        self.discards = not self.vm.primary.volatile_cache
        for _ in range(self.rng.randint(0, most)):
            self.vm.complete(*self.random_requests())
            if self.rng.randrange(4) == 0:
                time.sleep(self.rng.random() * 0.02)  # Idle regions get clean.
        self.discards = False

    def note_seen(self):
        requests = self.vm.requests
        self.seen = len(requests)
        for at in range(self.seen, self.safe, -1):
            if not requests[at - 1]:
                apply(self.disk, filter(None, requests[self.safe:at]))
                self.safe = at
                break

    def check(self, *nodes):
        self.vm.flush()
        if self.vm.standby:
            self.vm.wait_committed()
        self.note_seen()
        for node in nodes:
            wrong = differing(node.content(), self.disk)
            assert not wrong, (f"{len(wrong)} blocks of node {node.name} "
                               "differ from what the guest has written")
            assert ("the guest has not written"
                    not in node.machine.stderr_text()), \
                "the replicas differed outside the write-intent bitmap"

    def start_sync(self):
        vm, rng = self.vm, self.rng
        others = [node for node in self.nodes if node is not vm.primary]
        self.last = rng.choice(others + [self.last] * 4)
        self.work(3)
        vm.start_sync(self.last, clean_ms=rng.choice((2, 10, 10000)),
                      interval_ms=rng.choice((2, 5, 20)))

    def join(self):
        """Protects the VM while the guest writes."""
        vm = self.vm
        self.start_sync()
        while vm.primary.machine.kemari()["state"] == "syncing":
            if vm.is_done():
                vm.submit(*self.random_requests())
            time.sleep(self.rng.random() * 0.01)
        vm.confirm()
        vm.wait_done()
        self.check(vm.primary, vm.standby)

    def load(self):
        """Runs the workload, and leaves requests in flight."""
        vm = self.vm
        self.work(8)
        vm.wait_committed()
        self.note_seen()
        for _ in range(self.rng.randrange(4)):
            vm.complete(*self.random_requests())
        vm.submit(*self.random_requests())
        time.sleep(self.rng.random() ** 2 * 0.004)

    def swap_roles(self):
        self.last = self.vm.primary
        self.vm.swap_roles()
        remembered = len(self.vm.requests)
        assert remembered >= self.seen, "the guest forgot committed requests"
        self.check(self.vm.primary)

    def primary_dies(self):
        self.vm.primary.kill(self.rng)
        self.vm.take_over()
        self.swap_roles()

    def primary_is_isolated(self):
        """The old primary writes to its disk for as long as it can."""
        self.vm.take_over()
        for _ in range(6):
            if self.vm.is_done():
                self.vm.submit(*self.random_requests())
            time.sleep(0.002)
        self.vm.primary.kill(self.rng)
        self.swap_roles()

    def handover(self):
        self.vm.command(self.vm.primary, "handover")
        self.vm.primary.machine.wait_state("handed-over")
        self.seen = len(self.vm.requests)
        self.primary_dies()

    def standby_dies(self):
        self.vm.lose_standby(self.rng)
        self.vm.wait_done()

    def standby_dies_in_resync(self):
        self.standby_dies()
        self.start_sync()
        self.vm.submit(*self.random_requests())
        time.sleep(self.rng.random() * 0.1)
        self.standby_dies()

    def boot_one_of(self, *current):
        """Kills all nodes, and boots one of those with a `current` replica.

        Each block of such a replica must be the flushed one, or a later one.
        """
        vm = self.vm
        later = set(blocks(filter(None, vm.requests[self.safe:])))
        living = [node for node in (vm.primary, vm.standby) if node]
        for node in self.rng.sample(living, len(living)):
            node.machine.kill()
        for node in living:
            node.kill(self.rng)
        for node in self.rng.sample(current, len(current)):
            disk = node.content()
            lost = [at for at in differing(disk, self.disk)
                    if (at, bytes(disk[at:at + BLOCK])) not in later]
            assert not lost, (f"node {node.name} lost blocks that the guest "
                              "had flushed")
        if node is vm.standby:
            self.last = vm.primary
        self.disk, self.safe, self.seen = disk, 0, 0
        vm.boot(node)

    def both_die(self):
        standby = self.vm.standby
        self.boot_one_of(self.vm.primary, standby)
        self.lost += standby.lost

    def degraded_primary_dies(self):
        self.standby_dies()
        self.work(8)
        self.note_seen()
        self.vm.submit(*self.random_requests())
        self.boot_one_of(self.vm.primary)

    def both_die_in_resync(self):
        self.standby_dies()
        self.start_sync()
        self.note_seen()
        self.vm.submit(*self.random_requests())
        time.sleep(self.rng.random() * 0.1)
        self.boot_one_of(self.vm.primary)


FAULTS = (Campaign.primary_dies, Campaign.primary_is_isolated,
          Campaign.handover, Campaign.standby_dies,
          Campaign.standby_dies_in_resync, Campaign.degraded_primary_dies,
          Campaign.both_die_in_resync, Campaign.both_die)


@pytest.mark.quick
@pytest.mark.parametrize("fault", FAULTS)
def test_single_fault(qemu, seed, fault):
    rng = random.Random(seed + FAULTS.index(fault))
    Campaign(qemu, rng, volatile_cache=True).inject(fault)


@pytest.mark.quick
def test_power_failure_loses_only_unflushed_blocks(qemu, seed):
    """A power failure that loses nothing could not reveal an ignored flush."""
    campaign = Campaign(qemu, random.Random(seed), volatile_cache=True,
                        device="")
    for _ in range(50):
        campaign.inject(Campaign.both_die)
        if campaign.lost:
            return
    pytest.fail("no power failure took a block from the standby's cache")


@pytest.mark.seeds(full=10)
def test_twenty_random_faults(qemu, seed):
    """With an even seed, each kill is a power failure."""
    rng, volatile_cache = random.Random(seed), seed % 2 == 0
    faults = FAULTS + (Campaign.both_die,) * (2 if volatile_cache else 0)
    campaign = Campaign(qemu, rng, volatile_cache)
    for _ in range(20):
        campaign.inject(rng.choice(faults))


class BacklogCampaign(Campaign):
    """The standby's disk is slow, so each fault finds a backlog."""

    def load(self):
        vm = self.vm
        latency.set_ms(vm.standby.machine, 20)
        self.work(3)
        vm.complete((OUT, self.rng.randrange(48) * BLOCK, BLOCK))
        vm.flush()
        self.work(2)
        vm.wait_committed()
        self.note_seen()
        vm.submit(*self.random_requests())

    def swap_roles(self):
        latency.set_ms(self.vm.standby.machine, 0)
        super().swap_roles()


@pytest.mark.seeds(ci=1, full=30)
def test_ten_faults_with_a_backlog(qemu, seed):
    rng = random.Random(seed)
    with latency.preloaded():
        campaign = BacklogCampaign(qemu, rng, volatile_cache=True)
        for _ in range(5):
            campaign.inject(Campaign.both_die)
            campaign.inject(rng.choice(FAULTS[:4]))


@pytest.mark.timeout(1800)
def test_output_before_the_standbys_flush_is_noticed(qemu, seed, workdir,
                                                     monkeypatch):
    qemu.emulator = series.run_build(
        "--patch", series.DIRECTORY / "debug/omissions.patch")
    (workdir / "omit").write_text("durability")
    monkeypatch.setenv("KEMARI_OMIT", str(workdir / "omit"))
    with pytest.raises(AssertionError, match="guest had flushed"):
        test_ten_faults_with_a_backlog(qemu, seed)
