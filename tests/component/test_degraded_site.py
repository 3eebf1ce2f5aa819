# SPDX-License-Identifier: GPL-2.0-or-later
"""Follows the refusals and the advice on a mock cluster in disorder."""

import json
import shutil
import subprocess

import pytest

from kmrtest.component import kemarictl, program, run
from kmrtest.mock import cluster as mock
from kmrtest.mock.kemarid import CIB, TOP, settle

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

WORK = TOP / "work"
BACKUPS = WORK / "backups"


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        yield cluster


def refusal(*words):
    """Returns the text of a command that fails, and changes nothing."""
    before = CIB.read_text()
    text = kemarictl(*words, status=1)
    assert CIB.read_text() == before
    return text


def condition(identifier):
    status = json.loads(kemarictl("status", "--full", "--output-as=json",
                                  status=None))
    return next(each for each in status["pairs"][0]["diagnosis"]
                if each["id"] == identifier)


def set_meta(resource, name, value):
    run("crm_resource", "--resource", resource, "--meta",
        f"--set-parameter={name}", f"--parameter-value={value}")


def back_up(cluster):
    """Leaves a backup of vm0, which runs again."""
    cluster.reset("stopped")
    BACKUPS.mkdir()
    kemarictl("backup", "vm0", BACKUPS)
    set_meta("vm0-clone", "target-role", "Started")


def test_definition_that_lacks_the_data(cluster):
    """Each of these would go on from the image that the guest has left."""
    back_up(cluster)
    cluster.enter_redefined()
    for words in (["release", "vm0"], ["release", "vm0", "--reboot"],
                  ["restore", "vm0", BACKUPS, "--accept-data-loss"]):
        text = refusal(*words)
        assert "/srv/vm0.img" in text and "kemarictl edit vm0" in text


def test_no_guest_is_stopped_beside_an_unfenced_node(cluster):
    back_up(cluster)
    set_meta("vm1-clone", "target-role", "Stopped")
    cluster.kemarid.online.remove("node3")
    run("crm_simulate", "--xml-file", CIB, "--node-fail=node3", "--save-input",
        CIB)
    confirm = "pcs stonith confirm node3"
    assert confirm in refusal("restore", "vm0", BACKUPS, "--accept-data-loss")
    assert confirm in kemarictl("start", "vm1", "--dry-run")
    assert confirm in kemarictl("stop", "vm0", "--dry-run")
    # kemarid reboots a guest without Pacemaker.
    assert confirm not in kemarictl("reboot", "vm0", "--dry-run")
    settle()
    assert confirm not in kemarictl("restore", "vm0", BACKUPS, "--dry-run")


def test_start_waits_for_a_fencing(cluster):
    cluster.reset("stopped")
    cluster.kemarid.pairs["vm0"] = {
        "waits_for": "fencing", "reason": "node3 is not fenced"}
    assert "not fenced" in refusal("start", "vm0", "--dry-run")
    with subprocess.Popen([program("kemarictl"), "start", "vm0"], text=True,
                          stdout=subprocess.PIPE) as start:
        assert any("not fenced" in line for line in start.stdout)
        cluster.kemarid.pairs["vm0"] = {}
        assert "vm0 runs on node1" in start.stdout.read()


def test_no_change_is_advised_beside_an_unfinished_operation(cluster):
    cluster.reset("redefined")
    assert condition("disk-redefined")["command"] == "kemarictl edit vm0"
    cluster.reset("redefined", "unfinished")
    cluster.kemarid.pairs["vm0"]["read_only_faults"] = [
        {"node": "node3", "text": "cd.iso differs"}]
    assert "is unfinished" in refusal("provision", "vm0")
    assert "is unfinished" in refusal("edit", "vm0", "--vcpus=2")
    text = kemarictl("status", "--full", "--output-as=json", status=None)
    assert "cd.iso differs" in text
    assert "kemarictl provision" not in text and "kemarictl edit" not in text


def test_operation_is_finished_only_where_that_works(cluster):
    def advice():
        found = condition("operation-unfinished")
        return found["command"] or found["action"]

    cluster.reset("unfinished")
    assert advice() == "kemarictl grow vm0 vda 2M"
    CIB.write_text(CIB.read_text().replace("%0Anode1%0A", "%0Anode3%0A"))
    cluster.enter_node3_off()
    assert advice() == "kemarictl grow vm0 vda 2M"
    kemarictl("grow", "vm0", "vda", "2M", "--dry-run")
    cluster.reset("unfinished", "no-quorum")
    assert "no quorum" in refusal("grow", "vm0", "vda", "2M", "--dry-run")
    assert advice().startswith("this node has no quorum")


