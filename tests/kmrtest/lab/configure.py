# SPDX-License-Identifier: GPL-2.0-or-later
"""Edits kemari.conf and the domain's XML on the nodes of a running lab."""

from kmrtest.lab import base, faults, pair

DOMAIN = "/etc/kemari/vm0.xml"


def kemarid(node, *lines, action="reload"):
    """Appends lines to kemari.conf, in place of those of the last call."""
    pair.on(node, "sh", "-ec",
            'sed -i "/^# test/,$ d" $0; printf "%s\\n" "# test" "$@" >>$0',
            "/etc/kemari/kemari.conf", *lines)
    faults.systemctl(node, action, "kemarid")


def domain(pattern, replacement, nodes=None):
    """Does a substitution of sed in vm0's XML, by default on all nodes."""
    for node in nodes or base.nodes():
        pair.on(node, "sed", "-i", f"s#{pattern}#{replacement}#", DOMAIN)


def memory_load(mib):
    """Makes vm0's workload dirty so much memory, at about 50 MB/s."""
    domain("workload.port", f"workload.load=mem:{mib} &")
