# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests ocf:kemari:vm with the real kemarictl, while no kemarid runs."""

import json
import os
import re
import shutil
from pathlib import Path
from urllib.parse import quote
from xml.etree import ElementTree

import pytest

from kmrtest import build
from kmrtest.component import (PID_FILE, TIMEOUT, cases, mount_tmpfs, program,
                               run, write_pid_file)
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

SUCCESS, ERR_GENERIC, ERR_UNIMPLEMENTED = 0, 1, 3
ERR_INSTALLED, ERR_CONFIGURED, NOT_RUNNING = 5, 6, 7
AGENT = "resource-agents/vm"
EXAMPLE = build.TOP / "cluster-configs/vm0.xml"
MISSING = "/etc/kemari/none.xml"
PROMOTABLE = {"CRM_meta_promoted_max": 1, "CRM_meta_master_max": 1}
CLONE_OPTIONS = {"interleave": "true", "notify": "true",
                 "failure-timeout": "60s", "resource-stickiness": "INFINITY",
                 "allow-unhealthy-nodes": "true", "clone-min": "1"}


def run_without_parameters(action):
    return run(program(AGENT), action, stderr=None,
               env={"PATH": os.defpath, "OCF_ROOT": "/usr/lib/ocf"})


@pytest.fixture(scope="module")
def metadata():
    return ElementTree.fromstring(run_without_parameters("meta-data"))


@pytest.fixture
def agent(isolated, workdir, monkeypatch):
    """Runs an action, asserts its status, and returns its exit reason."""
    monkeypatch.setenv("PATH", str(build.directory()), prepend=os.pathsep)

    def act(action, status, **parameters):
        __tracebackhide__ = True
        # An action waits for a kemarid until shortly before its timeout.
        parameters = {"config": EXAMPLE, "CRM_meta_timeout": 2000, **parameters}
        environment = {f"OCF_RESKEY_{name}": str(value)
                       for name, value in parameters.items()
                       if value is not None}
        environment.update(
            os.environ, OCF_ROOT="/usr/lib/ocf", OCF_RESOURCE_INSTANCE="vm0",
            HA_LOGFILE=workdir / "agent.log")
        output = run(program(AGENT), action, status=status, env=environment,
                     timeout=TIMEOUT)
        return "\n".join(re.findall("(?m)^ocf-exit-reason:(.*)", output))

    return act


@pytest.fixture
def cib(workdir, monkeypatch):
    """Makes Pacemaker's tools use an empty CIB in a file."""
    path = workdir / "cib.xml"
    path.write_text(run("cibadmin", "--empty"))
    monkeypatch.setenv("CIB_file", str(path))
    return path


@pytest.fixture
def defined(cib, empty_state):
    """Defines vm0 with replicated disks, and adds a clone without options."""
    values = {"disks": "replicated", "origin": "node1",
              "domain": quote(EXAMPLE.read_text())}
    nvpairs = "".join(f"<nvpair id='kemari-{name}-vm0' name='{name}' "
                      f"value='{value}'/>" for name, value in values.items())
    kind = "class='ocf' provider='kemari' type='vm'"
    run("cibadmin", "--modify", "--xml-pipe", input=f"""<resources>
        <template id='kemari-definition-vm0' {kind}>
        <instance_attributes id='set'>{nvpairs}</instance_attributes></template>
        <clone id='vm0-clone'><primitive id='vm0' {kind}/>
        <meta_attributes id='meta'>
        <nvpair id='promotable' name='promotable' value='true'/>
        </meta_attributes></clone></resources>""")


@pytest.fixture
def on_node1(isolated, cib, workdir):
    """Lets the agent run as Pacemaker does on node1, with its library."""
    library = shutil.copytree("/usr/lib/ocf/lib", workdir / "lib")
    (library / "kemari").mkdir(exist_ok=True)
    shutil.copy(build.TOP / "resource-agents/drain.sh", library / "kemari")
    run("mount", "--bind", library, "/usr/lib/ocf/lib")
    run("cibadmin", "--modify", "--xml-text", "<cib have-quorum='1'/>")
    run("cibadmin", "--create", "--scope", "nodes", "--xml-text",
        "<node id='1' uname='node1'/>")