def interrupt_attach(cluster, fake_command):
    """Kills the command at its first step, so that it leaves its record."""
    cluster.reset()
    real = shutil.which("cibadmin")
    fake_command("cibadmin", f"""[ "$1" = --patch ] &&
        grep -q kemari-operation {CIB} && mkdir {WORK}/killed &&
        kill -9 $PPID ||
        exec {real} "$@" """)
    run("sh", "-c", "kemarictl attach vm0 disk.xml; :", cwd=WORK)
    assert "attach" in condition("operation-unfinished")["command"]


def test_finishing_needs_the_hosts_that_the_command_needs(cluster,
                                                          fake_command):
    interrupt_attach(cluster, fake_command)
    cluster.enter_node3_off()
    assert "offline" in refusal("attach", "vm0", WORK / "disk.xml")
    found = condition("operation-unfinished")
    assert not found["command"] and "node3 is offline" in found["action"]


def test_attach_is_not_finished_after_a_move(cluster, fake_command):
    interrupt_attach(cluster, fake_command)
    cluster.kemarid.pairs["vm0"] = {"primary": {"node": "node2"}}
    found = condition("operation-unfinished")
    assert not found["command"] and "moved to node2" in found["action"]


def test_protect_is_not_advised_for_a_disabled_resource(cluster):
    cluster.reset("degraded", "deleted-image")
    assert condition("image-deleted")["command"] == "kemarictl protect vm0"
    cluster.kemarid.pairs["vm0"]["primary"] = {"node": "node1"}
    set_meta("vm0-clone", "target-role", "Stopped")
    assert "is disabled" in refusal("protect", "vm0")
    assert "kemarictl protect" not in condition("image-deleted")["text"]


def test_start_waits_for_the_guest_itself(cluster):
    """Pacemaker still has the promoted instance of a guest that was killed."""
    cluster.reset("protected")
    kemarid = cluster.kemarid
    kemarid.pairs["vm0"] = {"state": "stopped", "primary": None}
    with subprocess.Popen([program("kemarictl"), "start", "vm0"], text=True,
                          stdout=subprocess.PIPE) as start:
        assert any("booting" in line for line in start.stdout)
        asked = []

        def on_status(*arguments):
            asked.append(arguments)
            if len(asked) > 2:
                kemarid.pairs["vm0"] = {}
            return type(kemarid).on_status(kemarid, *arguments)

        kemarid.on_status = on_status
        assert "vm0 runs on node1" in start.stdout.read()


def test_what_a_boot_waits_for_is_not_deleted(cluster):
    promoted = "then='vm0-clone' then-action='promote'"
    enable = "pcs resource enable service"
    for constraint, advice in (
            (f"rsc_order first='service' {promoted}", enable),
            ("rsc_colocation rsc='vm0-clone' with-rsc='service' "
             "score='INFINITY'", enable),
            (f"rsc_order first='vm1-clone' first-action='promote' {promoted}",
             "kemarictl status vm1"),
            ("rsc_ticket rsc='vm0-clone' ticket='east'", "the ticket east")):
        cluster.reset("stopped")
        set_meta("service", "target-role", "Stopped")
        run("cibadmin", "--create", "--scope=constraints", "--xml-text",
            f"<{constraint} id='needed'/>")
        refused = refusal("start", "vm0")
        set_meta("vm0-clone", "target-role", "Started")
        for text in refused, condition("boot-constrained")["text"]:
            assert advice in text and "delete" not in text


def test_maintenance_is_named_with_its_end(cluster):
    for command, advice in (
            ("crm_attribute --name=maintenance-mode --update=true",
             "pcs property set maintenance-mode=false"),
            ("crm_attribute --node=node2 --name=maintenance --update=true",
             "pcs node unmaintenance node2"),
            ("crm_resource --resource=vm0-clone --meta "
             "--set-parameter=is-managed --parameter-value=false",
             "pcs resource meta vm0-clone is-managed=true")):
        cluster.reset("protected")
        kemarictl("edit", "vm0", "--memory=512M")
        run(*command.split())
        assert advice in refusal("stop", "vm0")
        pending = condition("definition-pending")
        assert advice in pending["action"] and not pending["command"]
        if "crm_attribute" in command:
            assert advice in refusal("drain", "node2")


def test_standby_mode_until_the_next_reboot(cluster):
    cluster.reset("stopped")
    for node in "node1", "node2":
        run("crm_attribute", "--node", node, "--lifetime=reboot",
            "--name=standby", "--update=on")
    assert "kemarictl drain node1 --cancel" in refusal("start", "vm0")
    kemarictl("drain", "node1", "--cancel")
    assert "vm0 runs on node1" in kemarictl("start", "vm0")


def test_dry_run_needs_the_quorum_too(cluster):
    cluster.reset("no-quorum")
    for words in ["stop", "vm0"], ["grow", "vm0", "vda", "2M"]:
        assert "no quorum" in refusal(*words, "--dry-run")
