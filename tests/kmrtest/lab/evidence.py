# SPDX-License-Identifier: GPL-2.0-or-later
"""Collects what explains a failure in the lab."""

import contextlib
import subprocess

from kmrtest.lab import base, cluster, pair, vm
from kmrtest.plugin.failures import copy_logs

TIMEOUT_S = 20  # The node may be the thing that hangs.


def _output(node, script):
    with contextlib.suppress(base.LabError, subprocess.TimeoutExpired):
        done = cluster.in_node(node, "sh", "-c", script, timeout=TIMEOUT_S)
        return done.stdout + done.stderr
    return f"{node} does not answer\n"


def save(target):
    """Copies the lab's records and each node's logs into `target`."""
    copy_logs(base.LOGS, target / "lab")
    copy_logs(base.RECORDS, target / "records")
    for node in base.nodes():
        if vm.is_vm(node):
            (target / f"{node}.log").write_text(_output(
                node, "cd /var/log && tail -n 2000 *.out pacemaker/*.log "
                "corosync/*.log libvirt/qemu/*.log"))
        else:
            copy_logs(f"{base.DATA}/nodes/{node}/var/log", target / node)


def summary():
    """Returns the end of each kemarid's log, guests' panics, and the status."""
    nodes = pair.powered_nodes()
    parts = [f"kemarid on {node}:\n"
             + _output(node, "cd /var/log; tail -n 12 kemarid.out; "
                       "grep -Hsm1 'Kernel panic' libvirt/qemu/*-console.log")
             for node in nodes]
    parts += [_output(node, "kemarictl status; crm_mon -1rf")
              for node in nodes[:1]]
    return "\n".join(parts)
