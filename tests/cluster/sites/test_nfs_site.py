# SPDX-License-Identifier: GPL-2.0-or-later
"""VirtualDomain on NFS 3 and 4, with a VLAN-aware bridge over a bond."""

import time

import pytest

from kmrtest.lab import base, detector, nested, nfs, pair, timeline
from kmrtest.lab.client import mac
from kmrtest.lab.site_scenario import Scenario
from kmrtest.wait import now_us

pytestmark = [pytest.mark.timeout(3600),
              pytest.mark.lab(**nested.KVM_HOSTS, mced=False,
                              vote_only=nested.QUORUM_NODE)]

MAC = mac("vm0")
BUSY_TIMEOUT_S = 30  # A standby waits this long for a blocked primary.
XML = "/etc/kemari/vm0.xml"
IMAGES = {"vda": "/nfs4/images/vda.qcow2", "vdb": "/nfs3/images/vdb.qcow2"}
DISK = ("<disk type='file' device='disk'><driver name='qemu' type='qcow2' "
        "cache='none'/><target dev='{}' bus='virtio'/><source file='{}'/>"
        "</disk>")
# This machine's kernel may lack VLANs, so each host has its rack's switch in a
# namespace. Two trunks lead there, and the client's link is in VLAN 7.
NETWORK = """
modprobe -a bonding veth
ip -batch - <<END
netns add rack
link set guest netns rack
link set bond0 type bond mode active-backup miimon 100
link add eth1 master bond0 type veth peer name trunk1 netns rack
link add eth2 master bond0 type veth peer name trunk2 netns rack
link set br-guest type bridge vlan_filtering 1
link set bond0 master br-guest up
END
bridge vlan add dev bond0 vid 7
ip -n rack -batch - <<END
link add switch up type bridge vlan_filtering 1 vlan_default_pvid 0
link set guest master switch up
link set trunk1 master switch up
link set trunk2 master switch up
END
bridge -n rack -batch - <<END
vlan add dev guest vid 7 pvid untagged
vlan add dev trunk1 vid 7
vlan add dev trunk2 vid 7
END
"""
# Before version 11, libvirt cannot put a port of a Linux bridge into a VLAN.
HOOK = """
mkdir -p /etc/libvirt/hooks
cat >/etc/libvirt/hooks/qemu <<'END'
#!/bin/sh
[ "$2" = started ] || exit 0
bridge vlan add dev $(grep -o 'vnet[0-9]*') vid 7 pvid untagged
END
chmod +x /etc/libvirt/hooks/qemu
chmod 666 /dev/kvm
"""


def build_site():
    nfs.serve()
    for path in IMAGES.values():
        base.run(["qemu-img", "create", "-f", "qcow2", nfs.outside(path),
                  "64M"])
        nfs.give_to_qemu(path)
    nested.on_hosts(nfs.mount_script() + NETWORK + HOOK + nfs.UNPRIVILEGED_QEMU)
    nested.use_kvm()
    disks = "".join(DISK.format(*item) for item in IMAGES.items())
    nested.edit_domain(f"/<disk /,/<.disk>/c {disks}")
    nested.configure(f"""
        $PCS resource create web VirtualDomain config={XML} \\
            autoset_utilization_{{cpu,host_memory,hv_memory}}=false
        $PCS property set stonith-action=off
        $PCS constraint location web prefers node1=50
        $PCS constraint location add voter 'regexp%.*' node3 -- -INFINITY \\
            resource-discovery=never""")


def wait_network(state):
    nested.wait(f"the network state {state}",
                lambda: nested.status()["network"]["state"] == state)


def remove_vlan_from_the_standbys_trunk(site):
    command = "bridge -n rack vlan {} dev trunk1 vid 7"
    wait_network("ok")
    pair.shell(site.standby, command.format("del"))
    wait_network("separate")
    pair.assert_kemarictl(nested.QUORUM_NODE, "status vm0", 1, "their VLANs")
    pair.shell(site.standby, command.format("add"))
    wait_network("ok")


def pull_the_bonds_active_cable(site):
    active = "cat /sys/class/net/bond0/bonding/active_slave"
    began_us = now_us()
    assert "eth1" in pair.shell(site.primary,
                                f"{active}; ip -n rack link set trunk1 down")
    pair.wait_for_output(site.primary, active, "eth2")
    site.wait_served("cable", began_us)
    wait_network("ok")
    assert not pair.transitions(began_us, "DEGRADED")


def lose_the_server(site):
    began_us = now_us()
    with nfs.hung():
        nested.wait("the status to name the storage",
                    lambda: nested.status().get("reason_code") == "storage")
        time.sleep(BUSY_TIMEOUT_S)
        pair.assert_kemarictl(nested.QUORUM_NODE, "status vm0", 2,
                              "cannot reach /nfs")
    site.wait_served("server", began_us)
    site.wait_protected()


def cut_power(site):
    """Returns the milliseconds from the fencing to the guest's first frame."""
    dead, began_us = site.primary, now_us()
    site.cut_power()
    fenced_us = timeline.power_time(f"{dead} off confirmed", began_us)
    resumed_us = min(at_us for at_us in detector.frames_of(site.primary, MAC)
                     if at_us > began_us)
    # Each write has renewed the dead host's lease. It stays off, so its locks
    # of version 3 never end.
    assert fenced_us < resumed_us < began_us + nfs.LEASE_S * 1e6
    return (resumed_us - fenced_us) // 1000


def test_site(lab, record_property):
    build_site()
    site = Scenario(interval_ms=2000)
    assert "replaces the VirtualDomain resource" in site.adopt()
    remove_vlan_from_the_standbys_trunk(site)
    pull_the_bonds_active_cable(site)
    lose_the_server(site)
    record_property("resumed_after_fencing_ms", cut_power(site))
    site.back_up("/nfs4/backup")
    record_property("outages_ms", site.verify())
