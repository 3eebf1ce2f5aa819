# SPDX-License-Identifier: GPL-2.0-or-later
"""The Cockpit page, the readers and the notifications under systemd."""

import email
import json
import re

import pytest

from kmrtest.engine import network
from kmrtest.hosts import cockpit, manual, ssh, state
from kmrtest.hosts.machines import HOSTS
from kmrtest.hosts.suite import QEMU_PID, Suite
from kmrtest.lab import base
from kmrtest.lab.cockpit import ADMIN, VIEWER
from kmrtest.receivers import MailServer, WebServer, serve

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
NOTIFY = """set -e
cd /usr/share/doc/kemari/cluster-configs
install notify-email notify-webhook /usr/local/bin
echo http://{web}/ | install -m 600 /dev/stdin /etc/kemari/webhook-url
cat >>/etc/kemari/kemari.conf <<'END'
[cluster]
notify_command = {command}
END
systemctl reload kemarid"""
# Each message goes to both examples.
COMMAND = ('m=$(cat); printf %s "$m" | /usr/local/bin/notify-email '
           'ops@example.org {mail} && printf %s "$m" | '
           '/usr/local/bin/notify-webhook /etc/kemari/webhook-url')
READINGS = ("status", "status vm0", "status --full", "status --backups",
            "overview", "events", "events --availability", "health", "streams",
            "metrics", "doctor", "doctor --here", "domains")


def words(host, command):
    """Returns what does not change from one second to the next."""
    return set(re.findall(r"[A-Za-z_]{4,}|status=\d+", ssh.run(
        host, f"{command} 2>&1; echo status=$?")))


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

    @pytest.fixture
    def receivers(self, hosts):
        """Yields what the servers get from the examples on each host."""
        address = base.address("storage", 1)
        with (network.namespace(base.pid_of("switch")),
              serve(MailServer, 250, address) as (mail, mails),
              serve(WebServer, 204, address) as (web, posts)):
            ssh.on_each(HOSTS, ssh.run, NOTIFY.format(
                web=web, command=COMMAND.format(mail=mail)))
            yield mails, posts
        ssh.on_each(HOSTS, ssh.run, "sed -i /^notify_command/d "
                    "/etc/kemari/kemari.conf && systemctl reload kemarid")

    def test_children_work_in_the_sandbox(self, own_vm, receivers):
        """notify_command and the readers' commands are kemarid's children."""
        mails, posts = receivers

        def posted(kind):
            return [each for each in (json.loads(body) for _, body in posts)
                    if each["type"] == kind]

        manual.adopt()
        for host in HOSTS:
            assert "NoNewPrivs:\t1" in ssh.run(
                host, "cat /proc/$(systemctl show -P MainPID kemarid)/status")
            ssh.run(host, "kemarictl notify")
        assert sorted(each["node"] for each in posted("test")) == list(HOSTS)
        primary, standby = state.wait_protected()
        ssh.run(primary, f"kill -KILL {QEMU_PID}")
        state.wait_for("the messages", lambda: posted("protection-restored"))
        takeover, = posted("takeover")
        assert f"taken over by {standby}" in takeover["text"]
        assert [email.message_from_bytes(each)["Subject"]
                for each in mails[1::2] if takeover["id"].encode() in each
                ] == ["Kemari warning: takeover: vm0"]

        host, _ = state.wait_protected()
        ssh.run(host, "crm_resource --wait; useradd outsider && "
                "useradd -G kemari-readers reader")
        for command in READINGS:
            before, seen, after = (
                words(host, f"{user} kemarictl {command}")
                for user in ("", "runuser -u reader --", ""))
            assert before & after <= seen <= before | after, command
            assert "vm0" not in ssh.query(
                host, f"runuser -u outsider -- kemarictl {command}")
        assert "status=0" not in words(
            host, "runuser -u reader -- kemarictl handover vm0")
        assert state.primary(host) == host
