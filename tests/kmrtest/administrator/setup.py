# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes the files that a session starts with."""

import itertools
import uuid

from kmrtest.administrator import chores, images
from kmrtest.administrator.choices import DATA_IMAGES, TARGETS
from kmrtest.administrator.world import ROOT
from kmrtest.lab import emulators, ledger, pair

LAB_OPTIONS = {
    "why": "load must cause no failover, and a step must be cheap",
    "token_ms": 5000,
    "mced": False,
    "settings": emulators.SETTINGS + """
[cluster]
heartbeat_interval_ms = 500
[replication]
checkpoint_interval_ms = 250
[timeouts]
heartbeat_ms = 5000
stream_ms = 10000
rebuild_delay_ms = 1000
node_return_ms = 0
shutdown_ms = 5000
"""}
# The boot sector releases no PCI device, but a SCSI disk needs no consent.
# With a SATA drive beside this controller, SeaBIOS takes 30 s to boot.
SCSI = """<controller type='scsi' model='virtio-scsi'/>
<disk type='file' device='cdrom'><target dev='sda' bus='scsi'/></disk>"""
DISK = """<disk type='file' device='disk'><driver name='qemu' type='qcow2'/>
<source file='{}'/><target dev='{}' bus='scsi'/>{}</disk>"""
EDITOR = """#!/bin/sh
sed -i "s#<title>.*</title>##; s#</name>#&<title>$$</title>#" "$1"
"""


def prepare_lab():
    ledger.assemble()
    chores.install_emulator()
    pair.shell("node1", "crm_attribute -t op_defaults -n timeout -v 240s")


def create_files(places):
    """Returns the VM's data, which is on node1."""
    outside = places.outside
    (outside / "backup").mkdir(parents=True)
    root = ledger.DISK.format(form="qcow2", target="vda",
                              path=f"{places.images}/{ROOT}")
    (outside / "domain.xml").write_text(ledger.DOMAIN.format(
        name=places.vm, uuid=uuid.uuid4(),
        disks=root.replace("</disk>", "<boot order='1'/></disk>") + SCSI))
    (outside / "retitle").write_text(EDITOR)
    (outside / "retitle").chmod(0o755)
    for image, target in itertools.product(DATA_IMAGES, TARGETS):
        for mode, element in ("rw", ""), ("ro", "<readonly/>"):
            (outside / f"{image}-{target}-{mode}.xml").write_text(
                DISK.format(f"{places.images}/{image}", target, element))
    for node in ledger.NODES:
        places.live(node).mkdir(parents=True)
        images.create(places.live(node, ROOT), "root:" * (node == "node1"))
        images.create(places.live(node, "same.iso"), "iso:")
        images.create(places.live(node, "own.iso"), f"iso of {node}:")
    images.create(places.live("node2", "lone.iso"), "lone iso:")
    return {ROOT: "root:"}
