# SPDX-License-Identifier: GPL-2.0-or-later
"""Sets the mock cluster up, and puts it into one of a few states.

Corosync and Pacemaker's tools are real, and the CIB is a file.
"""

import contextlib
import os
import re
import shutil
import threading
from collections.abc import Callable, Iterator
from itertools import product
from pathlib import Path
from urllib.parse import quote
from xml.etree import ElementTree

from pytest import MonkeyPatch

from kmrtest.component import kemarictl, mount_tmpfs, program, run
from kmrtest.mock.kemarid import (CIB, LOG, NODES, TOP, Kemarid, Server,
                                  definition, instances, settle)
from kmrtest.wait import wait_for

IMAGES = Path("/var/lib/libvirt/images")
COROSYNC = """totem {\nversion: 2\ncluster_name: test\ntransport: udpu\n}
nodelist {\nnode {\nring0_addr: 127.0.0.1\nname: node1\nnodeid: 1\n}\n}
quorum {\nprovider: corosync_votequorum\n}
logging {\nto_syslog: no\nto_stderr: yes\n}
"""
VOTES = "Total votes: 3\nQuorum: 2\n 1 1\n 2 1\n 3 1"
BOOTH = """case $* in
grant*) exec crm_ticket --ticket vm0 --grant --force ;;
revoke*) exec crm_ticket --ticket vm0 --revoke --force ;;
peers*) echo "arbitrator 192.0.2.3,"; exit ;;
*other) held=false ;;
*) held=$(crm_ticket --ticket vm0 --get-attr=granted --default=false) ;;
esac
[ "$held" = true ] && leader=192.0.2.1 || leader=NONE
echo "ticket: vm0, leader: $leader [manual mode]" """
EMPTY_CIB = """<cib validate-with='pacemaker-3.7' epoch='1' num_updates='0'
 admin_epoch='0' have-quorum='1' dc-uuid='1'><configuration><crm_config>
<cluster_property_set id='options'>
<nvpair id='policy' name='no-quorum-policy' value='freeze'/>
</cluster_property_set></crm_config><nodes>{nodes}</nodes><resources>
<primitive id='fencing' class='stonith' type='fence_dummy'>
<instance_attributes id='fencing-all'><nvpair id='fencing-hosts'
 name='pcmk_host_list' value='node1 node2 node3'/></instance_attributes>
</primitive><primitive id='service' class='ocf' provider='pacemaker'
 type='Dummy'/></resources><constraints/></configuration>
<status>{states}</status></cib>"""
NODE_STATE = """<node_state id='{0}' uname='node{0}' in_ccm='true' crmd='online'
 join='member' expected='member'><transient_attributes id='{0}'>
<instance_attributes id='status-{0}'>{1}</instance_attributes>
</transient_attributes></node_state>"""
SCORE = "<nvpair id='status-{0}-master-{1}' name='master-{1}' value='{2}'/>"
DOMAIN = """<domain type='qemu'><name>{name}</name>
<uuid>00000000-0000-4000-8000-0000000000{number:02}</uuid>
<memory unit='MiB'>256</memory>
<os><type arch='x86_64' machine='pc-q35-7.2'>hvm</type></os>
<features><acpi/></features><devices><controller type='usb' model='none'/>
<disk type='file' device='disk'><driver name='qemu' type='raw' cache='none'/>
<source file='{image}'/><target dev='vda' bus='virtio'/></disk>
<disk type='file' device='cdrom'><driver name='qemu' type='raw'/>
<target dev='sda' bus='sata'/><readonly/></disk>
<interface type='bridge'><mac address='52:54:00:00:00:{number:02}'/>
<source bridge='br0'/><model type='virtio'/><driver name='qemu'/></interface>
<memballoon model='none'/></devices></domain>"""
DISK = f"""<disk type='file' device='disk'>
<driver name='qemu' type='raw' cache='none'/>
<source file='{IMAGES}/data.img'/><target dev='vdb' bus='virtio'/></disk>"""


def empty_cib(vms: list[str]) -> str:
    """Each of `vms` will prefer node1, and have its standby on node2."""
    return EMPTY_CIB.format(
        nodes="".join(f"<node id='{n}' uname='node{n}'/>" for n in (1, 2, 3)),
        states="".join(
            NODE_STATE.format(number, "".join(
                SCORE.format(number, vm, score) for vm in vms))
            for number, score in ((1, 10000), (2, 100), (3, 1))))


