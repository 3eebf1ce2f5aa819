# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests how commands read and change the CIB, on the mock cluster."""

import json
import re
import shutil
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kmrtest.component import kemarictl, run
from kmrtest.mock import cluster as mock
from kmrtest.mock.kemarid import CIB, TOP, instances, settle

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

CALLS = Path("/run/calls")
DEFAULTS = """<rsc_defaults><meta_attributes id='defaults'>
<nvpair id='default-role' name='target-role' value='Stopped'/>
</meta_attributes></rsc_defaults>"""
PLAIN = """<primitive id='vm0' class='ocf' provider='kemari' type='vm'>
<meta_attributes id='own'><nvpair id='role' name='target-role' value='{}'/>
</meta_attributes></primitive>"""


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        yield cluster


@pytest.fixture
def watch_cibadmin(cluster, fake_command):
    """Logs each call from now on. The call with the given number fails."""
    real = shutil.which("cibadmin")

    def watch(failing=0, before_patch=":"):
        CALLS.write_text("")
        fake_command("cibadmin", f"""echo "$*" >>{CALLS}
            [ "$(wc -l <{CALLS})" = {failing} ] && exit 1
            [ "$1" = --patch ] && {before_patch} </dev/null
            exec {real} "$@" """)

    return watch


def calls():
    return CALLS.read_text().splitlines()


def primary(vm):
    return instances(ElementTree.parse(CIB).getroot(), vm)[0]


def set_role(resource, role):
    run("crm_resource", "--resource", resource, "--meta", "--force",
        "--set-parameter=target-role", f"--parameter-value={role}")


def test_failed_query_creates_no_second_resource(cluster, watch_cibadmin):
    cluster.reset()
    watch_cibadmin()
    kemarictl("start", "vm0")
    count = len(calls())
    assert count > 0
    for number in range(1, count + 1):
        watch_cibadmin(failing=number)
        kemarictl("start", "vm0", status=None)
        assert re.findall('<clone id="(.*?)"', CIB.read_text()) == [
            "vm0-clone", "vm1-clone"]


def test_start_overrides_a_stopped_default(cluster):
    cluster.reset("stopped")
    run("cibadmin", "--create", "--scope=configuration", "--xml-text", DEFAULTS)
    kemarictl("start", "vm0")
    assert primary("vm0") == "node1" and not primary("vm1")
    kemarictl("stop", "vm0")
    assert not primary("vm0")


def test_stop_overrides_the_role_of_the_primitive(cluster):
    cluster.reset()
    set_role("vm0", "Started")
    kemarictl("stop", "vm0")
    assert not primary("vm0")


def test_any_spelling_of_stopped_disables(cluster):
    cluster.reset("stopped")
    run("cibadmin", "--delete", "--xml-text", "<clone id='vm0-clone'/>")
    for role in "Stopped", "stopped", "STOPPED":
        run("cibadmin", "--modify", "--allow-create", "--scope=resources",
            "--xml-text", PLAIN.format(role))
        settle()
        assert "first run: kemarictl start vm0" in kemarictl(
            "reboot", "vm0", status=1)
        assert "vm0 is disabled" in kemarictl("protect", "vm0", status=1)


def test_change_keeps_those_of_others(cluster, watch_cibadmin):
    cluster.reset()
    watch_cibadmin(before_patch="/usr/sbin/crm_resource --resource vm1-clone "
                   "--meta --set-parameter=priority --parameter-value=7")
    kemarictl("stop", "vm0")
    assert not primary("vm0")
    assert 'name="priority" value="7"' in CIB.read_text()


def test_cib_is_loaded_once(cluster, watch_cibadmin):
    cluster.reset()
    cluster.add_vms(28)
    for command in (["status"], ["start", "vm0", "--dry-run"],
                    ["stop", "vm0", "--dry-run"],
                    ["grow", "vm0", "vda", "2M", "--dry-run"]):
        watch_cibadmin()
        kemarictl(*command, status=None)
        assert len(calls()) == 1, command


def test_all_vms_share_one_load(cluster, watch_cibadmin):
    cluster.reset()
    watch_cibadmin()
    assert kemarictl("provision", "--all", "--dry-run").count("Plan:") == 2
    assert sum("--no-children" not in call for call in calls()) == 1


@pytest.mark.parametrize("command", ["start", "stop"])
def test_second_judgment_loads_no_unchanged_cib(cluster, watch_cibadmin,
                                                command):
    cluster.reset("stopped" if command == "start" else "protected")
    watch_cibadmin()
    kemarictl(command, "vm0")
    assert calls()[:calls().index("--patch --xml-pipe")].count("--query") == 1


def test_record_has_the_operands(cluster, watch_cibadmin):
    """The command is killed at its first step, and leaves its record."""
    cluster.reset()
    watch_cibadmin(before_patch=f"grep -q kemari-operation {CIB} && "
                   "kill -9 $PPID && exit; :")
    run("sh", "-c", "kemarictl attach vm0 disk.xml; :", cwd=TOP / "work")
    watch_cibadmin()
    record = ElementTree.parse(CIB).find(".//*[@id='kemari-operation-vm0']")
    assert record.find("*/nvpair[@name='device']").get("value") == "vdb"
    overview = json.loads(kemarictl("overview", "--output-as=json"))
    assert overview["operations"][0]["undo"] == "kemarictl detach vm0 vdb"
    kemarictl("cancel", "vm0")
    assert "kemari-operand" not in CIB.read_text()
