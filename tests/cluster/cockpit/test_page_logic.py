# SPDX-License-Identifier: GPL-2.0-or-later
"""The page in Chromium, with the real kemarictl, but without a cluster."""

import json
import shlex
from pathlib import Path

import pytest
from selenium.webdriver.common.keys import Keys

from kmrtest import build
from kmrtest.component import kemarictl, program, run
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel]

NODES = ["node1", "node2", "node3"]
HOSTILE = "<img src=x onerror=alert(1)>$(id);'&amp;"
ROW = "[data-vm=vm0]"
CIB = """<cib validate-with="pacemaker-3.7" epoch="1" num_updates="0"
admin_epoch="0" have-quorum="1"><configuration><crm_config/><nodes/>
<resources/><constraints/></configuration><status/></cib>"""
CLONE = ("<clone multi_state='true' disabled='{}'><resource id='vm0' "
         "resource_agent='ocf:kemari:vm'/></clone>")


class Cluster:
    """What node3 learns from kemarid, Corosync and Pacemaker."""

    def __init__(self, fake_command):
        self.fake = fake_command
        self.set()

    def set(self, off=(), silent=(), disabled=False, **pair):
        """By default, vm0 runs on node3, and node2 protects it."""
        online = [node for node in NODES if node not in off]
        self.fake("corosync-quorumtool", "echo " + shlex.quote(
            f"Total votes: {len(online)}\nQuorum: 2\n"
            + "".join(f" {node[-1]} 1\n" for node in online)))
        self.fake("crm_mon", "echo " + shlex.quote(
            "<pacemaker-result><summary><cluster_options no-quorum-policy="
            "'freeze'/></summary><nodes>"
            + "".join(f"<node name='{node}' standby='false' online="
                      f"'{json.dumps(node in online)}'/>" for node in NODES)
            + f"</nodes><resources>{CLONE.format(json.dumps(disabled))}"
            "</resources></pacemaker-result>"))
        path = Path("/run/stub-status.new")
        path.write_text(json.dumps({
            "node": "node3", "quorate": len(online) > 1, "nodes": online,
            "members": [{"name": node, "id": int(node[-1]),
                         "corosync": node in online,
                         "responsive": node in online and node not in silent}
                        for node in NODES],
            "pairs": [{"name": "vm0", "state": "protected", "voters": NODES,
                       "missing_voters": [*off, *silent],
                       "primary": {"node": "node3"},
                       "standby": {"node": "node2"},
                       "spare_plan": {"obstacle": "none"}, **pair}]}))
        path.rename(path.with_suffix(".json"))

    def replace(self, cases):
        """Replaces the commands that match these cases of a shell's `case`."""
        self.fake("kemarictl", f'case "$*" in\n{cases}\n'
                  f'*) exec {program("kemarictl")} "$@";;\nesac')


@pytest.fixture
def cluster(kemarid_stub, fake_command, workdir, monkeypatch):
    path = workdir / "cib.xml"
    path.write_text(CIB)
    run("crm_simulate", "--xml-file", path, "--simulate", "--save-output", path,
        *(f"--node-up={node}" for node in NODES))
    monkeypatch.setenv("CIB_file", str(path))
    monkeypatch.setenv("CIB_shadow_dir", str(workdir))
    return Cluster(fake_command)


@pytest.fixture
def page(cluster, local_page):
    return local_page


def choose(page, action):
    page.click("[aria-label='Actions for vm0']")
    page.click("[role=menuitem]", action)


def assert_shows_diagnosis(page):
    """The root cause is the headline, and no condition lacks its advice."""
    conditions = json.loads(
        kemarictl("overview", "--output-as=json"))["diagnosis"]
    page.wait("h1", conditions[0]["cause"])
    while page.find_all(".more [aria-expanded=false]"):
        page.click(".more [aria-expanded=false]")
    for condition in conditions:
        for part in "cause", "impact", "action":
            page.wait(f"[data-condition={condition['id']}]", condition[part])


# ---- The diagnosis

