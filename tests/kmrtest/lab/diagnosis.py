# SPDX-License-Identifier: GPL-2.0-or-later
"""An administrator who does only what the screen says."""

import concurrent.futures
import re

from kmrtest import schema
from kmrtest.lab import cluster, ledger, pacemaker, pair
from kmrtest.wait import wait_for

EXIT_STATUS = {"ok": 0, "warning": 1, "critical": 2, "unknown": 3}
TIMEOUT_S = 60
COLUMNS = 80


def deploy(guest):
    """Protects a LedgerVM on node1 and node2, as the manual does."""
    guest.define()
    for node in ledger.NODES:
        guest.create_image(node)
    guest.install("node1")
    pair.shell("node1", f"kemarictl define {guest.xml} --disks=replicated\n"
               f"kemarictl start {guest.name}")
    guest.wait_protected()
    return guest


def shared_guest():
    ledger.assemble()
    guest = deploy(ledger.LedgerVM("ledger"))
    guest.write()
    return guest


class Screen:
    """What the commands show on one node."""

    def __init__(self, guest, node):
        self.guest = guest
        self.node = node

    def run(self, command):
        return cluster.in_node(self.node, "sh", "-c", command, timeout=120)

    def json(self, command):
        done = self.run(f"kemarictl {command} --output-as=json")
        assert done.stdout, done
        return schema.parse(command.split()[0], done.stdout)

    def first(self):
        """Returns the condition at the top of the overview, or None."""
        diagnosis = self.json("overview")["diagnosis"]
        return diagnosis[0] if diagnosis else None

    def shows(self, identifier, verdict):
        """Waits for this root cause, and asserts that all interfaces agree.

        Returns the condition.
        """
        __tracebackhide__ = True
        seen = []

        def is_first():
            now = self.first()
            summary = now and (now["id"], now["verdict"])
            if summary not in seen:
                seen.append(summary)
                print(f"  {self.node} shows {summary}")
            return summary == (identifier, verdict) and now

        def snapshot():
            before = is_first()
            views = before and self._views()
            # The commands can only agree on a situation that lasts.
            return views and is_first() == before and (before, views)

        condition, views = wait_for(f"{identifier} to be {verdict}", snapshot,
                                    TIMEOUT_S, 0.5)
        print(views["narrow"].stdout)
        self._assert_agreement(condition, views)
        return condition

    def _views(self):
        vm = self.guest.name
        commands = {
            "status": "kemarictl status",
            "vm": f"kemarictl status {vm}",
            "full": "kemarictl status --full --output-as=json",
            "overview": "kemarictl overview",
            "page": "kemarictl overview --output-as=json",
            "doctor": "kemarictl doctor --output-as=json",
            "metrics": "kemarictl metrics",
            "agent": f"kemarictl resource explain {vm}",
            "narrow": f"export COLUMNS={COLUMNS}; kemarictl status; "
                      f"kemarictl status {vm}; kemarictl overview"}
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            return dict(zip(commands, pool.map(self.run, commands.values())))

    def _assert_agreement(self, condition, views):
        __tracebackhide__ = True
        identifier, verdict = condition["id"], condition["verdict"]
        assert condition["impact"] and condition["action"]
        assert condition["command"] in condition["action"]

        for name in "status", "vm", "overview":
            text = views[name].stdout
            assert re.search(r"(?m)^  \[.*", text)[0] == \
                f"  [{identifier}] {condition['text']}", text
            assert name == "vm" or text.startswith(verdict.upper()), text
            assert name == "overview" or \
                views[name].returncode == EXIT_STATUS[verdict], text
        assert max(map(len, views["narrow"].stdout.splitlines())) <= COLUMNS

        page = schema.parse("overview", views["page"].stdout)
        assert page["verdict"] == verdict
        if page["problem"] in (None, "no-quorum"):
            full = schema.parse("status", views["full"].stdout)
            assert full["diagnosis"][0] == condition
            for each in full["pairs"] + page["pairs"]:
                if each["name"] == self.guest.name:
                    assert each["diagnosis"][0] == condition
                    assert each["verdict"] == verdict

        metrics = views["metrics"].stdout
        assert (f'kemari_condition{{id="{identifier}",verdict="{verdict}"'
                in metrics)
        if re.search(r'state="(holding|failed)"} 1', metrics):
            assert verdict == "critical"

        # The doctor names the parts of a sum, and counts its own errors.
        findings = schema.parse("doctor", views["doctor"].stdout)["findings"]
        advice = condition["command"] or condition["action"]
        assert any(advice in each["text"] for each in findings), findings
        if verdict == "critical":
            assert findings[0].get("id") == identifier, findings
            assert views["doctor"].returncode == 1

        # Without a root cause of its own, the agent has kemarid's reason.
        assert views["agent"].stdout.strip() in ("", condition["text"])

    def follow(self, identifier, verdict):
        """Runs the command that the root cause has, where it says."""
        __tracebackhide__ = True
        condition = self.shows(identifier, verdict)
        assert condition["command"], condition
        self.type(condition)

    def type(self, condition):
        __tracebackhide__ = True
        screen = Screen(self.guest, condition["command_node"] or self.node)
        command = condition["command"]
        print(f"{screen.node}# {command}")
        done = screen.run(command)
        # On a terminal, these commands would ask.
        consent = re.search("--accept-data-loss|--force",
                            done.stdout + done.stderr)
        if done.returncode and consent:
            done = screen.run(f"{command} {consent[0]}")
        assert done.returncode == 0, done.stdout + done.stderr

    def asks_for(self, identifier, verdict, *words):
        """The root cause has to name what a person must repair."""
        __tracebackhide__ = True
        text = self.shows(identifier, verdict)["text"]
        assert all(word in text for word in words), text

    def assert_recovers(self):
        """Nothing is amiss, and the guest has all its writes."""
        __tracebackhide__ = True
        wait_for("the overview to be OK",
                 lambda: self.json("overview")["verdict"] == "ok", 120, 1)
        self.guest.write()
        pacemaker.settle()