def create_image(path: Path) -> None:
    path.touch()
    os.truncate(path, 1 << 20)


class Cluster:
    """Has the VMs vm0 and vm1, each with a replicated disk.

    `service` is another resource. The working directory has new.xml, which
    defines the VM `new`, and disk.xml with a further disk.
    """

    def __init__(self, server: Server) -> None:
        self.server = server
        self.protected = ""

    @property
    def kemarid(self) -> Kemarid:
        return self.server.kemarid

    def write_files(self) -> None:
        for node in NODES:
            for path in (TOP / node).glob("*/*"):
                shutil.rmtree(path) if path.is_dir() else path.unlink()
            for name in "vm0.img", "vm1.img", "cd.iso":
                create_image(TOP / node / "images" / name)
        for directory in TOP / "work", Path("/run/kemari"):
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir()
        for name in "new.img", "data.img":
            create_image(IMAGES / name)
        for number, name in enumerate(["vm0", "vm1", "new"], 1):
            image = IMAGES / f"{name}.img"
            (TOP / f"work/{name}.xml").write_text(
                DOMAIN.format(name=name, number=number, image=image))
        (TOP / "work/disk.xml").write_text(DISK)

    def reset(self, *states: str) -> None:
        """Starts again with both VMs protected, and then enters `states`."""
        self.server.kemarid = Kemarid()
        self.write_files()
        if not self.protected:
            CIB.write_text(empty_cib(["vm0", "vm1", "new", "renamed"]))
            settle()
            for vm in "vm0", "vm1":
                for node in NODES[1:]:
                    (TOP / node / f"images/{vm}.img").unlink()
                kemarictl("define", TOP / f"work/{vm}.xml", "--start",
                          "--disks=replicated")
            self.protected = CIB.read_text()
            self.write_files()
        CIB.write_text(self.protected)
        self.kemarid.pairs = {"vm0": {}, "vm1": {}}
        for state in states:
            getattr(self, "enter_" + state.replace("-", "_"))()
        cib = ElementTree.parse(CIB).getroot()
        for vm in "vm0", "vm1":
            for node in filter(None, instances(cib, vm)):
                (TOP / node / "domains" / vm).write_text(
                    definition(cib, vm, "domain"))
        LOG.write_text("")

    def add_vms(self, count: int) -> None:
        """Adds protected copies of vm1, which have no images."""
        cib = ElementTree.parse(CIB).getroot()
        for parent in (*cib.findall("configuration/resources"),
                       *cib.findall("status//instance_attributes")):
            originals = [ElementTree.tostring(each, "unicode")
                         for each in parent if "vm1" in each.get("id", "")]
            for number, text in product(range(10, 10 + count), originals):
                parent.append(ElementTree.fromstring(
                    text.replace("vm1", f"vm{number}")
                    .replace("000000000002", f"{number:012}")
                    .replace("52:54:00:00:00:02", f"52:54:00:00:00:{number}")))
        CIB.write_bytes(ElementTree.tostring(cib))
        settle()

    def enter_protected(self) -> None:
        pass

    def enter_stopped(self) -> None:
        for vm in "vm0", "vm1":
            run("/usr/sbin/crm_resource", "--resource", f"{vm}-clone", "--meta",
                "--set-parameter=target-role", "--parameter-value=Stopped")
        settle()

    def enter_shared(self) -> None:
        CIB.write_text(CIB.read_text().replace('"replicated"', '"shared"'))

    def enter_tpm(self) -> None:
        """The definition of vm0 has a TPM, with its state image."""
        self.enter_stopped()
        path = TOP / "work/vm0.xml"
        path.write_text(path.read_text().replace(
            "</devices>", "<tpm model='tpm-crb'><backend type='emulator' "
            "version='2.0'/></tpm></devices>"))
        kemarictl("define", path)

    def enter_degraded(self) -> None:
        for pair in self.kemarid.pairs.values():
            pair.update(state="degraded", standby=None)

    def enter_node3_off(self) -> None:
        self.kemarid.online.remove("node3")
        settle("--node-down=node3")

    def enter_node3_old(self) -> None:
        """node3 runs release 0.3."""
        self.kemarid.protocols["node3"] = 20

    def enter_no_quorum(self) -> None:
        self.kemarid.quorate = False
        self.kemarid.online = ["node1"]
        CIB.write_text(re.sub('have-quorum="[^"]*"', 'have-quorum="0"',
                              CIB.read_text()))

    def enter_unfinished(self) -> None:
        """A `grow` of vm0 was killed before it extended an image."""
        record = quote("16\ngrow\nnode1\n\nkemarictl grow vm0 vda 2M")
        run("cibadmin", "--create", "--scope=resources", "--xml-text",
            "<template id='kemari-operation-vm0' class='ocf' "
            f"provider='kemari' type='vm' description='{record}'/>")

    def enter_mismatch(self) -> None:
        self.kemarid.pairs["vm0"]["verify"] = {
            "mismatch": "the replicas differ in 64 KiB"}

    def enter_deleted_image(self) -> None:
        self.kemarid.pairs["vm0"]["deleted_image"] = f"{IMAGES}/vm0.img"

    def enter_redefined(self) -> None:
        self.kemarid.pairs["vm0"]["redefined_disks"] = [{
            "disk": "vda", "current": "/srv/vm0.img",
            "defined": f"{IMAGES}/vm0.img"}]

    def enter_data_offline(self) -> None:
        """The only current replica of vm0 is on node3."""
        self.enter_node3_off()
        self.kemarid.pairs["vm0"]["replicated_disks"] = {"current": ["node3"]}

    def enter_apart(self) -> None:
        """vm1 may not run where vm0 does, and the agent has kept it running."""
        self.kemarid.pairs["vm1"] = {"state": "degraded", "primary": {
            "node": NODES[0], "instance": "kept", "run_state": "running"}}
        run("cibadmin", "--create", "--scope=constraints", "--xml-text",
            "<rsc_colocation id='apart' score='-INFINITY' rsc='vm1-clone' "
            "rsc-role='Promoted' with-rsc='vm0-clone' "
            "with-rsc-role='Promoted'/>")

    def enter_dependent(self) -> None:
        run("cibadmin", "--create", "--scope=constraints", "--xml-text",
            "<rsc_order id='after' first='vm0-clone' first-action='promote' "
            "then='service' then-action='start'/>")