@pytest.mark.ci
def test_guest_is_unknown_without_quorum(page, cluster):
    cluster.set(off=["node1", "node2"], state="holding")
    page.open()
    assert page.find_all("h1", "no quorum")
    assert page.find_all(f"{ROW} .state", "Unknown")
    assert not page.find_all("code", "kemarictl force-quorum vm0")
    assert_shows_diagnosis(page)


def test_stopped_kemarid_has_a_next_step(page, cluster, kemarid_stub):
    cluster.set(silent=["node2"], stale=True, primary={"node": "node2"},
                standby={"node": "node3"})
    page.open()
    assert_shows_diagnosis(page)
    assert page.find_all(f"{ROW} .cause", "node2")
    assert page.find_all("[data-host=node2] code", "kemarid")
    assert not page.find_all("[data-host=node2]", "Primaries")

    kemarid_stub.stop()
    assert_shows_diagnosis(page)
    assert page.find_all("#verdict code", "systemctl start kemarid")
    assert page.find_all(f"{ROW} .state", "Unknown")
    assert not page.find_all(f"{ROW} .diagnosis, .host .diagnosis")


def test_copy_has_a_bar_once_it_advances(page, cluster):
    cluster.set(state="syncing", progress=0, reason="no route to host")
    page.open()
    page.wait(f"{ROW} .state", "Syncing")
    assert not page.find_all("[role=progressbar]")
    assert_shows_diagnosis(page)
    cluster.set(state="syncing", progress=40)
    page.wait("[role=progressbar][aria-valuenow='40']")


def test_stopped_vm_can_be_started(page, cluster):
    cluster.set(disabled=True, state="stopped", primary=None, standby=None)
    page.open()
    page.wait(f"{ROW} code", "kemarictl start vm0")
    page.click("[aria-label='Actions for vm0']")
    page.wait("[role=menuitem]", "Start")
    assert not page.find_all("[role=menuitem]", "Stop")


@pytest.mark.ci
def test_foreign_text_stays_text(page, cluster):
    """Kemari refuses such names, so they are put into its answers."""
    cluster.set(state="syncing", reason=HOSTILE)
    Path("/run/rename").write_text(
        "s/vm0\\|node2/{}/g".format(HOSTILE.replace("&", "\\&")))
    cluster.replace(f"""
        overview*) {program("kemarictl")} "$@" | sed -f /run/rename;;
        stop*--dry-run) printf '%s\\n' "WARNING: $2" "Plan: $2";;
        stop*) printf '%s\\n' "$2"; exit 1;;""")
    page.open()
    page.click("[aria-label^='Actions for']")
    page.click("[role=menuitem]", "Stop")
    for part in "[role=dialog] h1", ".plan-warning", "#plan":
        page.wait(part, HOSTILE)
    assert not page.find_all("img")
    page.click("#confirm")
    for part in "#vms .name", "#vms .cause", ".host h2", ".job b", ".job pre":
        page.wait(part, HOSTILE)
    assert not page.find_all("img") + page.find_all("body", "uid=")


# ---- Dialogs

@pytest.mark.ci
def test_dry_run_is_repeated_when_a_host_dies(page, cluster):
    page.open()
    page.click("[aria-label='Drain node2']")
    page.wait("#plan", "The checks have passed")
    page.wait("#confirm:enabled")

    cluster.set(off=["node1"], spare_plan={"obstacle": "no-node"})
    page.wait("#plan", "This needs your consent")
    assert page.find_all("#confirm:disabled")

    page.click("#option--accept-unprotected")
    page.wait("#confirm:enabled")
    assert page.find_all("#plan", "vm0 would be UNPROTECTED")
    assert page.find_all(".plan-warning", "would lose its quorum")
    assert page.find_all("#command", "drain node2 --accept-unprotected")


