# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests what the commands that move a guest or give up a replica refuse."""

import hashlib
import json
import re
import shutil
import struct
import subprocess
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kmrtest.component import kemarictl, program
from kmrtest.mock import cluster as mock
from kmrtest.mock.kemarid import CIB, LOG, TOP, reply

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

ACCEPT = "--accept-data-loss"
GENID = "11111111-2222-4333-8444-555555555555"
OTHER = "/dev/sdb is naa.2, but the replica was naa.1"
SICK = {"standby_storage_fault": "node2 cannot reach its storage"}


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        yield cluster


def set_replicas(cluster, current, **changes):
    """Each keyword is a node, with the members that its replica differs in."""
    cluster.kemarid.pairs["vm0"]["replicated_disks"] = {
        "current": current,
        "replicas": [{"node": node, "intact": True,
                      "text": f"the replica on {node}", **changes.get(node, {})}
                     for node in ("node1", "node2")]}


def other_image(replica_path, **members):
    return {"intact": False, **members, "images": [{
        "disk": "vda", "finding": "other", "path": "/dev/sdb", "text": OTHER,
        "replica_path": replica_path}]}


def test_only_the_right_data_is_given_up(cluster):
    cluster.reset("stopped")
    for command, node in (("discard", "node1"), ("force-boot", "node1"),
                          ("force-boot", "node2")):
        set_replicas(cluster, ["node2"], **{node: other_image("/dev/sdc")})
        refusal = kemarictl(command, "vm0", ACCEPT, status=1)
        assert OTHER in refusal and "what is now /dev/sdc" in refusal
    # The device was replaced, or a repaired file has taken the image's place.
    for replica in other_image(""), other_image("/old.img", changed=True):
        set_replicas(cluster, ["node2"], node1=replica)
        assert f"WARNING: {OTHER}" in kemarictl("discard", "vm0", status=2)
    cluster.reset("stopped", "redefined")
    assert "intact in /srv/vm0.img" in kemarictl("force-boot", "vm0", ACCEPT,
                                                 status=1)
    assert ACCEPT not in LOG.read_text()

    cluster.reset("mismatch")
    set_replicas(cluster, ["node1", "node2"], node2={"changed": True})
    preview = kemarictl("verify", "vm0", "--keep=node2", status=2)
    assert "To be overwritten on node1" in preview
    assert "may not be the guest's: the replica on node2" in preview

    cluster.reset("no-quorum")
    assert "node2 and node3, and cannot know" in kemarictl("force-quorum",
                                                           "vm0", status=2)


def test_guest_on_older_data_gets_a_new_genid(cluster):
    cluster.reset()
    path = TOP / "work/new.xml"
    path.write_text(path.read_text().replace(
        "<memory", f"<genid>{GENID}</genid><memory"))
    kemarictl("define", path, "--disks=replicated")

    def force_boot(current):
        cluster.kemarid.pairs["new"] = {"replicated_disks": {
            "current": [current],
            "replicas": [{"node": "node1", "intact": True}]}}
        return kemarictl("force-boot", "new", ACCEPT)

    force_boot("node1")
    assert GENID in CIB.read_text()
    cluster.kemarid.quorate = False
    assert "keeps any fixed <genid>" in force_boot("node2")
    cluster.kemarid.quorate = True
    assert "new generation ID" in force_boot("node2")
    assert GENID not in CIB.read_text()


def test_planned_move_needs_a_fit_standby(cluster):
    def propose(bound):
        move = {"vm": "vm0", "role": "primary", "from": "node1", "to": "node2"}
        return reply({"moves": [] if "vm0" in bound else [move]})

    cluster.reset("mismatch")
    for command in "drain node1 --accept-unprotected", "upgrade vm0":
        assert "replicas differ" in kemarictl(*command.split(), status=1)
    cluster.kemarid.pairs["vm0"] = SICK
    cluster.kemarid.on_rebalance = propose
    for command, status in (("drain node1", 1), ("upgrade vm0", 1),
                            ("rebalance", 0)):
        assert "vm0 cannot move now: node2 cannot reach" in kemarictl(
            *command.split(), status=status)
    assert not re.search("kemarid: (move|handover|upgrade) ", LOG.read_text())
    # A host's shutdown must not wait.
    kemarictl("evacuate")
    assert "evacuate" in LOG.read_text()


def test_drain_trusts_no_stale_report(cluster):
    cluster.reset()
    cluster.kemarid.pairs["vm0"] = {"stale": True}
    assert "vm0 may still need this node" in kemarictl(
        "drain", "node3", "--dry-run", status=1)


def test_upgrade_says_how_to_move_a_guest_behind_nat(cluster):
    cluster.reset()
    cluster.kemarid.pairs["vm0"] = {
        "network": {"state": "host-only", "reason": "its network is NAT"}}
    assert "twice: kemarictl handover vm0" in kemarictl(
        "upgrade", "vm0", status=1)


