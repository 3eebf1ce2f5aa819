# SPDX-License-Identifier: GPL-2.0-or-later
"""Puts the guests' link of a node into the Open vSwitch bridge ovs0."""

from kmrtest.component import unpacked_packages
from kmrtest.lab import base, configure, net, pair, vm
from kmrtest.lab.site_scenario import at_each_boot

START = """
mkdir -p /run/openvswitch /etc/openvswitch
[ -e /etc/openvswitch/conf.db ] || ovsdb-tool create
ip link set guest nomaster
ovsdb-server --remote=punix:/run/openvswitch/db.sock --detach 2>/dev/null
/usr/lib/openvswitch-switch/ovs-vswitchd --detach 2>/dev/null
ovs-vsctl --may-exist add-br ovs0 -- set bridge ovs0 datapath_type={} -- \\
    --may-exist add-port ovs0 guest -- set port guest """
# This is `ethtool -K guest tx off`.
NO_CHECKSUM_OFFLOAD = """
import array, fcntl, socket, struct
SIOCETHTOOL, ETHTOOL_STXCSUM = 0x8946, 0x17
value = array.array("I", [ETHTOOL_STXCSUM, 0])
fcntl.ioctl(socket.socket(), SIOCETHTOOL,
            struct.pack("16sP16x", b"guest", value.buffer_info()[0]))"""
# This attaches a domain's NIC to VLAN 7.
SOURCE = ("<source bridge='ovs0'/><vlan><tag id='7'/></vlan>"
          "<virtualport type='openvswitch'/>")


def start(node, uplink):
    """`uplink` has the settings of the port that leads to the lab's switch."""
    tree = unpacked_packages("openvswitch-switch", "openvswitch-common",
                             "libxdp1")
    pair.shell(node, f"cp -an {tree}/usr /")
    # Only a VM node can load the kernel's datapath.
    script = ("modprobe openvswitch" + START.format("system") if vm.is_vm(node)
              else START.format("netdev"))
    at_each_boot(node, script + uplink)


def disable_checksum_offload():
    """The datapath does not complete the checksums of vm0 and its client."""
    configure.domain("<driver name='qemu'/>",
                     "<driver><host csum='off'/></driver>")
    base.run([*net.namespace("client"), "python3", "-c", NO_CHECKSUM_OFFLOAD])
