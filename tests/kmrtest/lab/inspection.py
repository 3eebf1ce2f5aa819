# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds what an earlier test has left wrong in a shared lab."""

import os
from collections.abc import Iterator

from kmrtest.lab import base, cluster, net, pair

# This prints each daemon that is dead or suspended. Pacemaker and corosync
# show in crm_mon.
DAEMONS = r"""
for name in kemarid libvirtd; do
    read -r pid _ </run/lab/$name &&
        grep -q '^State:.[RSD]' /proc/$pid/status || echo $name
done"""
NODE_FLAGS = {"online": "true", "standby": "false", "maintenance": "false",
              "pending": "false", "unclean": "false", "shutdown": "false"}


def _of_node(node: str) -> Iterator[str]:
    for link in base.LINKS:
        if net.is_cut(node, link) or os.path.exists(
                net.degrade_file(node, link)):
            yield f"{node} has a fault of its {link} link"
    try:
        for name in cluster.in_node(node, "sh", "-c", DAEMONS).stdout.split():
            yield f"{node} runs no {name}"
    except base.LabError as error:
        yield str(error)


def _of_pacemaker() -> Iterator[str]:
    nodes = pair.powered_nodes()
    root = cluster.view(nodes[0]) if nodes else None
    if root is None or root.find(".//current_dc[@present='true']") is None:
        yield "Pacemaker has no DC"
        return
    if root.find(".//cluster_options[@maintenance-mode='true']") is not None:
        yield "the cluster is in maintenance mode"
    for node in root.iterfind("./nodes/node"):
        for flag, normal in NODE_FLAGS.items():
            if node.get(flag) != normal:
                yield f"{node.get('name')} has {flag}={node.get(flag)}"
    for ban in root.iterfind("./bans/ban"):
        if ban.get("id").startswith("cli-ban-"):
            yield f"the constraint {ban.get('id')}"
    # The failures of a deleted resource vanish when it has stopped.
    configured = {each.get("id").partition(":")[0] for each in root.iterfind(
        "./resources//resource[@orphaned='false']")}
    for failure in root.iter("failure"):
        action = failure.get("op_key")
        if (action.rsplit("_", 2)[0] in configured
                and "degraded" not in failure.get("exitstatus")):
            yield f"the failed action {action} on {failure.get('node')}"


def defects() -> set[str]:
    return {*_of_pacemaker(),
            *(defect for node in base.nodes() for defect in _of_node(node))}
