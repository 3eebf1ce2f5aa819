# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes shell scripts for the iSCSI target and initiator of a VM node."""

from kmrtest.component import unpacked_packages

TARGET = "/sys/kernel/config/target"
STORE = TARGET + "/core/iblock_0/lun"
NAME = "iqn.2026-01.example.kemari"
PORTAL = f"{TARGET}/iscsi/{NAME}:array/tpgt_1"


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
        mkdir -p {PORTAL}/lun/lun_0 {PORTAL}/np/0.0.0.0:3260
        ln -s {STORE} {PORTAL}/lun/lun_0/lun
        echo 0 >{PORTAL}/attrib/authentication
        echo 1 >{PORTAL}/enable
        """


def admit(node):
    access = f"{PORTAL}/acls/{NAME}:{node}/lun_0"
    return f"mkdir -p {access}; ln -s {PORTAL}/lun/lun_0 {access}/lun\n"


def log_in(node, address):
    """Opens a session. No daemon runs that would restore a broken one."""
    initiator = unpacked_packages("open-iscsi", "libopeniscsiusr")
    return f"""
        modprobe sd_mod
        modprobe iscsi_tcp
        export LD_LIBRARY_PATH={initiator}/usr/lib/x86_64-linux-gnu
        $(find {initiator} -type f -name iscsistart) -i {NAME}:{node} \\
            -t {NAME}:array -g 1 -a {address}
        """
