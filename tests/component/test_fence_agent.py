# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests fence_kemari against a kemarictl that gives any reply on demand."""

import re
import shlex
import subprocess
import sys
import time
from xml.etree import ElementTree

import pytest

from kmrtest.component import TIMEOUT, cases, program, run

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

DEFAULT_REBOOT = ("fence node2 --action=reboot --confirm-ms=5000 "
                  "--leave-ms=20000")


class Agent:
    """A copy of the agent that differs only in the path of kemarictl."""

    def __init__(self, directory, fake_command):
        self.directory = directory
        self.kemarictl = fake_command(
            "kemarictl", 'echo "$*" >>calls; . "./on-${2#--}"')
        text, count = re.subn("(?m)^KEMARICTL = .*",
                              f"KEMARICTL = '{self.kemarictl}'",
                              program("fence/fence_kemari").read_text())
        assert count == 1
        (directory / "fence_kemari").write_text(text)
        (directory / "calls").touch()
        self.reply("list", '{"node1":"on","node2":"on","node3":"unknown"}')
        self.reply("status", '{"node2":"on"}')
        self.reply("node2")

    def reply(self, request, output="", error="", status=0):
        """Sets the reply to --list, to --status, or to a node's fencing."""
        (self.directory / f"on-{request}").write_text(
            f"printf %s {shlex.quote(output)}\n"
            f"printf %s {shlex.quote(error)} >&2\nexit {status}\n")

    def run(self, arguments, status=0, input=""):
        done = subprocess.run(
            [sys.executable, "fence_kemari", *arguments.split()], input=input,
            cwd=self.directory, capture_output=True, text=True, timeout=TIMEOUT)
        assert "Traceback" not in done.stderr
        assert done.returncode == status, \
            f"fence_kemari {arguments}: {done.stdout}{done.stderr}"
        return done

    def calls(self):
        return (self.directory / "calls").read_text().splitlines()

    def fencings(self):
        return [call for call in self.calls() if call.startswith("fence node")]


@pytest.fixture
def agent(workdir, fake_command):
    return Agent(workdir, fake_command)


def test_metadata():
    text = run(program("fence/fence_kemari"), "-o", "metadata", stderr=None)
    run("xmllint", "--noout", "--nonet", "--relaxng",
        "/usr/share/cluster/relaxng/metadata.rng", "-", input=text)
    metadata = ElementTree.fromstring(text)
    assert metadata.get("name") == "fence_kemari"
    actions = {action.get("name") for action in metadata.iter("action")}
    assert actions >= {"off", "reboot", "status", "list", "monitor",
                       "validate-all"}
    assert "on" not in actions
    for name in "delay", "plug", "confirm_timeout", "leave_timeout":
        assert metadata.findtext(f".//parameter[@name='{name}']/shortdesc")


@cases(
    "arguments, error",
    unknown_option=("--force", "option --force not recognized"),
    power_on=("-o on -n node2", "Unrecognised action"),
    unknown_action=("-o explode -n node2", "Unrecognised action"),
    no_node=("-o reboot", "plug"),
    bad_timeout=("-o off -n node2 --confirm-timeout=soon", "not a valid time"),
    zero_timeout=("-o off -n node2 --leave-timeout=0", "1 to 600"),
    two_nodes=("-o off -n node2,node3", "one node at a time"))
def test_bad_arguments_are_refused(agent, arguments, error):
    assert error in agent.run(arguments, 1).stderr
    assert agent.calls() == []


def test_validation_needs_node(agent):
    agent.run("-o validate-all -n node2")
    agent.run("-o validate-all", 1)
    assert agent.calls() == []


def test_list_names_all_nodes(agent):
    assert agent.run("-o list").stdout.split() == ["node1,", "node2,", "node3,"]


def test_monitor_prints_nothing(agent):
    assert agent.run("-o monitor").stdout == ""


def test_status_of_running_node(agent):
    assert "Status: ON" in agent.run("-o status -n node2").stdout


def test_reboot_with_default_timeouts(agent):
    agent.run("-o reboot -n node2")
    assert agent.fencings() == [DEFAULT_REBOOT]


def test_off_with_given_timeouts(agent):
    agent.run("-o off -n node2 --confirm-timeout=2 --leave-timeout=9")
    assert agent.fencings() == [
        "fence node2 --action=off --confirm-ms=2000 --leave-ms=9000"]


def test_options_on_stdin(agent):
    """The fence agent API wants unknown options to be ignored."""
    options = "action=reboot\nplug=node2\nnodename=node2\nnonsense=1\n"
    assert "unknown option 'nonsense" in agent.run("", input=options).stderr
    assert agent.fencings() == [DEFAULT_REBOOT]


def test_delay_is_observed(agent):
    began = time.monotonic()
    agent.run("-o off -n node2 --delay=2")
    assert time.monotonic() - began >= 2


@pytest.mark.parametrize("action, status", [
    ("off", 1), ("reboot", 1), ("reboot", 2), ("reboot", 3), ("reboot", 124),
    ("reboot", 137)])
def test_failed_fencing_is_reported(agent, action, status):
    reason = "node2: not fenced: the target did not confirm in time"
    agent.reply("node2", error=reason, status=status)
    assert reason in agent.run(f"-o {action} -n node2", 1).stderr


@pytest.mark.parametrize("action", ["off", "reboot", "status"])
def test_unknown_node_fails(agent, action):
    reason = "unknown node: no kemarid has reported under that name"
    agent.reply("status", error=reason, status=1)
    assert reason in agent.run(f"-o {action} -n node9", 1).stderr
    assert agent.fencings() == []


@cases("reply", empty="", garbage="not JSON", no_node="{}", array="[]",
       unknown='{"node2":"unknown"}', off='{"node2":"off"}')
def test_off_fails_unless_node_is_on(agent, reply):
    agent.reply("status", reply)
    agent.run("-o off -n node2", 1)
    assert agent.fencings() == []


def test_hung_kemarictl_times_out(agent, fake_command):
    fake_command("kemarictl", "exec sleep 100")
    assert ("does not answer within 5 s"
            in agent.run("-o off -n node2", 1).stderr)


@pytest.mark.parametrize("action", ["list", "monitor"])
def test_missing_kemarid_fails(agent, action):
    agent.reply("list", '{"node1":"on"}', status=3)
    agent.run(f"-o {action}", 1)


def test_missing_kemarictl_fails(agent):
    agent.kemarictl.unlink()
    assert "No such file" in agent.run("-o monitor", 1).stderr
