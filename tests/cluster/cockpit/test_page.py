# SPDX-License-Identifier: GPL-2.0-or-later
"""The page in Chromium, served by Cockpit on node3. Guests are boot sectors."""

import contextlib
import html
import uuid

import pytest

from kmrtest import build, firefox
from kmrtest.lab import (base, cluster, cockpit, configure, disks, faults,
                         health, ledger, net, pair, site, spares)
from kmrtest.wait import assert_stays, now_us, wait_for

pytestmark = [
    pytest.mark.reuse_lab, pytest.mark.parallel,
    pytest.mark.lab(
        why="a browser on the same cores must not cause a failover",
        token_ms=5000,
        settings="[timeouts]\nheartbeat_ms = 3000\nstream_ms = 10000\n"
                 "[replication]\ncheckpoint_interval_ms = 1000\n"),
]

NODE = "node3"
VM = "small0"
ROW = f"[data-vm={VM}]"
UNFINISHED = "[data-condition=operation-unfinished]"
MAX_AGE_S = 10
HOSTILE = "<img src=x onerror=alert(1)>$(id);'"
PREALLOCATED = "<memoryBacking><allocation mode='immediate'/></memoryBacking>"
# Only these parts say something about the present.
CLAIMS = ":is(#verdict, #hosts, .state) [aria-label=ok], .mark"
SPAWN = """cockpit.spawn(arguments[0], {superuser: arguments[1], err: "out"})
    .then(() => "done", error => error.problem ?? "failed").then(arguments[2])
"""
AUDIT = """;axe.run().then(result => arguments[0](result.violations.flatMap(
    rule => rule.nodes.map(node => `${rule.id}: ${node.html}`))))"""


def deploy():
    vms = site.Site()
    vms.add(1)
    return vms


@pytest.fixture
def vms(lab):
    return lab.once(deploy)


@pytest.fixture
def npm(lab):
    return lab.once(cockpit.install_page, NODE)


@pytest.fixture
def server(lab, vms, npm):
    return lab.once(cockpit.Cockpit, NODE)


@pytest.fixture
def page(browser, server, vms, final_check):
    """The administrator's page. No guest may reboot, and no script fail."""
    def check_console():
        assert not [line for line in browser.console() if "/kemari/" in line]

    vms.wait_protected()
    if not (browser.driver.current_url.startswith(server.url)
            and browser.find_all("button", "Adopt a VM")):
        browser.log_in(server, "kemari")
    wait_protected(browser)
    since_us = now_us()
    final_check(lambda: vms.assert_intact(since_us, "node2"))
    final_check(check_console)
    return browser


def wait_protected(page):
    page.wait("#verdict [aria-label=ok]")
    page.wait(f"{ROW} .state", "Protected")


def assert_claims_nothing(page, headline):
    page.wait("h1", headline)
    assert not page.find_all(CLAIMS)
    assert not page.find_all("#verdict, .state", "rotected")
    assert page.find_all("button:disabled", "Adopt a VM")


def choose(page, action):
    page.click(f"[aria-label='Actions for {VM}']")
    page.click("[role=menuitem]", action)


def result(page):
    """Waits for the end of the only job, dismisses it, and returns its text."""
    close = ".job [aria-label^=Close]:not(.invisible)"
    page.wait(close, timeout=300)
    text = page.wait(".job").text
    page.click(close)
    return text


def confirm(page):
    page.click("#confirm")
    return result(page)


def move_to(node):
    """Runs the guest on `node`, if need be by way of a drain."""
    if node not in (sides := pair.sides(VM)):
        pair.on(NODE, "kemarictl", "drain", sides[1])
        pair.on(NODE, "kemarictl", "protect", VM)
        pair.on(NODE, "kemarictl", "drain", sides[1], "--cancel")
    if sides[0] != node:
        pair.on(NODE, "kemarictl", "drill", VM)


@contextlib.contextmanager
def wrapped(command, script):
    """Runs `script` before each `kemarictl COMMAND` of the page's node."""
    faults.install_wrapper(
        NODE, "kemarictl", f'#!/bin/sh\nif [ "$1" = {command} ]; then\n'
        f'{script}\nfi\nexec /usr/bin/kemarictl "$@"')
    yield
    pair.on(NODE, "rm", "/usr/local/sbin/kemarictl")


def test_unfinished_operation_is_shown(page):
    pair.on(NODE, "cibadmin", "--create", "--scope=resources", "--xml-text",
            f"<template id='kemari-operation-{VM}' class='ocf' type='vm' "
            "provider='kemari' description='16%0Agrow%0Anode1%0A%0A"
            f"kemarictl grow {VM} vda 1G'/>")
    page.wait(UNFINISHED, f"kemarictl grow {VM} vda 1G")
    assert not page.find_all("#verdict [aria-label=ok]")
    pair.shell(NODE, f"kemarictl cancel {VM}")
    wait_protected(page)
    assert not page.find_all(UNFINISHED)


