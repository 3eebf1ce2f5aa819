# SPDX-License-Identifier: GPL-2.0-or-later
"""Fixtures that several files of this directory use."""

import pytest

from kmrtest.lab import base, pair


@pytest.fixture
def vm1_on_image_file(lab):
    """Replaces the NBD disk of vm1 by a file that all nodes share."""
    image = f"{base.SHARED}/vm1.raw"
    pair.on("node1", "truncate", "--size=64M", image)
    for node in base.nodes():
        pair.on(node, "sed", "-i", "s/<disk type='network'/<disk type='file'/;"
                f"/<source protocol/,/<.source>/c<source file='{image}'/>",
                "/etc/kemari/vm1.xml")
