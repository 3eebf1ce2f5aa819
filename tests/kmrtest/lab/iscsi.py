# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes shell scripts for the iSCSI target and initiator of a VM node."""

from kmrtest.component import unpacked_packages

TARGET = "/sys/kernel/config/target"
STORE = TARGET + "/core/iblock_0/lun"
NAME = "iqn.2026-01.example.kemari"
GROUP = f"{TARGET}/iscsi/{NAME}:array/tpgt_"
PORTS = {1: 3260, 2: 3261}  # Each portal has a portal group of its own.


def serve(device):
    return f"""
        for module in configfs target_core_iblock iscsi_target_mod; do
            modprobe $module
        done
        mountpoint -q /sys/kernel/config ||
            mount -t configfs configfs /sys/kernel/config
        mkdir -p /run/target/pr
        echo /run/target >{TARGET}/dbroot
        mkdir -p {STORE}
        echo udev_path={device} >{STORE}/control
        echo kemari >{STORE}/wwn/vpd_unit_serial
        echo 1 >{STORE}/enable
        """ + "".join(f"""
        mkdir -p {GROUP}{portal}/lun/lun_0 {GROUP}{portal}/np/0.0.0.0:{port}
        ln -s {STORE} {GROUP}{portal}/lun/lun_0/lun
        echo 0 >{GROUP}{portal}/attrib/authentication
        echo 1 >{GROUP}{portal}/enable
        """ for portal, port in PORTS.items())


def admit(node, portal=1):
    access = f"{GROUP}{portal}/acls/{NAME}:{node}/lun_0"
    return f"mkdir -p {access}; ln -s {GROUP}{portal}/lun/lun_0 {access}/lun\n"


def log_in(node, address, portal=1):
    """Opens a session. No daemon runs that would restore a broken one."""
    initiator = unpacked_packages("open-iscsi", "libopeniscsiusr")
    return f"""
        modprobe sd_mod
        modprobe iscsi_tcp
        export LD_LIBRARY_PATH={initiator}/usr/lib/x86_64-linux-gnu
        $(find {initiator} -type f -name iscsistart) -i {NAME}:{node} \\
            -t {NAME}:array -g {portal} -a {address} -p {PORTS[portal]}
        """
