# SPDX-License-Identifier: GPL-2.0-or-later
"""What the Cockpit page needs of systemd, logind and the journal."""

import json

import pytest

from kmrtest.hosts import cockpit, manual, ssh, state
from kmrtest.hosts.machines import HOSTS
from kmrtest.hosts.suite import Suite
from kmrtest.lab.cockpit import ADMIN, VIEWER

HOST = "node1"
# The job begins its work only when the test allows it.
HELD_KEMARICTL = """#!/bin/sh
if [ "$*" = "drain node2" ]; then
    echo held
    until [ -e /run/go ]; do sleep 1; done
fi
exec /usr/bin/kemarictl "$@"
"""
STRICT_LOGOUT = """set -e
echo KillUserProcesses=yes >>/etc/systemd/logind.conf
systemctl restart systemd-logind"""


class TestCockpit(Suite):
    release = "bookworm"
    containers = 3

    def install(self, request):
        directory = request.getfixturevalue("packages")[0].parent
        state.once("installing", manual.install_packages, HOSTS)
        state.once("creating the cluster", manual.create_cluster)
        ssh.copy(HOST, directory.glob("cockpit-kemari_*.deb"), "/tmp")
        ssh.run(HOST, "dpkg --install /tmp/cockpit-kemari_*.deb")
        state.wait_all_online(HOST)

    @pytest.fixture(scope="class")
    def server(self, installation):
        return cockpit.serve(HOST)

    @pytest.fixture
    def page(self, hosts, on_failure):
        with cockpit.browser() as browser:
            browser.timeout_s = 120
            on_failure(browser.keep_evidence)
            yield browser

    def test_unit_publishes_the_overview(self, server, page):
        page.log_in(server, "kemari", VIEWER)
        command = page.wait("#verdict code").text
        ssh.run(HOST, command)
        page.wait("[data-host=node2]", "Online")

        main_pid = "systemctl show -P MainPID kemari-overview"
        killed = ssh.run(HOST, main_pid)
        ssh.run(HOST, f"kill -KILL {killed}")
        state.wait_for("the unit's restart",
                       lambda: ssh.run(HOST, main_pid) not in ("0", killed))
        page.wait("[data-host=node2]", "Online")

        ssh.run(HOST, "systemctl disable --now kemari-overview")
        page.wait("[data-condition=overview-not-published]")
        assert not page.find_all("#hosts", "Online")

    def test_reader_needs_no_unit(self, server, page):
        ssh.run(HOST, f"gpasswd --add {VIEWER} kemari-readers")
        page.log_in(server, "kemari", VIEWER)
        page.wait("[data-host=node2]", "Online")
        page.click("button", "Run doctor")
        page.click("#doctor button", "passed")
        page.wait("#doctor li", "fencing")
        assert not page.find_all("[aria-label^=Drain], #verdict button")
        ssh.run(HOST, f"gpasswd --delete {VIEWER} kemari-readers")

    def test_job_outlives_a_logout_and_is_in_the_journal(self, server, page):
        ssh.run(HOST, STRICT_LOGOUT)
        ssh.run(HOST, "install /dev/stdin /usr/local/sbin/kemarictl",
                HELD_KEMARICTL)
        page.log_in(server, "kemari")
        page.click("[aria-label='Drain node2']")
        page.click("#confirm")
        page.wait(".job", "held")
        page.driver.execute_script("cockpit.logout()")
        state.wait_for("logind to end the session", lambda: ADMIN not in
                       ssh.run(HOST, "loginctl list-sessions"))
        ssh.run(HOST, "rm /usr/local/sbin/kemarictl; touch /run/go")

        page.log_in(server, "kemari")
        page.wait(".job", "Drain node2: done")
        page.wait("[data-host=node2]", "Drained")
        journal = ssh.run(HOST, "journalctl -t cockpit-kemari --output=json")
        assert [json.loads(line)["MESSAGE"] for line in journal.splitlines()
                ] == [f"{ADMIN} runs kemarictl drain node2",
                      "kemarictl drain node2 has exited with status 0"]
        page.click("[aria-label='Resume node2']")
        page.click("#confirm")
        page.wait(".job", "Resume node2: done")