def test_vanished_host_is_shown_without_reload(page):
    move_to("node1")
    _, standby = pair.sides(VM)
    page.wait("[data-host=node1] .loss", "1 VM would continue")
    page.driver.execute_script("window.notReloaded = true")
    faults.vanish("node1")
    page.wait("[data-host=node1]", "Offline")
    page.wait(f"{ROW} [data-lane={standby}]", "Primary")
    page.wait(f"[data-host={standby}] .loss", "Quorum would be lost")
    page.wait(f"{ROW} .state [aria-label=warning]")
    page.wait("[data-host=node1] .action")
    page.wait("#events [aria-label=critical], #events [aria-label=warning]")
    assert not page.find_all("#verdict [aria-label=ok]")
    faults.repair()
    wait_protected(page)
    assert page.driver.execute_script("return window.notReloaded")


# ---- Actions

@pytest.mark.ci
def test_handover(page):
    primary, standby = pair.sides(VM)
    choose(page, "Hand over")
    page.wait("[role=dialog]", f"from {primary} to {standby}")
    page.click("button", "Cancel")
    assert pair.sides(VM) == (primary, standby)
    choose(page, "Hand over")
    assert f"Hand over {VM}: done" in confirm(page)
    page.wait(f"{ROW} [data-lane={standby}]", "Primary")


def test_handover_in_firefox(server, vms, tmp_path):
    vms.wait_protected()
    with firefox.running(tmp_path) as page:
        page.log_in(server, "kemari")
        wait_protected(page)
        test_handover(page)
        test_doctor_and_plots(page)


def test_verify(page):
    choose(page, "Verify")
    assert "the replicas are equal" in confirm(page)


def test_backup(page):
    move_to(NODE)
    pair.on(NODE, "mkdir", "/var/a b")
    choose(page, "Back up")
    page.type("#directory", "/proc/none")
    page.wait("#command", "/proc/none")
    page.wait("#plan", "This is not possible")
    page.type("#directory", "/var/a b")
    page.wait("#plan", f"would be lost with {NODE}")
    page.click("#option--local")
    assert f"Back up {VM}: done" in confirm(page)
    assert list(disks.live_path(NODE, "/var/a b").glob(f"{VM}/*/*.qcow2"))


def test_drain(page, vms):
    node, _ = pair.sides(VM)
    page.click(f"[aria-label='Drain {node}']")
    page.wait("[role=dialog]", f"{VM} moves to")
    assert f"Drain {node}: done" in confirm(page)
    vms.wait_protected(without=node)
    page.wait(f"[data-host={node}]", "Drained")
    page.click(f"[aria-label='Resume {node}']")
    assert "back in service" in confirm(page)


def test_cancel_drain(page):
    """The command waits for an answer on another node's terminal."""
    primary, standby = pair.sides(VM)
    third, = set(base.nodes()) - {primary, standby}
    configure.kemarid(third, "[node]", "vm_memory_mib = 1")
    wait_for("the obstacle", lambda: pair.status(VM)["spare_plan"]["reason"],
             60)
    with cluster.spawn("node1", "script", "-qec", f"kemarictl drain {standby}",
                       "/dev/null") as drain:
        page.wait(f"[data-host={standby}]", "Draining")
        page.click("button", "Cancel drain")
        assert "back in service" in confirm(page)
        assert any("Canceled by" in line for line in drain.stdout)
    configure.kemarid(third)
    page.wait(f"[data-host={standby}]", "Online")
    assert pair.sides(VM) == (primary, standby)


def test_spare(page):
    spares.configure_all(f"[replication {VM}]", "spare = yes")
    node = spares.wait(vm=VM)["spare"]["node"]
    page.wait(f"[data-lane={node}] .mark.spare", "Spare")
    page.click(f"{ROW} [aria-label=Details]")
    page.wait(".vm-details", " ms behind")
    page.click(f"{ROW} [aria-label=Details]")
    spares.configure_all()


