# SPDX-License-Identifier: GPL-2.0-or-later
"""PostgreSQL runs through backups and random faults, and nothing leaks.

--runs is the duration in minutes, at least 30. A leak shows only in a process
that lives long. So the faults first spare both QEMUs, and then only the
primary. They always spare the daemons of one node, whose role changes.
"""

import collections
import operator
import random
import time

import pytest

from kmrtest import build
from kmrtest.campaign import leaks, plan, records, runner
from kmrtest.campaign.faults import KINDS
from kmrtest.lab import (base, cluster, disks, faults, pacemaker, pair,
                         postgres, postgres_backup, protected)
from kmrtest.wait import now_us, wait_for

DAEMONS = ("kemarid", "kemari-mced")
HEAP_PROBE = build.CACHE / "heap-usage.so"
HEAP_USAGE = "/run/lab/heap"
ENVIRONMENT = (("LD_PRELOAD", str(HEAP_PROBE)), ("HEAP_USAGE", HEAP_USAGE),
               ("HEAP_USAGE_OF", f"@({'|'.join(DAEMONS)})"))

pytestmark = [
    pytest.mark.timeout(0),  # Each wait has its own timeout.
    pytest.mark.lab(**{**cluster.RELAXED_TIMEOUTS, "why":
                       "an unplanned failover would end the measured QEMUs"},
                    environment=ENVIRONMENT),
]

SPARED_NODE = "node1"
PAUSE_S = 25
STEPS_PER_BACKUP = 10
GUEST_BYTES = 512 << 20
# The resident size rises in steps, whenever malloc uses another arena or an
# untouched free block. TCG also keeps an index of the guest's code on QEMU's
# heap. The daemons' allocated bytes are free of both effects.
TOLERANCE = leaks.Usage(kib=4096, fds=0, heap_kib=64)
# kemarid's resident size must also level off over the whole run.
KEMARID_KIB = 1024


def spares_pair(fault):
    return fault.kind.effect in ("none", "delay", "delay-all")


def spares_primary(fault):
    return fault.kind.role == "standby" and fault.kind.effect == "qemu"


def spares_daemons(fault):
    ends_daemon = fault.kind.effect == "node" or "kemarid" in fault.kind.name
    return (fault.kind.name != "kemarid-all"
            and not (ends_daemon and fault.node == SPARED_NODE))


# Each phase has a share of the duration, a filter for its faults, and the
# processes that live through it.
PHASES = [(0.2, spares_pair, (*DAEMONS, "primary", "standby")),
          (0.25, spares_primary, (*DAEMONS, "primary")),
          (0.55, spares_daemons, DAEMONS)]


class GuestWithAgent(postgres.PostgresVM):
    devices = ("<channel type='unix'><target type='virtio' "
               "name='org.qemu.guest_agent.0'/></channel>")


