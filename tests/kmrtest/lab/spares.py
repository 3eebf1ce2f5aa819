# SPDX-License-Identifier: GPL-2.0-or-later
"""Turns a VM's permanent spare on, and observes it."""

import os

from kmrtest.lab import cluster, configure, disks, kemarid, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import wait_for

PERMANENT = "[replication]\nspare = yes\n"


class ThreeHostVM(ProtectedVM):
    """Runs its resource on all nodes, even with shared disks."""

    def create(self, command):
        super().create([word for word in command if word != "clone-max=2"])


def configure_all(*lines):
    for node in pair.powered_nodes():
        configure.kemarid(node, *lines)


def wait(state="following", vm="vm0", unlike=None):
    """Returns the status once a protected VM's spare is in `state`.

    The spare of the earlier status `unlike` does not count.
    """
    def found():
        now = pair.status(vm)
        return (now and now["state"] == "protected" and not now["stale"]
                and now["spare"] and now["spare"]["state"] == state
                and not (unlike and instance(unlike) == instance(now)) and now)

    return wait_for(f"the spare of {vm} to be {state}", found, 180, 0.2)


def instance(status, role="spare"):
    return status[role]["instance"]


def kill_at(watched, text, node, program, vm="vm0"):
    """Kills a node's "qemu" or "kemarid" when `watched` next logs `text`."""
    pid = (f"$(sed -n s/^pid=//p /run/kemari/{vm}.pid)" if program == "qemu"
           else "$(cut -d' ' -f1 /run/lab/kemarid)")
    script = f"read -r _ && kill -KILL {pid}"
    with cluster.spawn(node, "sh", "-c", script) as killer, \
            open(disks.host_path(watched, kemarid.LOG), "rb") as log:
        log.seek(0, os.SEEK_END)
        wait_for(f"{watched} to log {text!r}",
                 lambda: text.encode() in log.read(), 180, 0.002)
        killer.communicate("now\n")


def assert_one_switch(since_us, vm="vm0"):
    """Asserts that the VM has got one new standby, and that from its spare."""
    reasons = [event["reason"]
               for event in pair.transitions(since_us, "INVITING", vm=vm)]
    assert len(reasons) == 1 and "to the spare" in reasons[0], reasons
