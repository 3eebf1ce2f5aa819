# SPDX-License-Identifier: GPL-2.0-or-later
"""The guard promises only a boot that kemarid would make."""

import json
import struct
from urllib.parse import quote

import pytest

from kmrtest.component import kemarictl, run
from kmrtest.mock import cluster as mock
from kmrtest.mock.kemarid import CIB, NODES, TOP, on_node

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

NEW = TOP / "work/new.xml"
DEFINE = "define", NEW, "--disks=replicated"
OTHER_VM = "the XML's <uuid> is not that of the VM in the replicas"
ALLOWED = {"allowed": True}
OUTDATED = {"obstacle": "this node's replica is older"}


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        cluster.reset("stopped")
        yield cluster


def dry_run(*words, status=0):
    return kemarictl(*words, "--dry-run", status=status)


def leave_replica(node):
    """Gives `node` the only data of `new`, as if the guest had run there."""
    def store(op, **request):
        return on_node(node, "replica", "new", input=json.dumps(
            {"op": op, "config": str(NEW), **request}))

    for each in NODES:
        mock.create_image(TOP / each / "images/new.img")
    with (TOP / node / "images/new.img").open("r+b") as image:
        image.write(b"data")
    found, total = store("inspect")["replica"], 14695981039346656037
    for byte in struct.pack("5Q", int(found["stamp"], 16),
                            int(found["defined_vm"], 16), 0, 0, 0):
        total = (total ^ byte) * 1099511628211 % 2**64
    assert store("accept", fingerprint=f"{total:x}", meta={
        "vm": found["defined_vm"], "copy": "1",
        "history": [{"timeline": "1", "epoch": "1"}]})["done"]


def renew_uuid():
    NEW.write_text(NEW.read_text().replace("0003</uuid>", "0004</uuid>"))


def interrupt_creation(vm):
    record = quote(f"64\ndefine\nnode1\n\nkemarictl start {vm}")
    run("cibadmin", "--create", "--scope=resources", "--xml-text",
        f"<template id='kemari-operation-{vm}' class='ocf' provider='kemari' "
        f"type='vm' description='{record}'/>")


def test_shared_disks_need_a_choice_after_replicated_ones(cluster):
    cluster.enter_shared()
    assert "WARNING" not in dry_run("start", "vm0")
    cluster.kemarid.pairs["vm0"]["replicated_disks"] = {"current": ["node1"]}
    text = dry_run("start", "vm0")
    assert "waits until you run" in text and "last ran with replicated" in text
    cluster.kemarid.verdicts = dict.fromkeys(NODES, [{"obstacle": "replicas"}])
    assert "waits until you run" in dry_run("start", "vm0")
    # This follows a force-boot.
    cluster.kemarid.verdicts["node1"] = [ALLOWED]
    assert "WARNING" not in dry_run("start", "vm0")
    assert "origin=" in cluster.kemarid.boot_request

    cluster.reset("shared")
    cluster.kemarid.pairs["vm0"]["replicated_disks"] = {"current": ["node1"]}
    assert "could not boot again" in dry_run("reboot", "vm0", status=1)


def test_record_of_an_earlier_vm_vouches_for_no_images(cluster):
    leave_replica("node2")
    renew_uuid()
    kemarictl(*DEFINE, "--origin=node2")
    cluster.kemarid.pairs["new"] = {"replicated_disks": {"current": ["node2"]}}
    assert f"node2: {OTHER_VM}" in dry_run("start", "new")
    (TOP / "node2/images/new.img").write_bytes(b"other".ljust(1 << 20))
    assert "WARNING" not in dry_run("start", "new")


def test_offline_node_may_have_the_data_of_an_earlier_vm(cluster):
    mock.create_image(TOP / "node1/images/new.img")
    kemarictl(*DEFINE)
    cluster.kemarid.pairs["new"] = {"replicated_disks": {"current": ["node1"]}}
    cluster.kemarid.verdicts = {"node1": [{"recorded_vm": "1234"}]}
    assert "WARNING" not in dry_run("start", "new")
    cluster.kemarid.online.remove("node3")
    assert "node1: an offline node may" in dry_run("start", "new", status=1)
    cluster.kemarid.verdicts = {}
    dry_run("start", "new")


