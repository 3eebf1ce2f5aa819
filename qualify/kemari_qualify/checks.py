# SPDX-License-Identifier: GPL-2.0-or-later
"""The sequence of faults and measurements. The first failure ends it."""

import contextlib
import time

from . import Aborted, Failure, cluster, overhead, plan
from .ledger import PAGES_PER_MIB, Client, meter

BACKGROUND_MIB_S = 2
PROBES, PROBES_PER_TASK = 30, 10
# The second pause is for clusters whose stream_ms is below the first.
PAUSES_S = (0.25, 0.03)
HOST_BOOT_S = 1200
TIMELINE_STEP_S = 0.5


class Checks:
    """Adds its findings to `result`, which becomes the JSON report."""

    def __init__(self, vm, result, began):
        self.vm = vm
        self.result = result
        self._began = began

    def run(self):
        vm = self.vm
        first, *others = vm.options.hosts
        route = [*others, first] * vm.options.rounds
        self.boot()
        for number, host in enumerate(route, 1):
            cluster.say(f"Part {number} of {len(route)}: {host}")
            self.move_standby(host)
            self.output_commit()
            self.kill_standby()
            self.move_standby(host)
            self.kill_primary()
            self.hand_over()
            self.move_standby(host)
            self.hand_over()
            # A reboot would hide any damage that the moves have done.
            self.verify_memory()
            self.reboot()
        if vm.options.fence:
            self.fence(vm.options.fence)
        with self.step("replicas", f"Compare the replicas on {vm.primary} and "
                       f"{vm.standby}"):
            cluster.run("kemarictl", "verify", vm.name)

    def measure(self):
        vm = self.vm
        self.boot()
        with self.step("overhead", f"Measure the overhead on {vm.primary}"):
            self.result["overhead"] += overhead.measure(vm)

    @contextlib.contextmanager
    def step(self, kind, text):
        cluster.say(f"  {text}")
        step = {"kind": kind, "text": text, "passed": False,
                "primary": self.vm.primary, "standby": self.vm.standby,
                "at_s": round(time.monotonic() - self._began, 1)}
        self.result["steps"].append(step)
        if self.vm.standby:
            self.vm.check_undisturbed()
        yield step
        self.vm.check_undisturbed()
        step["passed"] = True

    @contextlib.contextmanager
    def under_load(self, kind, text):
        """Runs a step while the guest serves the ledger and dirties memory."""
        vm = self.vm
        with self.step(kind, text) as step, \
                Client(vm, reboot=kind == "reboot") as client:
            meter(vm, BACKGROUND_MIB_S)
            client.wait_for_replies()
            before_ms = vm.status()["unprotected_ms"]
            yield client
            client.wait_for_replies()
            counts = client.finish()
            meter(vm)
            step.update(
                ledger=counts, blackout_ms=counts["longest_gap_ms"],
                unprotected_ms=vm.status()["unprotected_ms"] - before_ms,
                timeline=self._timeline(client))
            client.judge(counts)

    def _timeline(self, client):
        """Returns [seconds, longest wait in ms] for each short interval."""
        times = [at - self._began for at, _, _ in client.replies()]
        longest = {}
        for before, after in zip(times, times[1:]):
            at = before // TIMELINE_STEP_S * TIMELINE_STEP_S
            longest[at] = max(longest.get(at, 0), after - before)
        return [[at, round(wait * 1000, 1)] for at, wait in longest.items()]

    def boot(self):
        vm = self.vm
        with self.step("boot", f"Boot the guest on {vm.primary}"):
            vm.start()
            vm.settle(vm.primary)
            self.result["qemu"] = vm.status()["primary"]["qemu"]
            with Client(vm) as client:
                client.wait_for_replies()
                client.judge(client.finish())

    def move_standby(self, host):
        def is_moving(pair):
            # The request expires unless it is repeated.
            if same := vm.has_same_standby(pair):
                cluster.request(*move)
            return not same

        vm = self.vm
        if vm.standby == host:
            return
        move = ("move", vm.name, f"from={vm.standby}",
                f"id={vm.standby_instance}", f"to={host}")
        with self.under_load("move-standby", f"Move the standby to {host}"):
            vm.wait(f"{host} to accept a standby", is_moving)
            vm.settle(vm.primary)
            cluster.request(*move, "cancel=1")
            if vm.standby != host:
                raise Failure(f"{host} cannot run the standby; see the "
                              "report's events")

    def output_commit(self):
        """Finds early output at any speed; see qualify/README.md."""
        vm = self.vm
        with self.step("output-commit", "Check that output waits for the "
                       f"standby on {vm.standby}"):
            for pause_s in PAUSES_S:
                if self._probe(pause_s):
                    return
                vm.settle(vm.primary)
            raise Failure(f"a pause of {pause_s} s ends the standby; raise "
                          "stream_ms in kemari.conf(5)")

    def _probe(self, pause_s):
        """Returns False if the standby was dropped, which releases output."""
        vm = self.vm
        guest = vm.network.bridge, vm.network.guest, vm.network.guest_mac
        probes = []
        try:
            while len(probes) < PROBES:
                results = vm.on([vm.standby], "pause_standby", guest=guest,
                                pause_s=pause_s, count=PROBES_PER_TASK)
                probes += results[vm.standby]["probes"]
        except Failure:
            if vm.has_same_standby(vm.status()):
                raise
        # The task's result has followed any vote through Corosync.
        if not vm.has_same_standby(vm.status()):
            return False
        if early := sum(probe["early"] for probe in probes):
            raise Failure(
                f"the engine on {vm.primary} releases output early: the guest "
                f"answered {early} of {PROBES} probes while its standby was "
                "stopped. A takeover can lose acknowledged data")
        if min(probe["round_trip_s"] for probe in probes) > pause_s:
            raise Aborted(
                f"the guest on {vm.primary} needs more than {pause_s} s for a "
                "reply, so early output would go unnoticed. Repeat the test "
                "when the hosts and the replication link are less busy")
        return True

    def kill_standby(self):
        vm = self.vm
        with self.under_load("kill-standby",
                             f"Kill the standby on {vm.standby}"):
            vm.on([vm.standby], "kill")
            vm.settle(vm.primary)

    def kill_primary(self):
        vm = self.vm
        with self.under_load("kill-primary",
                             f"Kill the primary on {vm.primary}"):
            vm.on([vm.primary], "kill")
            vm.settle(vm.standby)

    def hand_over(self):
        vm = self.vm
        with self.under_load("handover",
                             f"Hand over from {vm.primary} to {vm.standby}"):
            cluster.run("kemarictl", "handover", vm.name)
            vm.settle(vm.standby)

    def verify_memory(self):
        """The guest checks each page before it rewrites it."""
        vm = self.vm
        rate = overhead.DIRTY_MIB_S
        with self.under_load("memory", f"Verify {vm.used_mib} MiB of memory "
                             f"on {vm.primary}"):
            goal = meter(vm, rate)[0] + vm.used_mib * PAGES_PER_MIB
            vm.wait("the last page", lambda _: meter(vm, rate)[0] >= goal,
                    cluster.TIMEOUT_S + vm.used_mib)

    def reboot(self):
        vm = self.vm
        with self.under_load("reboot",
                             f"Reset the guest on {vm.primary}") as client:
            began = time.monotonic()
            cluster.run("kemarictl", "reset", vm.name)
            client.wait_for_replies(booted_after=began)

    def fence(self, host):
        vm = self.vm
        if vm.primary != host:
            self.move_standby(host)
            self.hand_over()
        with self.under_load("fence", f"Fence the primary's host {host}"):
            if obstacle := plan.fencing_obstacle(vm.options, vm.name):
                raise Aborted(obstacle)
            cluster.run("stonith_admin", "--reboot", host)
            vm.wait("the takeover", lambda pair: pair["primary"]
                    and pair["primary"]["node"] != host)
            vm.wait(f"{host} to rejoin", lambda _:
                    host in cluster.request("status")["nodes"] and
                    cluster.instances(vm.name).get(host) == "Unpromoted",
                    HOST_BOOT_S)
            vm.settle(vm.standby)
        self.verify_memory()
