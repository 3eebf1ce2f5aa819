# SPDX-License-Identifier: GPL-2.0-or-later
"""VirtualDomain on Open vSwitch, administered with crmsh and without pcs."""

import pytest

from kmrtest.lab import (admin, base, cluster, cockpit, configure, nested, ovs,
                         pacemaker, pair, plain)
from kmrtest.lab.site_scenario import Scenario

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(1200),
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

XML = "/etc/libvirt/vm0.xml"
RESOURCE = f"""crm configure <<END
primitive web VirtualDomain config={XML} migration_transport=ssh \
    meta allow-migrate=true op monitor interval=10s timeout=90s \
    op start timeout=90s op stop timeout=90s
location web-hosts web -inf: node3
location web-home web 50: node1
commit
END"""


def build_site():
    cockpit.install("node1", "crmsh")
    configure.domain("<source bridge='br-guest'/>", ovs.SOURCE)
    configure.domain("'MiB'>256<", "'MiB'>128<")
    ovs.disable_checksum_offload()
    for node in base.nodes():
        pair.shell(node, "rm /usr/sbin/pcs; ! command -v pcs")
        ovs.start(node, "tag=7 vlan_mode=native-untagged")
        plain.write_xml(node, XML, kind="replicated")
        if node != "node1":
            pair.shell(node, "rm /var/lib/libvirt/images/vm0.qcow2")
    admin.run(RESOURCE, "node1")
    pacemaker.settle()


def test_site(lab, record_property):
    build_site()
    site = Scenario()
    assert "replaces the VirtualDomain resource" in site.adopt()
    assert "web-hosts vm0-clone" in admin.run("crm configure show", "node1")
    site.wait("the network check",
              lambda: nested.status()["network"]["state"] == "ok")
    site.pull_cable("node1", "guest", lambda: pair.primary() == "node2")
    site.cut_power()
    site.restore_power()
    site.back_up()
    record_property("outages_ms", site.verify())
    assert f"Promoted: [ {site.primary} ]" in admin.run("crm status", "node1")
    assert not pair.failed_actions()