@pytest.fixture
def without_kemarictl(agent, monkeypatch):
    monkeypatch.setenv("PATH", os.defpath)
    if Path("/usr/bin/kemarictl").exists():
        run("mount", "--bind", "/dev/null", "/usr/bin/kemarictl")


@pytest.mark.parametrize("action", ["start", "promote"])
def test_failed_action_has_the_root_cause(agent, kemarid_stub, fake_command,
                                          action):
    def fail(**pair):
        Path("/run/stub-status.json").write_text(json.dumps(dict(
            quorate=True, pairs=[dict(name="vm0", state="failed", **pair)])))
        return agent(action, ERR_GENERIC, CRM_meta_timeout=90000, **PROMOTABLE)

    fake_command("crm_mon", "echo '<a><resources><resource id=\"vm0\"/>"
                 "</resources></a>'")
    fake_command("kemarictl",
                 f'[ "$2" != {action} ] || {{ echo own; exit 1; }}\n'
                 f'exec {program("kemarictl")} "$@"')
    assert fail() == "own"
    assert fail(unmanaged_on="node2").endswith("node2: virsh shutdown vm0")
    assert fail(reason="waits", reason_code="blocked", waits_for="choice"
                ).endswith("right data: kemarictl force-boot vm0")


def test_second_promoted_instance_is_refused(agent):
    assert "promoted-max" in agent("promote", ERR_CONFIGURED,
                                   CRM_meta_promoted_max=2)


def test_metadata_is_valid(metadata):
    # Which schemas are installed depends on the Debian release.
    schemas = [path for path in ("/usr/share/pcs/data/ocf-1.1.rng",
                                 "/usr/share/resource-agents/metadata.rng",
                                 "/usr/share/resource-agents/ra-api-1.dtd")
               if Path(path).exists()]
    assert schemas
    for schema in schemas:
        kind = "--dtdvalid" if schema.endswith(".dtd") else "--relaxng"
        run("xmllint", "--noout", "--nonet", kind, schema, "-",
            input=ElementTree.tostring(metadata, "unicode"))


def test_metadata_has_all_actions_with_timeout_units(metadata):
    actions = metadata.findall(".//action")
    assert {action.get("name") for action in actions} >= {
        "start", "stop", "promote", "demote", "monitor", "notify",
        "migrate_to", "migrate_from", "validate-all", "meta-data"}
    for action in actions:
        assert not action.get("timeout").isdigit()


def test_metadata_has_one_monitor_per_role(metadata):
    first, second = metadata.findall(".//action[@name='monitor']")
    assert [first.get("role"), second.get("role")].count("Promoted") == 1
    assert first.get("interval") != second.get("interval")


def test_metadata_has_the_parameters_that_are_used(metadata):
    used = re.findall("OCF_RESKEY_([a-z_]+)", program(AGENT).read_text())
    assert (sorted(each.get("name") for each in metadata.iter("parameter"))
            == sorted({name.removesuffix("_default") for name in used}))


def test_usage_names_actions():
    assert run_without_parameters("usage").startswith("usage: vm {start|")


@cases("disks", replicated="replicated", alias="own")
def test_replicated_disks_need_an_origin(agent, disks):
    assert "needs origin=" in agent("validate-all", ERR_CONFIGURED, disks=disks)


def test_unknown_action(agent):
    agent("dance", ERR_UNIMPLEMENTED)


@cases("config, status, reason",
       unset=(None, ERR_INSTALLED, "config is missing, and vm0 is not defined"),
       empty=("", ERR_INSTALLED, "config is missing, and vm0 is not defined"),
       relative=("vm0.xml", ERR_CONFIGURED, "not an absolute path: vm0.xml"),
       long=("/" + "0" * 255, ERR_CONFIGURED, "more than 255 bytes"),
       missing=(MISSING, ERR_INSTALLED, f"no such file: {MISSING}"),
       nbd=(EXAMPLE, ERR_CONFIGURED, "NBD disk without disks=reserved"))
def test_start_refuses_config(agent, cib, config, status, reason):
    assert reason in agent("start", status, config=config)
    assert not Path("/run/kemari").exists()


def test_validation_refuses_config(agent, cib):
    assert "config is missing" in agent("validate-all", ERR_INSTALLED,
                                        config=None)
    assert "no such file" in agent("validate-all", ERR_INSTALLED,
                                   config=MISSING)
    assert not Path("/run/kemari").exists()


