# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives a VM node the volume group vg, with the thin pool vg/pool."""

from kmrtest.component import unpacked_packages
from kmrtest.lab import pair, vm

# A node has no udev, dmeventd or thin_check.
CONFIGURATION = """
activation { udev_sync = 0 udev_rules = 0 monitoring = 0 }
devices { global_filter = [ "a|/dev/vdb|", "r|.*|" ] }
global { thin_check_executable = "" }
"""
ACTIVATE = "modprobe dm-thin-pool; lvm vgchange --activate y"


def set_up(node, pool_mib):
    """The group has 512 MiB on the spare disk."""
    tree = unpacked_packages("lvm2", "libdevmapper-event1.02.1")
    vm.qmp(node, "block_resize", device="spare", size=516 << 20)
    pair.shell(node, f"""
        cp -a $(find {tree} -path '*/sbin/*') /usr/sbin
        cp $(find {tree} -name 'libdevmapper-event.so*') /usr/lib
        mkdir -p /etc/lvm
        echo '{CONFIGURATION}' >/etc/lvm/lvm.conf
        modprobe dm-thin-pool
        vgcreate vg /dev/vdb
        lvcreate --size {pool_mib}m --errorwhenfull y --thinpool pool vg
        sync""")


def size_mib(node, name):
    """Returns the size of a thin volume, and how much of it is allocated."""
    size, percent = map(float, pair.shell(
        node, "lvs --noheadings --nosuffix --units m "
        f"--options lv_size,data_percent vg/{name}").split())
    return size, size * percent / 100