class Soak:
    def __init__(self, seed, log):
        self.rng = random.Random(seed)
        self.log = log
        self.identity = GuestWithAgent("replicated").identity
        self.boot_errors = postgres.logged_errors()
        self.detector = records.Detector(["vm0"])
        # At full speed, the emulated guest would leave no CPU for the cluster.
        self.pgbench = postgres.Pgbench("--rate=3")
        self.ledger = postgres.Ledger(interval=0.5)
        self.ledger.start()
        self.faults = []
        self.backups = []
        self.kemarid = []  # its samples in all phases and roles
        self.samples = collections.defaultdict(list)

    def note(self, text):
        print(time.strftime("%T"), text, file=self.log, flush=True)

    def sides(self):
        status = protected.wait_stable()
        return status["primary"]["node"], status["standby"]["node"]

    def fill_recorder(self):
        """kemarid's flight recorder grows to 1 MiB, by 120 KiB per standby."""
        for _ in range(10):
            since_us = now_us()
            faults.signal_qemu(self.sides()[1])
            wait_for("a new standby",
                     lambda: pair.transitions(since_us, "PROTECTED"),
                     postgres.TIMEOUT, 1)

    def inject(self, allowed):
        placement = {"vm0": self.sides()}
        candidates = [plan.Fault(kind, "vm0", placement)
                      for kind in KINDS["replicated"]
                      for _ in range(kind.weight)]
        fault = self.rng.choice([each for each in candidates
                                 if allowed(each) and spares_daemons(each)])
        self.note(f"fault {fault}")
        self.faults.append(fault.kind.name)
        fault.kind.inject(fault)
        faults.heal_links()
        self.ledger.wait_for_commits(10)
        # The cluster can take a while to notice a fault.
        time.sleep(PAUSE_S)
        faults.wait_rebooted()
        faults.repair()
        protected.wait_stable()
        runner.check_failed_actions([fault.kind])
        if fault.kind.name in ("move", "ban"):
            pacemaker.clear("vm0-clone")

    def back_up(self):
        backup = postgres_backup.Backup(self.sides()[0], [self.ledger])
        self.note(f"backup {backup.path.name} {backup.mib} MiB")
        self.backups.append(backup)

    def sample(self):
        """Keeps a series for each process and role, since the roles differ."""
        roles = dict(zip(self.sides(), ("primary", "standby")))
        processes = [(roles[node], node, pair.qemu_pid(node)) for node in roles]
        for name in DAEMONS:
            pid_file = disks.live_path(SPARED_NODE, f"/run/lab/{name}")
            processes.append((name, SPARED_NODE,
                              pid_file.read_text().split()[0]))
        for name, node, pid in processes:
            key = name, roles.get(node, "voter"), base.pid_of(node), pid
            usage = leaks.usage(disks.live_path(node, f"/proc/{pid}"),
                                GUEST_BYTES)
            if name in DAEMONS:
                usage = usage._replace(heap_kib=leaks.heap_kib(
                    disks.live_path(node, f"{HEAP_USAGE}.{pid}")))
            self.samples[key].append(usage)
            if name == "kemarid":
                self.kemarid.append(usage)
            self.note(f"{name} {key[1]} {node} {pid} {usage}")

    def step(self, allowed):
        if len(self.faults) % STEPS_PER_BACKUP == 0:
            self.back_up()
        self.inject(allowed)
        self.sample()
        self.detector.verify()
        assert self.pgbench.child.poll() is None, "pgbench has ended"

    def assert_nothing_lost(self):
        self.back_up()
        self.ledger.wait_for_commits(3)
        self.ledger.verify()
        self.pgbench.verify()
        assert postgres.identity() == self.identity, "the server has restarted"
        errors = postgres.logged_errors()
        primary = self.sides()[0]
        postgres_backup.kemarictl(primary, "verify vm0")
        self.note(f"nothing lost: {len(self.pgbench.commit_times)} "
                  f"transactions, {self.ledger.rows} rows")
        rows = postgres_backup.assert_restores(primary, self.backups[-1])
        self.note(f"restored {rows} rows")
        assert errors == self.boot_errors

    def run_phase(self, end, allowed, survivors):
        """Returns the growth of each survivor, in its most frequent role."""
        self.samples.clear()
        while time.monotonic() < end:
            self.step(allowed)
        growth = [(name, leaks.growth(max(
            (series for key, series in self.samples.items() if key[0] == name),
            key=len))) for name in survivors]
        self.note(f"growth {growth}")
        return growth


@pytest.fixture(scope="module")
def guest():
    """Builds the guest, which would disturb a lab."""
    return postgres.guest()


@pytest.fixture(scope="module", autouse=True)
def heap_probe():
    leaks.build_heap_probe(HEAP_PROBE)


def test_soak(guest, lab, runs, seed, pytestconfig, record_property):
    with open(pytestconfig.option.results / "soak.log", "w") as log:
        soak = Soak(seed, log)
        soak.fill_recorder()
        end = time.monotonic()
        growth = []
        for share, allowed, survivors in PHASES:
            end += share * 60 * (runs or 30)
            growth += soak.run_phase(end, allowed, survivors)
        soak.assert_nothing_lost()
    record_property("faults", len(soak.faults))
    record_property("backups", len(soak.backups))
    record_property("transactions",
                    len(soak.pgbench.commit_times) + soak.ledger.rows)
    assert leaks.growth(soak.kemarid).kib <= KEMARID_KIB, soak.kemarid
    assert not [(name, usage) for name, usage in growth
                if any(map(operator.gt, usage, TOLERANCE))]
