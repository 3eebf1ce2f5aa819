# SPDX-License-Identifier: GPL-2.0-or-later
"""No plan of Pacemaker's real scheduler ends a healthy guest.

Each seed is a cluster's properties, constraints between three VMs, and some
failures; see kmrtest/scheduler/trial.py. --runs sets their number.
"""

import os
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.component import mount_tmpfs
from kmrtest.scheduler.cib import NODES, after, colocation, location
from kmrtest.scheduler.hosts import Hosts
from kmrtest.scheduler.trial import Trial

pytestmark = [pytest.mark.ci, pytest.mark.parallel]


@pytest.fixture
def hosts(isolated, fake_command, monkeypatch):
    mount_tmpfs("/run/kemari")
    fake_command("attrd_updater", 'echo "value=\\"$SCORE\\""')
    monkeypatch.setenv("PATH", str(build.directory()), prepend=os.pathsep)
    for name, value in (("CIB_file", "/run/cib.xml"),
                        ("CIB_shadow_dir", "/run"),
                        ("OCF_ROOT", "/usr/lib/ocf"),
                        ("HA_LOGFILE", "/run/agent.log")):
        monkeypatch.setenv(name, value)
    with Hosts() as process:
        yield process


@pytest.mark.timeout(0)
def test_no_healthy_guest_ends(hosts, seed, runs, workdir):
    failures, decisions = [], 0
    for each in range(seed, seed + (runs or 40)):
        trial = Trial(each, hosts, Path(os.environ["CIB_file"]))
        try:
            trial.run()
        except AssertionError as error:
            summary = str(error).splitlines()[0]
            failures.append(f"--seed {each} --runs 1: {summary}")
            (workdir / f"seed-{each}.log").write_text(
                "\n".join([*hosts.log, summary, ""]))
        decisions += trial.pacemaker.agent_runs
    print(f"The agent has decided {decisions} demotes and stops.")
    assert not failures, "\n".join(failures)


# The outcome depends on the order of the actions, which the seed decides.
@pytest.mark.parametrize("order", range(6))
def test_separated_guests_rest_although_they_prefer_one_node(hosts, order):
    trial = Trial(order, hosts, Path(os.environ["CIB_file"]), "replicated")
    for vm, node in ("db", "node2"), ("app", "node3"), ("dns", "node2"):
        hosts.send("init", vm, node, "replicated")
    trial.boot()
    for constraint in (colocation("db", "dns", "-INFINITY"), after("db", "app"),
                       colocation("app", "db", "-INFINITY"),
                       location("db", "node1", "INFINITY"),
                       location("app", "node1", "INFINITY")):
        trial.add(constraint)
    trial.check()


def test_preferred_node_is_not_promoted_at_its_start(hosts):
    trial = Trial(1, hosts, Path(os.environ["CIB_file"]), "replicated")
    trial.cib.set_property("no-quorum-policy", "stop")
    trial.boot()
    idle, = (node for node in NODES if not hosts.on("db", node)["qemu"])
    trial.add(location("db", idle, "INFINITY", role="Promoted"))
    trial.lose_quorum()
    trial.check()
    assert f"  promote db on {idle}" not in hosts.log


def test_guest_rests_between_two_banned_nodes(hosts):
    trial = Trial(1, hosts, Path(os.environ["CIB_file"]), "replicated")
    trial.boot()
    for _ in range(2):
        trial.ban_primary("db", role="Promoted")
        trial.check()
