# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes the files that a session starts with."""

import itertools
import uuid
from xml.sax.saxutils import escape

from kmrtest.administrator import images
from kmrtest.administrator.choices import DATA_IMAGES, TARGETS
from kmrtest.administrator.world import ROOT
from kmrtest.lab import base, emulators, ledger, pair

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
<disk type='file' device='cdrom'>{}<target dev='sda' bus='scsi'/></disk>"""
OTHER_DEVICES = """<serial type='pty'/>
<interface type='bridge'><source bridge='br-guest'/><model type='virtio'/>
<rom enabled='no'/></interface>"""
DISK = """<disk type='file' device='disk'><driver name='qemu' type='qcow2'/>
<source file='{}'/><target dev='{}' bus='scsi'/>{}</disk>"""
EDITOR = """#!/bin/sh
sed -i "s#<title>.*</title>##; s#</name>#&<title>$$</title>#" "$1"
"""
# `backup --run` runs this beside the disks, which must refuse the write.
READER = f"""#!/bin/sh
for disk in [sv]d?; do
    printf X | dd of=$disk bs=1 seek={ledger.LEDGER_OFFSET} conv=notrunc
    echo "$disk has $(tail -c +{ledger.LEDGER_OFFSET + 1} $disk |
        head -c 512 | tr -d '\\0')"
done 2>/dev/null
"""


def install_emulator():
    """Replaces the emulator's file on all nodes, as a new package would."""
    for node in pair.powered_nodes():
        pair.on(node, "sh", "-ec", "install -D $0 $1.new; mv $1.new $1",
                base.settings()["qemu"], emulators.PATH.format("10.0"))


def prepare_lab():
    ledger.assemble()
    install_emulator()
    pair.shell("node1", "crm_attribute -t op_defaults -n timeout -v 240s")


def domain(name, image, identifier=None, cd=""):
    root = ledger.DISK.format(form="qcow2", target="vda", path=image)
    return ledger.DOMAIN.format(
        name=escape(name), uuid=identifier or uuid.uuid4(),
        disks=root.replace("</disk>", "<boot order='1'/></disk>")
        + SCSI.format(cd and f"<source file='{cd}'/>") + OTHER_DEVICES)


def create_neighbor(places):
    """Makes a stopped VM that has run, and returns its name.

    Its name and its image begin like those of the VM, and both use one CD.
    """
    name, image = f"{places.name}.2", f"{ROOT}.2"
    (places.outside / "neighbor.xml").write_text(domain(
        name, places.path(image), cd=places.path("same.iso")))
    images.create(places.live("node2", image), "neighbor:")
    pair.on("node2", "kemarictl", "define", f"{places.shared}/neighbor.xml")
    for command in "provision", "start", "protect", "stop":
        pair.on("node2", "kemarictl", command, name)
    return name


def create_files(places):
    """Returns the VM's data, which is on node1."""
    outside = places.outside
    (outside / "backup").mkdir(parents=True)
    (outside / "domain.xml").write_text(
        domain(places.name, places.path(ROOT), places.uuid))
    for name, script in ("retitle", EDITOR), ("read-disks", READER):
        (outside / name).write_text(script)
        (outside / name).chmod(0o755)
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
