# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives the lab's VMs replicated or reserved disks."""

import contextlib
import os
import re
import signal
import time
from pathlib import Path

from kmrtest.lab import base, net, pair
from kmrtest.wait import wait_for

IMAGE_DIR = "/var/lib/libvirt/images"
SIZE = "64M"
PLUGIN = "/usr/libexec/kemari/nbdkit-kemari-plugin.so"
PORT = "10810"  # The lab's own storage server has 10809.


def host_path(node, path):
    """Returns the machine's path of a file that the node has written."""
    return f"{base.DATA}/nodes/{node}{path}"


def live_path(node, path):
    """Unlike host_path(), this leads through the running node's mounts."""
    return Path(f"/proc/{base.pid_of(node)}/root{path}")


def image(node, vm="vm0"):
    """Returns the node's path of its replica."""
    domain = Path(host_path(node, f"/etc/kemari/{vm}.xml")).read_text()
    return re.search("<source file='([^']*)'", domain).group(1)


def qemu_io(node, path, command, *options):
    """Runs qemu-io on an image whose suffix is its format."""
    return pair.on(node, "qemu-io", "-f", path.rpartition(".")[2], *options,
                   "-c", command, path)


def add_replica(node, vm="vm0", form="qcow2", size=SIZE):
    """Replaces the domain's disk on one node with an empty image."""
    path = f"{IMAGE_DIR}/{vm}.{form}"
    pair.on(node, "mkdir", "-p", IMAGE_DIR)
    pair.on(node, "qemu-img", "create", "-q", "-f", form, path, size)
    pair.on(node, "sed", "-i", "/<disk /,/<\\/disk>/c\\"
            "<disk type='file' device='disk'>\\n"
            f"<driver name='qemu' type='{form}' cache='none'/>\\n"
            f"<source file='{path}'/>\\n"
            "<target dev='vda' bus='virtio'/>\\n</disk>",
            f"/etc/kemari/{vm}.xml")


def serve_reserved():
    """Serves the disks "vm0" and "added" with storage fencing.

    See docs/design/ownership.md.
    """
    directory = base.DATA + "/reserved"
    os.mkdir(directory)
    base.run(["truncate", "-s", SIZE, directory + "/vm0", directory + "/added"])
    # nbdkit ends with its parent, and the lab may outlive this program.
    base.start("reserved", net.namespace("storage") + [
        "sh", "-c", '"$@" & wait', "sh", "nbdkit", "-f",
        "-P", directory + ".pid",
        "-p", PORT, base.settings()["stage"] + PLUGIN, f"dir={directory}"])
    wait_for("the NBD server", lambda: os.path.exists(directory + ".pid")
             and os.path.getsize(directory + ".pid"), 10)
    with open(directory + ".pid", encoding="utf-8") as file:
        base.remember("reserved", int(file.read()))
    for node in base.nodes():
        pair.on(node, "sed", "-i", f"s/10809/{PORT}/", "/etc/kemari/vm0.xml")


def refused_writes():
    """Counts the writes that the server of reserved disks has refused."""
    return Path(base.LOGS, "reserved.log").read_text().count("refused a write")


def prepare(kind, vm="vm0"):
    """Gives the VM "shared", "replicated" or "reserved" disks."""
    if kind == "replicated":
        for node in base.nodes():
            add_replica(node, vm)
    elif kind == "reserved":
        serve_reserved()


def difference(client, nodes):
    """Returns qemu-img's message if two nodes' images differ, or else "".

    The client is paused meanwhile, because the guest writes only for it.
    """
    paths = [live_path(node, image(node, client.vm)) for node in nodes]
    client.child.send_signal(signal.SIGSTOP)
    try:
        # The last request may still be on its way.
        for pause in (0.05, 0.5, 3):
            time.sleep(pause)
            done = base.run(["qemu-img", "compare", "-U", *paths], check=False)
            if done.returncode == 0:
                return ""
    finally:
        client.child.send_signal(signal.SIGCONT)
    return f"{client.vm} on {' and '.join(nodes)}: {done.stdout}{done.stderr}"


@contextlib.contextmanager
def loop_device(path):
    device = base.run(["losetup", "--find", "--show", path]).stdout.strip()
    with open(device, "rb"):
        base.run(["losetup", "--detach", device])  # It ends with its last user.
        yield device