@cases("xml", malformed="<domain type='kvm'><name>vm0</name>",
       unnamed="<domain type='kvm'><memory>1</memory></domain>")
def test_start_refuses_domain(agent, workdir, xml):
    (workdir / "vm.xml").write_text(xml)
    assert "not a domain XML with a name" in agent("start", ERR_INSTALLED,
                                                   config=workdir / "vm.xml")
    assert not Path("/run/kemari").exists()


def test_node_without_kemarictl_runs_nothing(agent, without_kemarictl):
    agent("monitor", NOT_RUNNING)
    agent("stop", SUCCESS)
    assert "kemarictl is not installed" in agent("start", ERR_INSTALLED)


def test_pid_file_without_kemarictl_is_an_error(agent, without_kemarictl):
    write_pid_file(instance="x")
    assert "kemarictl is not installed" in agent("stop", ERR_INSTALLED)
    agent("monitor", ERR_INSTALLED)


def test_probe_finds_nothing(agent):
    agent("monitor", NOT_RUNNING, CRM_meta_interval=0)
    agent("monitor", NOT_RUNNING, config=MISSING)


@cases("config", valid=EXAMPLE, missing=MISSING, unset=None)
def test_stop_succeeds_with_any_config(agent, config):
    agent("stop", SUCCESS, config=config)


@pytest.mark.parametrize("action", ["promote", "demote", "migrate_to",
                                    "migrate_from"])
def test_action_needs_kemarid(agent, action):
    assert "kemarid" in agent(action, ERR_GENERIC)


def test_failed_start_leaves_vm_name_for_stop(agent):
    name = Path("/run/kemari/vm0.name")
    assert "kemarid" in agent("start", ERR_GENERIC, disks="reserved")
    assert name.read_text().strip() == "vm0"
    agent("stop", SUCCESS, config=MISSING)
    assert not name.exists()


@cases("parameter", disks={"disks": "shared"}, origin={"origin": "node2"})
def test_resource_cannot_override_definition(agent, defined, parameter):
    assert "differs from the definition" in agent(
        "start", ERR_CONFIGURED, config=None, **PROMOTABLE, **parameter)


@cases("action, more", start=("start", {}),
       after_upgrade=("monitor", {"CRM_meta_interval": 10000}))
def test_resource_is_completed(agent, defined, on_node1, cib, action, more):
    def advice():
        return re.search("pcs resource meta vm0-clone (.*)",
                         run("kemarictl", "doctor", "--here", status=1))[1]

    assert set(advice().split()) == set(map("=".join, CLONE_OPTIONS.items()))
    run("crm_resource", "-r", "vm0-clone", "--meta", "-p", "notify", "-v", "no")
    run("cibadmin", "--create", "--scope", "configuration", "--xml-text",
        "<op_defaults><meta_attributes id='ops'><nvpair id='op-timeout' "
        "name='timeout' value='3min'/></meta_attributes></op_defaults>")
    agent(action, None, disks="reserved", CRM_meta_on_node="node1",
          **PROMOTABLE, **more)
    wait_for("the agent's change", Path("/run/kemari/vm0.completed").exists,
             TIMEOUT)
    assert advice() == "notify=true"
    operations = list(ElementTree.parse(cib).iter("op"))
    timeouts = {op.get("name"): op.get("timeout") for op in operations}
    assert (timeouts["stop"], timeouts["demote"]) == ("180s", "240s")
    assert [op.get("name") for op in operations].count("monitor") == 2


def test_started_vm_needs_no_definition(agent, defined, fake_command):
    agent("start", ERR_GENERIC, config=None, **PROMOTABLE)
    fake_command("kemarictl", 'echo "$*" >&2; exit 1')
    request = agent("promote", ERR_GENERIC, config=None, **PROMOTABLE)
    assert "definitions/vm0.xml" in request
    assert request.endswith("=replicated origin=node1")


def test_doctor_finds_resource_without_definition(agent, defined):
    run("cibadmin", "--delete", "--xpath", "//template")
    assert "vm0 cannot boot" in run("kemarictl", "doctor", "--here", status=1)


