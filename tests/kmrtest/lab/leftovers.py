# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds what the hosts and the cluster still have of a removed VM."""

from kmrtest.lab import base, pair

PLACES = "/var/lib/kemari /run/kemari /var/lib/libvirt /etc/libvirt"


def find(*words: str) -> list[str]:
    """Returns each file name, CIB line and status line with one of `words`.

    A directory counts only by its content.
    """
    script = (f"find {PLACES} ! -type d; cibadmin --query; "
              "kemarictl status --all --output-as=json || true; "
              "virsh list --all")
    return [f"{node}: {line.strip()[:200]}" for node in base.nodes()
            for line in pair.shell(node, script).splitlines()
            if any(word in line for word in words)]
