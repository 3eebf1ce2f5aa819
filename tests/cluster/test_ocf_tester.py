# SPDX-License-Identifier: GPL-2.0-or-later
"""ocf-tester runs the agent's actions with real kemarid, libvirtd and QEMU."""

import pytest

from kmrtest.lab import cluster

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

META = ["promotable=true", "promoted_max=1", "clone_max=2", "notify=true"]


def test_agent_passes_ocf_tester(lab):
    done = cluster.in_node(
        "node1", "env", "OCF_ROOT=/usr/lib/ocf",
        *(f"OCF_RESKEY_CRM_meta_{attribute}" for attribute in META),
        "ocf-tester", "-v", "-n", "vm0", "-o", "config=/etc/kemari/vm0.xml",
        "/usr/lib/ocf/resource.d/kemari/vm")
    print(done.stdout, done.stderr)
    assert done.returncode == 0
