# SPDX-License-Identifier: GPL-2.0-or-later
"""Debian's NFS-Ganesha on the storage link, and its mounts on VM nodes.

The export `images` squashes root and belongs to QEMU's user. The export
`backup` is root's. A node has each of them in /nfs3 and in /nfs4.
"""

import contextlib
import os
import shutil
import signal
from pathlib import Path

from kmrtest.component import unpacked_packages
from kmrtest.lab import base, nested, net
from kmrtest.wait import wait_for

VERSIONS = (3, 4)
ROOT = Path(base.DATA, "nfs")
QEMU_USER = "libvirt-qemu"
LEASE_S = 120
# These are options of the `lab` marker.
ONE_CLIENT = {"why": "the NFS client needs a kernel of its own, which is slow",
              "nodes": 2, "vm_nodes": ("node1",), "mced": False,
              "token_ms": 10000, "settings": nested.SETTINGS}
SLOW_OPERATIONS = ("op start timeout=300s promote timeout=300s notify "
                   "timeout=300s monitor interval=0s timeout=300s")
UNPRIVILEGED_QEMU = """
sed -i '/^user/d; /^group/d' /etc/libvirt/qemu.conf
systemctl restart libvirtd
"""
# The tests also change the exports directly, so the server must cache nothing.
CONFIG = f"""
MDCACHE {{ Dir_Chunk = 0; }}
NFS_CORE_PARAM {{ Enable_RQUOTA = false; Mount_Path_Pseudo = true; }}
NFSv4 {{ Graceless = true; Lease_Lifetime = {LEASE_S};
         Only_Numeric_Owners = true; }}
EXPORT_DEFAULTS {{ Access_Type = RW; Protocols = 3, 4; SecType = sys;
                   Attr_Expiration_Time = 0; }}
EXPORT {{ Export_Id = 1; Path = {ROOT}/images; Pseudo = /images;
          Squash = root_squash; FSAL {{ Name = VFS; }} }}
EXPORT {{ Export_Id = 2; Path = %s; Pseudo = /backup;
          Squash = no_root_squash; FSAL {{ Name = VFS; }} }}
"""
# The locks of version 3 need these daemons on both sides.
START_STATD = """
PATH=$PATH:{0}/sbin
printf '%s:x:%s:65534::/:/bin/false\\n' _rpc 990 statd 991 >>/etc/passwd
mkdir -p /var/lib/nfs/sm /var/lib/nfs/sm.bak /run/rpcbind
rpcbind &>/dev/null
rpc.statd --no-notify &>/dev/null
"""
ISOLATE = """
mount -t tmpfs none /run
mount -t tmpfs none /var/lib
mount -t overlay -o lowerdir={0}/usr:/usr none /usr
for file in passwd hosts; do
    cp /etc/$file /run
    mount --bind /run/$file /etc/$file
done
printf '10.77.3.1%s node%s\\n' 1 1 2 2 3 3 >>/etc/hosts
"""


def _packages():
    return unpacked_packages(
        "nfs-ganesha", "nfs-ganesha-vfs", "libntirpc4.3", "liburcu8",
        "libwbclient0", "nfs-common", "rpcbind", "libnfsidmap1")


def serve(backup=ROOT / "backup"):
    for name in "images", "backup":
        (ROOT / name).mkdir(parents=True)
    shutil.chown(ROOT / "images", QEMU_USER)
    (ROOT / "config").write_text(CONFIG % backup)
    log = Path(base.LOGS, "ganesha.log")
    base.start("nfs", [
        *net.namespace("storage"), "unshare", "--mount-proc", "--pid",
        "--kill-child", "bash", "-ec",
        (ISOLATE + START_STATD).format(_packages())
        + f"ganesha.nfsd -F -f {ROOT}/config -L {log} -p /run/pid & wait"])
    wait_for("the NFS server", lambda: log.exists()
             and "SERVER INITIALIZED" in log.read_text(), 120)


def mount_script(options="hard"):
    return START_STATD.format(_packages()) + f"""
        modprobe -a nfsv3 nfsv4
        for path in /nfs{{3,4}}/{{images,backup}}; do
            mkdir -p $path
            mount.nfs -o vers=${{path:4:1}},{options} storage:${{path:5}} $path
        done
        """


def outside(path):
    """Returns the server's path of a file that a node has mounted."""
    return ROOT.joinpath(*Path(path).parts[2:])


def give_to_qemu(path):
    """Makes an image unreadable for root on the nodes."""
    shutil.chown(outside(path), QEMU_USER)
    outside(path).chmod(0o600)


@contextlib.contextmanager
def hung():
    os.killpg(base.pid_of("nfs"), signal.SIGSTOP)
    try:
        yield
    finally:
        os.killpg(base.pid_of("nfs"), signal.SIGCONT)
