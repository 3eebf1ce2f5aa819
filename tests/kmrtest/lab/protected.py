# SPDX-License-Identifier: GPL-2.0-or-later
"""A protected VM whose client and records show whether anything was lost."""

import time

from kmrtest.lab import admin, base, detector, disks, faults, pair
from kmrtest.lab.client import Client, mac
from kmrtest.wait import now_us, wait_for

DISK_PARAMETERS = {"shared": "", "replicated": "disks=replicated origin=node1",
                   "reserved": "disks=reserved"}


def create_command(kind, name="vm0", parameters="", config_file=True):
    """Returns the words of the pcs command for a kind of disks.

    Without `config_file`, the VM needs a definition in the cluster.
    """
    clone_max = "clone-max=2" if kind == "shared" else ""
    if config_file:
        parameters = (f"config=/etc/kemari/{name}.xml {DISK_PARAMETERS[kind]} "
                      f"{parameters}")
    return (f"pcs resource create {name} ocf:kemari:vm "
            f"{parameters} promotable promoted-max=1 {clone_max} notify=true "
            "interleave=true failure-timeout=60s "
            "resource-stickiness=INFINITY allow-unhealthy-nodes=true "
            "clone-min=1").split()


def wait_stable(name="vm0"):
    """Returns the status once the same pair has been protected for 2 s."""
    def stable():
        before = pair.wait_protected(vm=name)
        time.sleep(2)
        now = pair.status(name)
        return (now and now["state"] == "protected"
                and now["generation"] == before["generation"] and now)

    return wait_for(f"{name} to stay protected", stable, 150)


def assert_recovers(on=None, name="vm0"):
    """Repairs the lab, and asserts that the VM is protected again.

    The guest must run on the node `on`, if one is given. Pacemaker must show
    no failed action.
    """
    faults.wait_rebooted()
    faults.repair()
    node = wait_stable(name)["primary"]["node"]
    assert on in (node, None), f"{name} runs on {node}, and not on {on}"
    failed = pair.failed_actions()
    assert not failed, f"Pacemaker shows failed actions: {failed}"


class ProtectedVM:
    """Creates the resource, with a `kind` of disks, and waits for protection.

    node1's XML becomes the definition in the cluster. With `config_file`, the
    resource names each node's file instead.

    `primary`, `standby` and `third` name the nodes as start_client() found
    them. They do not follow a failover; pair.sides() does. `since_us` is the
    time of that call.
    """

    client_class = Client
    config_file = False

    def __init__(self, kind="replicated", name="vm0", parameters="",
                 config_file=False):
        self.config_file |= config_file
        self.kind = kind
        self.name = name
        self.client = None
        self.primary = self.standby = self.third = None
        self.since_us = None
        self.create(create_command(kind, name, parameters, self.config_file))
        pair.wait_protected(vm=name)

    def create(self, command):
        """Makes the disks and the resource. A subclass may do more."""
        disks.prepare(self.kind, self.name)
        self.create_resource(command)

    def create_resource(self, command):
        if not self.config_file:
            pair.on("node1", "kemarictl", "define",
                    f"/etc/kemari/{self.name}.xml", f"--disks={self.kind}")
        pair.on("node1", *command)

    def start_client(self, **options):
        """Begins the period that verify() judges. See Client for `options`."""
        status = pair.wait_protected(vm=self.name)
        self.primary = status["primary"]["node"]
        self.standby = status["standby"]["node"]
        self.third = next((node for node in base.nodes()
                           if node not in (self.primary, self.standby)), None)
        self.since_us = now_us()
        self.client = self.client_class(self.name, **options)
        self.client.start()

    def wait_for_failover(self, timeout=120):
        """Waits until the standby's node reports that it is the primary."""
        def moved():
            status = pair.status(self.name, [self.standby])
            return status and status["primary"]["node"] == self.standby

        wait_for(f"{self.name} to move to {self.standby}", moved, timeout, 0.2)

    def assert_fenced_before_takeover(self):
        fenced_us = faults.wait_fenced(self.primary, self.since_us)
        admin.wait_for_phase(self.since_us, "TAKING_OVER", self.name)
        first, *_ = pair.transitions(self.since_us, "TAKING_OVER",
                                     vm=self.name)
        assert first["mono_us"] > fenced_us, \
            f"{first['node']} took over before {self.primary} was fenced"

    def assert_recovers(self, on=None):
        """Asserts that the guest answers before any repair, and recovers."""
        self.client.wait_for_answers()
        assert_recovers(on, self.name)

    def verify(self, read_frames=detector.all_frames):
        """Stops the client. Asserts no loss, and no second running guest.

        Each node that has taken over meanwhile must be up, because its events
        say that it was allowed to run the guest. Returns the longest time
        between two answers, in milliseconds.
        """
        client, self.client = self.client, None
        client.wait_for_answers()
        client.verify()
        owners = [self.primary]
        pair.add_owners(owners, pair.events(self.name), self.since_us)
        frames = read_frames(mac(self.name))
        detector.assert_no_double_run(frames, owners, self.since_us)
        if self.kind == "shared":  # Only the lab's storage server has a log.
            writes = detector.all_writes(self.name)
            detector.assert_no_double_run(writes, owners, self.since_us)
        return client.longest_gap_ms()