def test_kemarid_refuses_replicas_that_look_intact(cluster):
    cluster.kemarid.verdicts = dict.fromkeys(NODES, [OUTDATED])
    text = dry_run("start", "vm0", status=1)
    assert "node2: this node's replica is older" in text
    assert "node3: its replica is stale" in text and "force-boot vm0" in text
    assert cluster.kemarid.boot_request == (
        "vm0", "config=/var/lib/kemari/definitions/vm0.xml", "origin=node1")


@pytest.mark.parametrize("replies", [[], [{}], [OUTDATED, ALLOWED]], ids=[
    "older_kemarid", "no_verdict", "first_verdict_precedes_a_peers_report"])
def test_only_a_certain_verdict_refuses(cluster, replies):
    cluster.kemarid.verdicts = {"node1": [OUTDATED], "node2": list(replies)}
    dry_run("start", "vm0")


def test_verdict_outranks_the_status(cluster):
    """The record does not bind a VM with a new UUID."""
    cluster.kemarid.verdicts = dict.fromkeys(NODES, [OUTDATED])
    cluster.kemarid.verdicts["node3"] = [ALLOWED]
    dry_run("start", "vm0")


def test_only_the_origin_takes_over_the_images_of_another_vm(cluster):
    leave_replica("node2")
    renew_uuid()
    define = *DEFINE, "--origin=node2"
    refusals = [dry_run(*define, "--start", status=1)]
    kemarictl(*define)
    interrupt_creation("new")
    refusals.append(dry_run("start", "new", status=1))
    for text in refusals:
        assert OTHER_VM in text and "run this command on node2" in text
    (TOP / "node2/state/new.replica").unlink()
    for node in "node1", "node3":
        (TOP / node / "images/new.img").unlink()
    dry_run(*define, "--start")
    assert "new runs on" in kemarictl("start", "new")


def test_enabled_vm_no_longer_needs_its_origin(cluster):
    cluster.kemarid.pairs["vm0"]["replicated_disks"] = {"current": ["node2"]}
    run("/usr/sbin/crm_standby", "--node=node1", "--update=on")
    interrupt_creation("vm0")
    CIB.write_text(CIB.read_text().replace('"Stopped"', '"Started"'))
    dry_run("start", "vm0")


def test_half_restored_replica_without_a_record(cluster):
    """The samples of a block device may miss what the restore has written."""
    leave_replica("node1")
    kemarictl(*DEFINE)
    assert "WARNING" not in dry_run("start", "new")
    path = TOP / "node1/state/new.replica"
    marked = json.dumps(json.loads(path.read_text())
                        | {"restore": {"pid": 1, "start": "0"}})
    path.write_text(marked)
    assert "node1: this node's images were changed" in dry_run("start", "new")
    assert path.read_text() == marked


def test_host_needs_the_read_only_images_of_the_guest(cluster):
    faults = [{"node": "node1", "text": "cd.iso differs"}]
    cluster.kemarid.pairs["vm0"]["read_only_faults"] = faults
    dry_run("start", "vm0")
    faults.append({"node": "node2", "text": "cd.iso differs"})
    assert "node2: cd.iso differs" in dry_run("start", "vm0", status=1)


def test_boot_needs_a_majority_of_the_voters(cluster):
    """Corosync keeps its quorum while only kemarid is down."""
    cluster.kemarid.online.remove("node3")
    dry_run("start", "vm0")
    cluster.kemarid.online.remove("node2")
    assert "voters" in dry_run("start", "vm0", status=1)
    # One of two decides alone if the other is fenced.
    cluster.kemarid.pairs["vm0"]["voters"] = NODES[:2]
    dry_run("start", "vm0")


def test_voter_needs_its_state_file(cluster):
    pair = cluster.kemarid.pairs["vm0"]
    pair["missing_voters"] = ["node2"]
    dry_run("start", "vm0")
    pair["missing_voters"] = ["node2", "node3"]
    assert "state file" in dry_run("start", "vm0", status=1)
    # No fencing removes a voter that is online.
    pair["voters"] = NODES[:2]
    assert "state file" in dry_run("start", "vm0", status=1)


def test_lost_replica_is_no_alternative_to_a_changed_one(cluster):
    # If only one of its disks was emptied, no flag of the replica is set.
    for loss in "empty", "unusable", "half_restored", "no_flag":
        cluster.kemarid.pairs["vm0"]["replicated_disks"] = {
            "current": NODES[:2], "replicas": [
                {"node": "node1", "text": "it was changed", "changed": True},
                {"node": "node2", "text": "it is lost", loss: True}]}
        text = dry_run("start", "vm0", status=1)
        assert "node2: it is lost" in text and "give the change up" not in text
