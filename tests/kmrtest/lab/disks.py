# SPDX-License-Identifier: GPL-2.0-or-later
"""The lab's VMs with own disks, or with reserved ones."""

import os
import re
import signal
import time

from kmrtest.lab import base, net, pair
from kmrtest.wait import wait_for

FOLDER = "/var/lib/libvirt/images"
SIZE = "64M"
PLUGIN = "/usr/libexec/kemari/nbdkit-kemari-plugin.so"
PORT = "10810"  # beside the lab's own storage server


def host_path(node, path):
    """Where the machine has a file that the node has written."""
    return f"{base.DATA}/nodes/{node}{path}"


def image(node, vm="vm0"):
    """The path in the node."""
    with open(host_path(node, f"/etc/kemari/{vm}.xml"), encoding="utf-8") as file:
        return re.search("<source file='([^']*)'", file.read()).group(1)


def add_replica(node, vm="vm0", form="qcow2", size=SIZE):
    """An empty image, in the place of the disk that the domain has."""
    path = f"{FOLDER}/{vm}.{form}"
    pair.on(node, "mkdir", "-p", FOLDER)
    pair.on(node, "qemu-img", "create", "-q", "-f", form, path, size)
    pair.on(node, "sed", "-i", "/<disk /,/<\\/disk>/c\\"
            "<disk type='file' device='disk'>\\n"
            f"<driver name='qemu' type='{form}' cache='none'/>\\n"
            f"<source file='{path}'/>\\n"
            "<target dev='vda' bus='virtio'/>\\n</disk>",
            f"/etc/kemari/{vm}.xml")


def serve_reserved():
    """vm0 gets its disk from a server that cuts off: docs/reserved-disks.md"""
    folder = base.DATA + "/reserved"
    os.mkdir(folder)
    base.run(["truncate", "-s", SIZE, folder + "/vm0"])
    # nbdkit ends with its parent, and the lab may outlive this program.
    base.start("reserved", net.namespace("storage") + [
        "sh", "-c", '"$@" & wait', "sh", "nbdkit", "-f", "-P", folder + ".pid",
        "-p", PORT, base.settings()["stage"] + PLUGIN, f"dir={folder}"])
    wait_for("the server", lambda: os.path.exists(folder + ".pid") and
                  os.path.getsize(folder + ".pid"), 10)
    with open(folder + ".pid", encoding="utf-8") as file:
        base.remember("reserved", int(file.read()))
    for node in base.nodes():
        pair.on(node, "sed", "-i", f"s/10809/{PORT}/", "/etc/kemari/vm0.xml")


def prepare(kind, vm="vm0"):
    """Gives the VM "shared", "replicated" or "reserved" disks."""
    if kind == "replicated":
        for node in base.nodes():
            add_replica(node, vm)
    elif kind == "reserved":
        serve_reserved()


def difference(client, nodes):
    """What qemu-img says if the images of two nodes differ, else ''. The guest
    writes only for its client, so the client has to wait meanwhile."""
    paths = [host_path(node, image(node, client.vm)) for node in nodes]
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