def test_adoption_outlives_its_session(page, server):
    guest = ledger.LedgerVM("plain")
    guest.define()
    guest.install(NODE)
    guest.qemu_io(NODE, "write 32M 32M")  # Holes would take no time below.
    pair.on(NODE, "sed", "-i", f"s|<vcpu>|{PREALLOCATED}&|", guest.xml)
    pair.shell(NODE, f"virsh define {guest.xml}; virsh start plain")
    page.click("button", "Adopt a VM")
    page.wait("#domain:enabled").send_keys("plain")
    page.wait("[role=dialog]", "cannot be migrated live")
    page.wait("#plan", "This needs your consent")
    page.click("#option--save")
    page.wait("[role=dialog]", "adopt plain --save")
    page.wait("[role=dialog]", "The checks have passed")
    with wrapped("adopt", "echo held; until [ -e /run/go ]; do sleep 1; done"):
        page.click("#confirm")
        page.wait(".job", "held")
        page.driver.get("about:blank")
        wait_for("the session's end",
                 lambda: not pair.output(NODE, "pgrep -x cockpit-bridge"), 120)
        pair.on(NODE, "touch", "/run/go")
    page.log_in(server, "kemari")
    assert "Adopt plain: done" in result(page)
    page.wait("[data-vm=plain] .state", "Protected")
    pair.shell(NODE, "setsid -f kemarictl verify plain --bandwidth=1 "
               "&>/dev/null")
    page.wait("[data-vm=plain] [role=progressbar]:not([aria-valuenow='0'])")
    guest.delete()


def test_doctor_and_plots(page):
    page.click("button", "Run doctor")
    page.click("#doctor button", "passed")
    page.wait("#doctor li", "fencing")
    page.wait("#traffic figcaption", "B/s")
    page.wait("#hold-time figcaption", " ms")


def test_bottleneck_is_named(page):
    net.degrade(pair.roles(VM)[0], "repl", ["delay=100"])
    page.wait("#bottlenecks", f"{VM} waits most for the replication link")
    faults.heal_links()


# ---- Hostile input, and looks

def test_hostile_name_is_only_text(page):
    disks.live_path(NODE, "/run/hostile.xml").write_text(ledger.DOMAIN.format(
        name=html.escape(HOSTILE), uuid=uuid.uuid4(), disks=""))
    pair.on(NODE, "virsh", "define", "/run/hostile.xml")
    page.click("button", "Adopt a VM")
    page.wait("#domain:enabled").send_keys("<img")
    page.wait("[role=dialog]", "The checks have passed")
    assert page.find_all("[role=dialog] h1", HOSTILE)
    assert page.find_all("#plan", HOSTILE)
    assert not page.find_all("img") + page.find_all("pre", "uid=")
    page.click("button", "Cancel")

    pair.on(NODE, "kemarictl", "verify", VM)  # Only the newest events show.
    # The overview has only the ID, so the name has to be put into the answer.
    disks.live_path(NODE, "/run/rename").write_text(f"s/{VM}/{HOSTILE}/g")
    with wrapped("overview",
                 '/usr/bin/kemarictl "$@" | sed -f /run/rename; exit'):
        page.wait("#vms .name", HOSTILE)
        page.wait("#events", HOSTILE)
        assert not page.find_all("img")


def test_hardware_fault_is_shown(page):
    node, = set(base.nodes()) - set(pair.sides(VM))
    faults.systemctl(node, "stop", "kemari-mced")
    with contextlib.closing(health.McedStub(node)) as mced:
        mced.hello()
        mced.report("note", "yellow", HOSTILE)
        page.wait(f"[data-host={node}]", "Degraded")
        page.wait(f"[data-host={node}] .cause", HOSTILE)
        page.click(f"[aria-label='Details of {node}']")
        page.wait(f"[data-host={node}]", "ras:mc_event: not in this kernel")
        mced.hello()
    faults.systemctl(node, "start", "kemari-mced")


@pytest.mark.parametrize("style, width", [("dark", 360), ("dark", 1440),
                                          ("light", 1440)])
def test_accessible_and_fits(page, npm, style, width):
    page.resize(width, 1000)
    page.driver.execute_script(
        "parent.localStorage.setItem('shell:style', arguments[0])", style)
    (page.wait if style == "dark" else page.wait_gone)(".pf-v6-theme-dark")
    page.click(f"{ROW} [aria-label=Details]")
    main = page.wait("main")
    assert main.get_property("scrollWidth") == main.get_property("clientWidth")
    # Only screen readers get the first column's title.
    assert page.wait("#vms thead th > span").value_of_css_property(
        "clip-path") == "inset(50%)"
    assert not page.driver.execute_async_script(
        (npm / "axe-core/axe.min.js").read_text() + AUDIT)


def test_fonts_load(page):
    assert page.driver.execute_async_script("""
        Promise.all([...document.fonts].map(font => font.load())).then(
            fonts => fonts.map(font => font.family), String).then(arguments[0])
        """) == ["Red Hat Text"] * 2 + ["Red Hat Display", "Red Hat Mono"]
    for part, font in ("main", "Red Hat Text"), ("h1", "Red Hat Display"):
        assert font in page.wait(part).value_of_css_property("font-family")


