# SPDX-License-Identifier: GPL-2.0-or-later
"""Hosts lose their power, and so do their fence devices."""

import pytest

from kmrtest.component import cases
from kmrtest.lab import faults, ledger
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]


@cases("role", primary="primary", standby="standby")
def test_guest_is_unknown_without_quorum(site, role):
    survivor = getattr(site, role)
    peer, = {site.primary, site.standby} - {survivor}
    screen = site.screen(survivor)
    faults.vanish(site.third)
    screen.asks_for("no-next-standby", "warning", site.third, "offline")
    faults.vanish(peer)
    screen.asks_for("no-quorum", "critical", site.third, peer)
    held, = screen.json("overview")["pairs"]
    votes, = (each for each in held["diagnosis"]
              if each["id"] == "votes-missing")
    assert (held["state"], votes["command"]) == ("unknown", "")
    assert f"off, run on {survivor}: kemarictl force-quorum" in votes["text"]
    faults.repair()


def test_first_seconds_after_a_power_cut(site):
    """Corosync keeps the dead host for a while, and Pacemaker even longer."""
    screen, texts = site.screen(site.standby), []

    def is_over():
        texts.append(screen.run(f"kemarictl status {site.guest.name}").stdout)
        return "no-next-standby" in texts[-1] and \
            f"({site.standby} -> {site.third})" in texts[-1]

    faults.vanish(site.primary)
    wait_for("a new standby", is_over, 120, 0.05)
    print(*dict.fromkeys(texts), sep="\n")
    for text in texts:
        assert "kemarid-missing" not in text
        if f"({site.standby}" in text:
            assert f"on {site.primary} is in use" not in text
        assert "standby-awaited" not in text or "its node stopped" not in text
    assert f"(missing: {site.primary})" in \
        screen.run("kemarictl overview").stdout.splitlines()[0]
    faults.repair()


def follow_other(screen, identifier):
    """Runs the command of a condition that is not the root cause."""
    vm, = screen.json("overview")["pairs"]
    condition, = (each for each in vm["diagnosis"] if each["id"] == identifier)
    screen.type(condition)


def test_forced_quorum_while_one_host_stays_off(site):
    screen = site.screen(site.primary)
    faults.vanish(site.third)
    screen.asks_for("no-next-standby", "warning", site.third, "offline")
    faults.vanish(site.standby)
    screen.asks_for("no-quorum", "critical", site.third, site.standby)
    screen.type({"command": f"kemarictl force-quorum {site.guest.name}",
                 "command_node": site.primary})
    site.guest.write(protected=False)

    faults.power_on(site.standby)
    screen.follow("node-not-fenced", "warning")
    screen.asks_for("no-standby-host", "warning", site.third, "offline")
    follow_other(screen, "replica-kept")
    site.guest.write()
    faults.repair()

    def third_replica():
        vm, = screen.json("overview")["pairs"]
        return next((each for each in vm["replicated_disks"]["replicas"]
                     if each["node"] == site.third), None)

    # An earlier test may have left data there, which is then kept, too.
    if wait_for("the third replica", third_replica, 60, 0.5)["kept"]:
        follow_other(screen, "replica-kept")


def test_host_of_an_unprotected_guest_is_lost(site):
    site.guest.kemarictl(site.primary, "unprotect", "--for=1h")
    faults.vanish(site.primary)
    screen = site.screen()
    screen.follow("node-not-fenced", "critical")
    screen.asks_for("no-boot-host", "critical", site.primary, "offline")
    faults.repair()
    site.guest.write(protected=False)
    site.guest.kemarictl(site.third, "protect")