def test_rebalance_hands_a_guest_over(cluster):
    def propose(bound):
        move = {"vm": "vm0", "role": "primary", "from": "node1", "to": "node2"}
        return reply({"moves": [] if "handover" in LOG.read_text() else [move]})

    cluster.reset()
    cluster.kemarid.on_rebalance = propose
    output = kemarictl("rebalance")
    assert "Moving the primary of vm0 from node1 to node2" in output
    assert "No further move" in output


def test_console_without_virsh_names_a_host(cluster, tmp_path):
    cluster.reset()
    assert shutil.which("virsh", path=tmp_path) is None
    done = subprocess.run([program("kemarictl"), "console", "vm0"], text=True,
                          env={"PATH": str(tmp_path)}, capture_output=True,
                          stdin=subprocess.DEVNULL, timeout=60)
    assert done.returncode == 1
    assert "run this command on node1" in done.stderr
    assert "--force" not in done.stderr


def test_release_may_erase_the_image_of_the_tpm(cluster):
    """The command ends after that step, because the mock defines no domain."""
    cluster.reset("tpm")
    image = Path(ElementTree.fromstring(kemarictl("dumpxml", "vm0"))
                 .findall("devices/disk/source")[-1].attrib["file"])
    blob = bytes([2, 1, 0, 10, *bytes(6), 0, 4, *bytes(4), 0, 1]) + b"keys"
    slot = struct.pack(">QII", 1, 0, len(blob)) + blob
    image.write_bytes((b"QEMUTPM1" + hashlib.sha256(slot).digest() + slot)
                      .ljust(1 << 20, b"\0"))
    text = kemarictl("release", "vm0", status=1)
    assert "its image is erased" in text and not image.exists(), text
    state, = Path("/var/lib/libvirt/swtpm").glob("*/tpm2/tpm2-00.permall")
    assert state.read_bytes().endswith(b"keys")


def advice_without_node3(cluster, cib):
    """Returns the command that is advised for the operation in `cib`."""
    cluster.kemarid.online = ["node1", "node2"]
    CIB.write_text(cib)
    overview = json.loads(kemarictl("overview", "--output-as=json"))
    return next(row["command"] for row in overview["diagnosis"]
                if row["id"] == "operation-unfinished")


def test_growth_needs_all_hosts_until_the_volume_is_extended(cluster):
    """Each host's part only seems to succeed, because the mock has no LVM."""
    cluster.reset()
    on_task, cibs = cluster.kemarid.on_task, []

    def provision(message):
        task = json.loads(message)
        if not task["request"].get("grow"):
            return on_task(message)
        cibs.append(CIB.read_text())
        return on_task(json.dumps(task | {"request": task["request"] | {
            "apply": False, "xml": (TOP / "work/vm0.xml").read_text()}}))

    cluster.kemarid.on_task = provision
    path = TOP / "node1/domains/vm0"
    # The mock's virsh measures the file in the comment.
    path.write_text(re.sub(r'(?s)<disk type="file"(.*?)<source file=(".*?")/>',
                           r'<disk type="block"\1<source dev=\2/>'
                           r"<!--<source file=\2/>-->", path.read_text(),
                           count=1))
    kemarictl("grow", "vm0", "vda", "2M")
    _, reserving, extending = cibs
    assert not advice_without_node3(cluster, reserving)
    assert "kemarictl grow" in advice_without_node3(cluster, extending)


def test_creation_needs_all_hosts_until_the_resource_is_enabled(cluster):
    cluster.reset()
    on_task, cibs = cluster.kemarid.on_task, []

    def note_cib(message):
        cibs.append(CIB.read_text())
        return on_task(message)

    cluster.kemarid.on_task = note_cib
    kemarictl("define", TOP / "work/new.xml", "--start", "--disks=replicated")
    record = next(found for cib in reversed(cibs) if (
        found := ElementTree.fromstring(cib).find(
            ".//template[@id='kemari-operation-new']")) is not None)
    cib = ElementTree.parse(CIB).getroot()
    cib.find("configuration/resources").append(record)
    enabled = ElementTree.tostring(cib, "unicode")
    assert advice_without_node3(cluster, enabled) == "kemarictl start new"
    ElementTree.SubElement(
        cib.find(".//clone[@id='new-clone']/meta_attributes"), "nvpair",
        id="off", name="target-role", value="Stopped")
    disabled = ElementTree.tostring(cib, "unicode")
    # Once the guest has run, its ownership record decides.
    assert advice_without_node3(cluster, disabled) == "kemarictl start new"
    cluster.kemarid.pairs["new"] = {"generation": 0}
    assert not advice_without_node3(cluster, disabled)


def test_overview_does_not_hide_a_failed_query_of_the_history(cluster):
    cluster.reset()
    cluster.kemarid.on_history = lambda *_: (1, "", "kemarid is stopping")
    overview = json.loads(kemarictl("overview", "--output-as=json"))
    assert overview["problem"] == "no-answer"