def test_consent_is_not_carried_to_another_vm(page, cluster):
    cluster.replace("""
        domains*) echo '{"domains": [{"name": "a", "vm": "a"},
                                     {"name": "b", "vm": "b"}]}';;
        "adopt a --dry-run") echo 'CONSENT  --new  Do this'; exit 1;;
        "adopt a --new --dry-run") echo 'CONSENT  --reboot  Reboot it';;
        adopt*) echo "ran $*";;""")
    page.open()
    page.click("button", "Adopt a VM")
    page.wait("#domain:enabled").send_keys("a")
    page.click("label", "Do this")
    page.wait("label", "Reboot it")
    assert page.find_all("#confirm:disabled")
    page.click("#option--reboot")
    page.wait("#plan", "ran adopt a --new --reboot --dry-run")

    page.wait("#domain").send_keys(Keys.DOWN)
    page.wait("#plan", "ran adopt b --dry-run")
    assert not page.find_all(":checked[type=checkbox]")
    page.click("button", "More options")
    page.click("#option--save")
    page.click("#confirm")
    page.wait(".job", "Adopt b: doneran adopt b --save")


def test_handover_warns_of_nat(page, cluster):
    cluster.set(network={"state": "host-only", "reason": "it ends at node3"})
    page.open()
    choose(page, "Hand over")
    page.wait(".plan-warning", "It ends at node3")
    assert not page.find_all("[role=dialog]", "connections")


def test_refusal_is_checked_again(page, cluster):
    cluster.replace("""backup*)
        cd "$3" 2>&- || { echo 'kemarictl: no such directory'; exit 1; }
        echo "in $PWD";;""")
    page.open()
    choose(page, "Back up")
    page.type("#directory", f"/run/{HOSTILE}")
    page.wait("#command", "onerror")
    page.wait("#plan", "no such directory")
    page.wait("#directory").send_keys("\n")
    Path("/run", HOSTILE).mkdir()
    page.wait("#confirm:enabled")
    assert not page.find_all(".job")
    page.wait("#directory").send_keys("\n")
    page.wait(".job", f"Back up vm0: donein /run/{HOSTILE}")


# ---- Jobs

def test_jobs_have_a_time_and_leave_room(page, cluster, built_page):
    cluster.replace("""
        fail) seq 100; exit 1;;
        die) echo Copying; kill -9 $$;;""")
    page.open()
    top = page.wait("#vms").rect["y"]
    for command in "die", *["fail"] * 8:
        run(built_page / "usr/libexec/cockpit-kemari/jobs", "start", command,
            command)
    wait_for("all jobs", lambda: len(page.find_all(".job", ": failed")) == 8,
             60)
    assert page.find_all(".job", "was killed. Its last line: Copying")
    assert len(page.find_all(".job time", ":")) == 9
    assert len(page.find_all(".job pre")) == 1
    assert page.wait("#vms").rect["y"] - top < 250
    page.click("[aria-label='Close die']")
    page.wait_gone(".job", "die")


# ---- Access

def test_reader_has_the_doctor_and_no_action(page):
    page.open("users")
    page.wait(f"{ROW} .state", "Protected")
    assert not page.find_all("#doctor button")
    page.open("kemari-readers")
    page.click("button", "Run doctor")
    page.wait("#doctor li", "stands")
    assert not page.find_all("button", "Adopt")
    assert not page.find_all("[aria-label^=Actions], [aria-label^=Drain]")


def test_click_follows_a_button_that_moves(browser):
    browser.driver.get(
        "data:text/html,<button onmousedown=\"this.style.marginTop='99px'\" "
        "onclick=\"this.id='hit'\">x</button>")
    browser.click("button")
    assert browser.find_all("#hit")


# ---- The build

@pytest.mark.parametrize("node, finding", [
    ("echo v25.9.0", "found Node.js v25.9.0"),
    ("exit 127", "Node.js is missing")], ids=["old", "missing"])
def test_build_needs_a_current_nodejs(built_page, fake_command, workdir, node,
                                      finding):
    """`built_page` has filled the cache, so npm itself is not run."""
    fake_command("node", node)
    assert f"{finding}: the page needs Node.js 26" in run(
        build.TOP / "cockpit/build", workdir / "page", status=1)