def test_source_is_formatted(npm):
    base.run([npm / ".bin/prettier", "--check", build.TOP / "cockpit/src",
              build.TOP / "cockpit/bundle.js"])


# ---- Old data

def test_hung_kemarictl(page):
    choose(page, "Hand over")
    page.wait("#confirm:enabled")
    with wrapped("overview", "while [ -e $0 ]; do sleep 0.2; done"):
        assert_claims_nothing(page, "out of date")
        assert page.find_all("#confirm:disabled")
    page.click("button", "Cancel")
    wait_protected(page)


def test_silent_host(page):
    """A host that loses its power does not close the connection."""
    bridges = pair.on(NODE, "pgrep", "-x", "cockpit-(ws|bridge)").split()
    pair.on(NODE, "kill", "-STOP", *bridges)
    assert_claims_nothing(page, "out of date")
    pair.shell(NODE, "kill -CONT -1")
    wait_protected(page)


def test_late_answer_is_not_shown(page):
    with wrapped("overview",
                 f'/usr/bin/kemarictl "$@"; exec sleep {MAX_AGE_S + 1}'):
        page.wait("h1", "out of date")
        assert_stays("no claim", lambda: not page.find_all(CLAIMS), MAX_AGE_S)


def test_suspended_tab(page):
    page.driver.execute_script("""document.addEventListener("resume", () =>
        window.atResume = document.querySelector("h1").textContent)""")
    for state in "frozen", "active":
        page.driver.execute_cdp_cmd("Page.setWebLifecycleState",
                                    {"state": state})
    assert "out of date" in wait_for("the tab to resume", lambda: (
        page.driver.execute_script("return window.atResume")), 60)
    # Chromium has closed that tab's connection, and leaves it hidden.
    page.driver.switch_to.new_window("tab")


def test_no_kemarid(page):
    faults.systemctl(NODE, "stop", "kemarid")
    assert_claims_nothing(page, "no kemarid is running")
    assert page.find_all("#verdict code", "systemctl start kemarid")
    faults.systemctl(NODE, "start", "kemarid")
    wait_protected(page)


@pytest.mark.ci
def test_unprivileged_user_can_only_look(browser, server):
    browser.log_in(server, "kemari", cockpit.VIEWER)
    wait_protected(browser)
    sides = pair.sides(VM)
    browser.wait("#verdict", "need administrative access")
    assert not browser.find_all("[aria-label^=Actions], [aria-label^=Drain], "
                                "#verdict button, #doctor button")
    for program in (["kemarictl"],
                    ["/usr/libexec/cockpit-kemari/jobs", "start", "title"]):
        for access, outcome in ("try", "failed"), ("require", "access-denied"):
            assert browser.driver.execute_async_script(
                SPAWN, [*program, "handover", VM], access) == outcome
    assert pair.sides(VM) == sides


def test_stop_and_start(browser, server, vms, lab):
    lab.discard()  # The other tests expect a guest that has booted once.
    browser.log_in(server, "kemari")
    wait_protected(browser)
    choose(browser, "Stop")
    browser.wait("#plan", "shuts down, and stays off")
    assert f"{VM} is stopped" in confirm(browser)
    browser.wait(f"{ROW} code", f"kemarictl start {VM}")
    choose(browser, "Start")
    assert f"Start {VM}: done" in confirm(browser)
    wait_protected(browser)


def test_no_quorum_and_then_no_host(browser, server, vms, lab):
    lab.discard()
    vms.wait_protected()
    browser.log_in(server, "kemari")
    move_to(NODE)
    wait_protected(browser)
    faults.blackout("node1", "node2")
    browser.wait("h1", "no quorum")
    browser.wait(f"{ROW} .state", "Unknown")
    browser.wait("[data-condition=votes-missing]", "look there first")
    assert browser.find_all("button:disabled", "Adopt a VM")
    faults.vanish(NODE)
    browser.driver.switch_to.default_content()
    browser.wait("body", "Disconnected")


@pytest.mark.lab(why="the page's node has no hypervisor", vote_only=NODE)
def test_page_on_a_vote_only_node(lab, guest, npm, browser):
    pair.shell(NODE, f"pcs constraint location add voter 'regexp%.*' {NODE} "
               "-- -INFINITY resource-discovery=never")
    guest.deploy()
    browser.log_in(lab.once(cockpit.Cockpit, NODE), "kemari")
    browser.wait(f"[data-vm={guest.name}] .state", "Protected")
    browser.wait("#hosts dd", "Only votes")
    assert len(browser.find_all("#hosts button", "Drain")) == 2
