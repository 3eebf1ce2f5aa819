# SPDX-License-Identifier: GPL-2.0-or-later
"""Two hosts with SBD, thin LVM and two direct links, and a vote-only node.

See docs/two-hosts.md. node3 has no kernel of its own, and so no
watchdog. It is the only node that the lab's PDU fences.
"""

import concurrent.futures
import re

import pytest

from kmrtest.lab import (admin, base, cluster, devices, faults, lvm, nested,
                         net, pair)
from kmrtest.lab.nested import HOSTS, QUORUM_NODE
from kmrtest.lab.site_scenario import Scenario, at_each_boot

WATCHDOG_S = 45
DIRECT_LINKS = "repl", "storage"
DATA_DISK = ("<disk type='block'><driver type='raw' cache='none'/>"
             "<source dev='/dev/vg/data'/><target dev='vdb' bus='virtio'/>"
             "</disk>")
# This gives adopt's resource the timeouts and intervals of nested.configure().
SLOW_OPERATIONS = r"""#!/bin/sh
case $* in *--xml-pipe*) ;; *) exec /usr/sbin/cibadmin "$@" ;; esac
sed -E -e 's/ timeout="[0-9]+s"/ timeout="300s"/g' \
    -e 's/ interval="(1[01])s"/ interval="6\\1s"/g' | /usr/sbin/cibadmin "$@"
"""

pytestmark = [pytest.mark.timeout(3600), pytest.mark.lab(
    **nested.KVM_HOSTS, mced=False, sbd=True, vote_only=QUORUM_NODE,
    environment=(("SBD_WATCHDOG_TIMEOUT", str(WATCHDOG_S)),))]


def address(node, link):
    return base.address(link, 10 + base.number_of(node))


def set_up_host(node):
    lvm.set_up(node, pool_mib=128)
    addresses = " ".join(address(node, link) for link in DIRECT_LINKS)
    at_each_boot(node, f"""
        {lvm.ACTIVATE}
        echo SBD_WATCHDOG_TIMEOUT={WATCHDOG_S} >/etc/default/sbd
        sed -i '/^replication_address/s/=.*/= {addresses}/' \\
            /etc/kemari/kemari.conf""")
    faults.systemctl(node, "reload", "kemarid")


def build_site():
    for link in DIRECT_LINKS:
        net.cut(QUORUM_NODE, link)
    # Pacemaker exits on a node without SBD, unless the watchdog's device may
    # run there and exempts it. So only the VM is banned.
    nested.configure(f"""
        $PCS constraint location add no-probes 'regexp%.*' {QUORUM_NODE} \\
            0 resource-discovery=never
        $PCS constraint location add no-vm regexp%vm0 {QUORUM_NODE} \\
            -- -INFINITY resource-discovery=never""")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(set_up_host, HOSTS))
    nested.use_watchdog(HOSTS, QUORUM_NODE, 2 * WATCHDOG_S)
    nested.use_kvm()
    nested.use_block_device("/dev/vg/vm0")
    nested.edit_domain("s/ workload.writers=1//")
    pair.shell("node1", "lvcreate --virtualsize 64m --name vm0 vg/pool")
    faults.install_wrapper("node1", "cibadmin", SLOW_OPERATIONS)
    pair.shell("node1", "virsh define /etc/kemari/vm0.xml; virsh start vm0")


def is_protected_over(link):
    now = nested.status()
    if now.get("state") != "protected":
        return False
    node = now["standby"]["node"]
    return address(node, link) == re.findall(
        r"listens at tcp:([\d.]+)",
        pair.on(node, "cat", "/var/log/kemarid.out"))[-1]


def test_small_site(lab, record_property):
    build_site()
    site = Scenario(interval_ms=2000)
    assert "node2: created the thin volume /dev/vg/vm0" in site.adopt()
    assert is_protected_over(DIRECT_LINKS[0])
    site.pull_cable(site.standby, DIRECT_LINKS[0],
                    lambda: is_protected_over(DIRECT_LINKS[1]))

    print(admin.run("kemarictl grow vm0 vda 80M 2>&1", site.primary))
    site.wait_protected()
    for node in HOSTS:
        size, allocated = lvm.size_mib(node, "vm0")
        assert size == 80 and 0 < allocated < 8

    pair.shell(site.primary, f"""
        lvcreate -V 8m -n data vg/pool
        qemu-io -f raw -t none -c 'write {devices.DATA}' /dev/vg/data
        echo "{DATA_DISK}" >/run/data.xml""")
    admin.run("kemarictl attach vm0 /run/data.xml", site.primary)
    site.wait_protected()
    pair.shell(site.standby, "qemu-io -f raw -t none -rU "
               f"-c 'read {devices.DATA}' /dev/vg/data")

    lost = site.primary
    site.cut_power(faults.vanish)
    site.wait("the fencing", lambda: cluster.view(QUORUM_NODE).findall(
        f"nodes/node[@name='{lost}'][@online='false'][@unclean='false']"))
    site.back_up()
    site.restore_power()
    record_property("outages_ms", site.verify())