@contextlib.contextmanager
def cluster(spawn: Callable) -> Iterator[Cluster]:
    """Needs the fixtures `settings_file` and `kemarid_stub`."""
    mount_tmpfs("/var/lib/corosync")
    Path("/run/corosync.conf").write_text(COROSYNC)
    spawn("corosync", "-f", "-c", "/run/corosync.conf")
    for node in NODES:
        for name in "images", "state", "domains":
            (TOP / node / name).mkdir(parents=True)
    mount_tmpfs(IMAGES.parent)
    for name, path in ("images", IMAGES), ("state", Path("/var/lib/kemari")):
        path.mkdir(exist_ok=True)
        run("mount", "--bind", TOP / NODES[0] / name, path)
    run("ip", "link", "add", "br0", "up", "type", "bridge")
    wait_for("a quorum", lambda: re.search(
        "Quorate: +Yes", run("corosync-quorumtool", status=None)), 60, 0.02)

    tools = TOP / "bin"
    tools.mkdir()
    for name in "cibadmin", "crm_resource", "crm_attribute", "crm_ticket":
        (tools / name).symlink_to(Path(__file__).with_name("pacemaker"))
    (tools / "virsh").symlink_to(Path(__file__).with_name("virsh"))
    (tools / "kemarictl").symlink_to(program("kemarictl"))
    # The real Corosync has one node, and only provides the locks.
    scripts = {"corosync-quorumtool": f"echo '{VOTES}'", "booth": BOOTH}
    for name, script in scripts.items():
        (tools / name).write_text(f"#!/bin/sh\n{script}\n")
        (tools / name).chmod(0o755)

    with MonkeyPatch.context() as patch, Server() as server:
        patch.setenv("PATH", str(tools), prepend=os.pathsep)
        for name, value in dict(CIB_file=CIB, CIB_shadow_dir="/run", TZ="UTC",
                                TMPDIR="/run", VISUAL="false", LC_ALL="C.UTF-8",
                                MOCK_NODE=NODES[0]).items():
            patch.setenv(name, str(value))
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            yield Cluster(server)
        finally:
            server.shutdown()
