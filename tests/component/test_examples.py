# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives the examples in cluster-configs/ to the programs that read them."""

import os
import re
from datetime import datetime, timedelta
from xml.etree import ElementTree

import pytest

from kmrtest import build
from kmrtest.component import kemarictl, program, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

EXAMPLES = build.TOP / "cluster-configs"
NODES = "node1", "node2", "node3"
ALL_UP = "--quorum=1", *(f"--node-up={node}" for node in NODES)
NORMAL = {"Promoted": "node1", "Unpromoted": "node2 node3"}


class Cib:
    """A CIB in a file, on which Pacemaker's scheduler acts."""

    def __init__(self, path, text):
        self.path = path
        self.roles = {}
        path.write_text(text)

    def apply(self, script):
        # The agents need not be installed, hence --force.
        run("env", f"PCS=pcs -f {self.path} --force", EXAMPLES / script)

    def edit(self, pattern, replacement):
        text, count = re.subn(pattern, replacement, self.path.read_text())
        assert count, f"the CIB has no {pattern}"
        self.path.write_text(text)

    def set_attribute(self, name, **values):
        for node, value in values.items():
            run("env", f"CIB_file={self.path}", "crm_attribute", "--node", node,
                "--name", name, "--update", value, "--lifetime", "forever")

    def simulate(self, *events, save="--save-output"):
        """Runs one transition, updates `roles`, and returns the log."""
        result = self.path.with_suffix(".new")
        log = run("crm_simulate", "--xml-file", self.path, "--simulate",
                  save, result, *events)
        print(log)
        result.rename(self.path)
        _, status = log.split("Revised Cluster Status")
        self.roles = dict(re.findall(r"(Promoted|Unpromoted): \[ (.*) \]",
                                     status))
        return log


@pytest.fixture(scope="module")
def configured(tmp_path_factory):
    """The XML that pcs-setup makes."""
    cib = Cib(tmp_path_factory.mktemp("cib") / "cib.xml",
              run("cibadmin", "--empty", stderr=None))
    cib.apply("pcs-setup")
    return cib.path.read_text()


@pytest.fixture
def cib(configured, workdir):
    cib = Cib(workdir / "cib.xml", configured)
    nodes = "".join(f'<node id="{node[-1]}" uname="{node}"/>' for node in NODES)
    cib.edit("<nodes/>", f"<nodes>{nodes}</nodes>")
    return cib


@pytest.fixture
def running(cib):
    """The CIB of a cluster with the primary on node1, the standby on node2."""
    cib.set_attribute("master-vm0", node1=100, node2=10)
    cib.simulate(*ALL_UP)
    return cib


def test_corosync_accepts_configuration(workdir):
    # corosync wants a key, and this machine in the node list.
    key, config = workdir / "authkey", workdir / "corosync.conf"
    key.write_bytes(os.urandom(1024))
    text = ((EXAMPLES / "corosync.conf").read_text()
            .replace("\ntotem {", f"\ntotem {{\n    keyfile: {key}")
            .replace("name: node1", f"name: {os.uname().nodename}")
            .replace("to_stderr: no", "to_stderr: yes"))
    config.write_text(text)
    run("corosync", "-t", "-c", config)
    config.write_text(text.replace("token: 1000", "token: soon"))
    assert "token" in run("corosync", "-t", "-c", config, status=8)


def test_domain_matches_libvirt_schema():
    run("xmllint", "--noout", "--nonet", "--relaxng",
        "/usr/share/libvirt/schemas/domain.rng", EXAMPLES / "vm0.xml")


def test_domain_can_be_protected():
    """Findings about this machine and its emulator do not count."""
    findings = kemarictl("check", EXAMPLES / "vm0.xml", status=None)
    assert "be protected" in findings
    assert not re.findall(r"error: .*vm0\.xml:\d+: (?!emulator: ).*", findings)


def test_pacemaker_accepts_setup(configured):
    run("crm_verify", "--verbose", "--xml-pipe", input=configured)


def test_best_score_is_promoted(running):
    assert running.roles == NORMAL


