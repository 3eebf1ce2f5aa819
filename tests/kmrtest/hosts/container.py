# SPDX-License-Identifier: GPL-2.0-or-later
"""Boots a host's image with systemd-nspawn, on this machine's kernel."""

import os
from pathlib import Path

from kmrtest.lab import base, net
from kmrtest.wait import wait_for

SHARED = Path(base.DATA, "shared")  # All containers have this directory, too.
# The mounts end with their namespace. The container gets only cgroup v2,
# whichever hierarchies this machine has.
BOOT = """
cd "$1"
# Pacemaker exits on a node that returns before its fencing is confirmed. A real
# host spends this time in its firmware.
[ ! -d upper ] || sleep 10
mkdir -p image upper work root
mount -o ro,loop "$2" image
mount -t overlay -o lowerdir=image,upperdir=upper,workdir=work overlay root
umount --recursive /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t tmpfs tmpfs /run
shift 2
exec systemd-nspawn --directory=root --boot --register=no --keep-unit \
    --console=read-only --resolv-conf=off --link-journal=no \
    --network-bridge=lan --capability=CAP_IPC_LOCK \
    --system-call-filter='bpf fanotify_init fanotify_mark pidfd_getfd' "$@"
"""


def _cgroup(host):
    root = base.run(["findmnt", "--types=cgroup2", "--first-only",
                     "--noheadings", "--output=TARGET"], check=False).stdout
    return Path(root.strip(), f"kemari-lab{base.SUFFIX}-{host}")


def start(host, systemd_arguments):
    kill(host)
    # The kernel removes the last boot's network namespace in the background.
    net.ip_batch("switch", [f"link delete vb-{host}"], force=True)
    cgroup = _cgroup(host)
    if not cgroup.is_absolute():
        raise base.LabError("containers need a mount of cgroup v2")
    cgroup.mkdir()
    Path(base.DATA, host).mkdir(exist_ok=True)
    SHARED.mkdir(exist_ok=True)
    base.start(host, [
        "sh", "-ec", 'echo $$ >"$0"; exec "$@"', cgroup / "cgroup.procs",
        *net.namespace("switch"), "unshare", "--mount", "sh", "-ec", BOOT, "sh",
        f"{base.DATA}/{host}", base.settings()["image"] + "/disk",
        f"--machine={host}", f"--bind={SHARED}", *systemd_arguments])


def kill(host):
    """Kills all processes of a container at once, if it exists."""
    cgroup = _cgroup(host)
    if not cgroup.exists():
        return
    (cgroup / "cgroup.kill").write_text("1")
    wait_for(f"the processes of {host} to exit", lambda: "populated 0"
             in (cgroup / "cgroup.events").read_text(), 60)
    for directory, *_ in os.walk(cgroup, topdown=False):
        os.rmdir(directory)