def test_process_with_reused_pid_is_spared(agent, spawn):
    process = spawn("sleep", "infinity")
    write_pid_file(pid=process.pid, start=process.start_time() + 1)
    agent("monitor", NOT_RUNNING)
    agent("stop", SUCCESS)
    assert process.poll() is None


def test_orphaned_qemu_is_found_and_stopped(agent, spawn):
    process = spawn("sleep", "infinity")
    write_pid_file(pid=process.pid, start=process.start_time())
    assert str(process.pid) in agent("monitor", ERR_GENERIC)
    agent("stop", SUCCESS, CRM_meta_timeout=None)
    assert process.poll() is not None
    agent("monitor", NOT_RUNNING)


def test_stop_is_blocked_until_the_guest_has_migrated(agent, cib, on_node1,
                                                      spawn, fake_command):
    """A success would let Pacemaker show a running guest as stopped."""
    def stop(status):
        return agent("stop", status, CRM_meta_on_node="node1")

    run("cibadmin", "--modify", "--xml-pipe", input=f"""<cib><configuration>
        <resources><primitive id='vm0' class='ocf' provider='kemari' type='vm'>
        <instance_attributes id='a'><nvpair id='b' name='config'
        value='{EXAMPLE}'/></instance_attributes></primitive></resources>
        <nodes><node id='2' uname='node2'/></nodes><constraints>
        <rsc_location id='ban' rsc='vm0' node='node1' score='-INFINITY'/>
        </constraints></configuration><status><node_state id='1' uname='node1'>
        <lrm id='1'><lrm_resources><lrm_resource id='vm0' class='ocf'
        provider='kemari' type='vm'><lrm_rsc_op id='c' operation='migrate_to'
        rc-code='1'/><lrm_rsc_op id='d' operation='stop' rc-code='1'/>
        </lrm_resource></lrm_resources></lrm></node_state></status></cib>""")
    fake_command("sleep", "")
    fake_command("crm_resource", 'echo "$*" >>/run/cleanups')
    process = spawn("/bin/sleep", "infinity")
    write_pid_file(pid=process.pid, start=process.start_time(), want="promoted",
                   alone=1)
    assert "still runs here" in stop(ERR_GENERIC)
    assert process.poll() is None
    assert 'on-fail="block"' in cib.read_text()
    wait_for("the next attempt", Path("/run/cleanups").exists, TIMEOUT)
    process.kill()
    process.wait()
    stop(SUCCESS)
    assert Path("/run/cleanups").read_text() == (
        "--cleanup --resource vm0 --node node1\n")


def test_pacemaker_stops_no_qemu_without_a_request(agent, defined, on_node1,
                                                   spawn):
    process = spawn("sleep", "infinity")
    write_pid_file(pid=process.pid, start=process.start_time(), want="promoted")
    agent("stop", SUCCESS, CRM_meta_on_node="node1", CRM_meta_timeout=None)
    assert process.poll() is None
    assert "want=stopped" in PID_FILE.read_text()
    run("crm_resource", "-r", "vm0", "--meta", "-p", "target-role", "-v",
        "Stopped")
    agent("stop", SUCCESS, CRM_meta_on_node="node1", CRM_meta_timeout=None)
    assert process.poll() is not None


def test_stop_is_recorded_without_free_space(agent, spawn):
    mount_tmpfs(PID_FILE.parent, "size=4k")
    process = spawn("sleep", "infinity")
    write_pid_file(pid=process.pid, start=process.start_time(),
                   want="unpromoted", alone=1)
    before = PID_FILE.read_text()
    run(program("kemarictl"), "resource", "stop", "vm0", "--timeout-ms=100",
        "verdict=stay")
    assert (PID_FILE.read_text().split()
            == before.replace("unpromoted", "stopped").split())


def test_unrecorded_stop_is_logged(agent, defined, on_node1, spawn, workdir):
    """A failure would get the node fenced, with all of its guests."""
    process = spawn("sleep", "infinity")
    write_pid_file(pid=process.pid, start=process.start_time(), want="promoted")
    run("mount", "--bind", "--read-only", PID_FILE, PID_FILE)
    agent("stop", SUCCESS, CRM_meta_on_node="node1", CRM_meta_timeout=None)
    assert process.poll() is None
    assert "cannot record the stop" in (workdir / "agent.log").read_text()