def test_nothing_is_promoted_without_score(cib):
    cib.simulate(*ALL_UP)
    assert cib.roles == {"Unpromoted": "node1 node2 node3"}


def test_lost_primary_is_fenced_before_promotion(running):
    log = running.simulate("--node-fail=node1")
    assert running.roles == {"Promoted": "node2", "Unpromoted": "node3"}
    assert re.findall(r"Fencing node\d|promote on node\d", log) == [
        "Fencing node1", "promote on node2"]


def test_roles_stay_without_quorum(running):
    """Kemari sets this policy at the first boot."""
    run("env", f"CIB_file={running.path}", "crm_attribute",
        "--name=no-quorum-policy", "--update=freeze")
    running.simulate("--quorum=0")
    assert running.roles == NORMAL


def test_red_node_keeps_its_instance(running):
    """It is kemarid that moves the guest."""
    running.set_attribute("#health-kemari", node1="red", node2="green",
                          node3="green")
    assert re.search("node1.*RED", running.simulate())
    assert running.roles == NORMAL


def test_vm_runs_if_all_nodes_are_red(running):
    running.set_attribute("#health-kemari", **dict.fromkeys(NODES, "red"))
    running.simulate()
    assert running.roles == NORMAL


@pytest.mark.parametrize("place", ["nowhere", "primitive"])
def test_allow_unhealthy_nodes_is_needed_on_clone(running, place):
    running.set_attribute("#health-kemari", **dict.fromkeys(NODES, "red"))
    running.edit('name="allow-unhealthy-nodes"', 'name="no-such-option"')
    if place == "primitive":
        running.edit('<primitive id="vm0" [^>]*>',
                     r'\g<0><meta_attributes id="m"><nvpair id="n" '
                     'name="allow-unhealthy-nodes" value="true"/>'
                     "</meta_attributes>")
    running.simulate()
    assert "Promoted" not in running.roles


def stops_after_old_failure(cib):
    """Returns where vm0 is stopped ten minutes after a monitor has failed.

    A move of the guest cancels the standby's monitor, and Pacemaker forgets
    that it had succeeded again.
    """
    cib.simulate("--op-inject=vm0_monitor_11000@node2=1", save="--save-input")
    later = datetime.now() + timedelta(minutes=10)
    return re.findall(r"vm0 .*stop on (\w+)",
                      cib.simulate(f"--set-datetime={later:%F %T}"))


def test_old_monitor_failure_restarts_nothing(running):
    assert stops_after_old_failure(running) == []


def test_failure_timeout_is_needed(running):
    running.edit('name="failure-timeout"', 'name="no-such-option"')
    assert "node2" in stops_after_old_failure(running)


def test_vm_stays_when_preferred_node_returns(cib):
    cib.set_attribute("master-vm0", node2=10000)
    cib.set_attribute("standby", node3="on")
    run("pcs", "-f", cib.path, "--force", "constraint", "location", "vm0-clone",
        "prefers", "node1")
    cib.simulate("--node-up=node2", "--node-up=node3", "--quorum=1")
    assert cib.roles["Promoted"] == "node2"
    assert not re.search("vm0 .*demote on", cib.simulate("--node-up=node1"))
    assert cib.roles["Promoted"] == "node2"


def test_fencing_topology(configured, workdir):
    cib = Cib(workdir / "cib.xml", configured)
    cib.apply("pcs-fencing-topology")
    run("crm_verify", "--verbose", "--xml-file", cib.path)
    tree = ElementTree.parse(cib.path)
    for node in NODES:
        levels = tree.findall(f".//fencing-level[@target='{node}']")
        assert sorted((level.get("index"), level.get("devices"))
                      for level in levels) == [("1", "fence-kemari"),
                                               ("2", f"fence-{node}")]
    metadata = run(program("fence/fence_kemari"), "-o", "metadata")
    for option in tree.findall(".//primitive[@type='fence_kemari']"
                               "/instance_attributes/nvpair"):
        if not option.get("name").startswith("pcmk_"):
            assert f'<parameter name="{option.get("name")}"' in metadata
