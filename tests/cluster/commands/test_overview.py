# SPDX-License-Identifier: GPL-2.0-or-later
"""The overview, and the other commands on which a dashboard relies."""

import signal

import pytest

from kmrtest import schema
from kmrtest.lab import admin, cluster, faults, pair
from kmrtest.lab.admin import predicted_effects as effects
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.disks("replicated"),
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

NOBODY = "setpriv --reuid=nobody --regid=nogroup --clear-groups"
DOMAIN = ("<domain type='qemu'><name>a &lt;b&gt;</name><memory>65536</memory>"
          "<os><type>hvm</type></os></domain>")


def wait_overview(node, condition, user=""):
    def matching():
        now = schema.parse("overview", pair.shell(
            node, f"{user} kemarictl overview --output-as=json"))
        print(now["summary"], states(now), effects(now))
        return condition(now) and now

    return wait_for("the expected overview", matching, 120, 1)


def states(overview):
    return {each["name"]: each["state"]
            for each in overview["hosts"] + overview["pairs"]}


def test_healthy_cluster(vm):
    now = wait_overview(vm.third, lambda now: now["verdict"] == "ok")
    assert effects(now) == {vm.primary: "takeover", vm.standby: "loses-standby"}
    assert all(host["loss"]["quorate"] and host["hardware"]
               for host in now["hosts"])
    assert "boot" in [incident["kind"] for incident in now["incidents"]]
    assert_kemarictl(vm.third, "overview", 0, "1 VM would lose the standby")
    for command in ("health", "events", "doctor", "doctor --here",
                    "fence --list", "status --backups"):
        words = command.split()
        assert schema.parse(words[0], cluster.in_node(
            vm.third, "kemarictl", *words, "--output-as=json").stdout)

    wait_for("statistics from another node", lambda: any(
        each["stream"]["hold_us"]["max"] and each["stream"]["bytes"]
        for each in pair.kemarictl(vm.third, "streams")["pairs"]), 60, 1)
    assert_kemarictl(vm.third, "streams", 0, f"GiB  {vm.primary}")
    assert_kemarictl(vm.primary, "status vm0", 0, "hold      p50")
    cost = wait_for("the cost on a third node", lambda: pair.status(
        nodes=[vm.third])["cost"], 60, 1)
    assert cost["bytes_per_s"] > 0 and cost["link_mbit"] == 10000
    assert_kemarictl(vm.third, "status vm0", 0, "% of the link; frozen ")

    pair.shell(vm.standby, f'virsh define <(echo "{DOMAIN}")')
    assert pair.kemarictl(vm.standby, "domains")["domains"] == [
        {"name": "a <b>", "vm": "a_b.5e7342fd", "running": False}]
    pair.on(vm.standby, "virsh", "undefine", "a <b>")


def test_unprivileged_user_can_only_look(vm):
    node = vm.third
    wait_overview(node, lambda now: now["problem"] == "not-published", NOBODY)
    pid = pair.shell(node, "kemarictl overview --publish &>/dev/null & echo $!")
    wait_overview(node, lambda now: now["counts"]["protected"] == 1, NOBODY)
    for command in "handover vm0", f"drain {vm.primary}", "streams":
        refusal = pair.output(node, f"{NOBODY} kemarictl {command}")
        assert "need root" in refusal or "as root" in refusal
    pair.shell(node, f"kill {pid}")
    now = wait_overview(node, lambda now: now["problem"] == "stale", NOBODY)
    assert (now["verdict"], now["pairs"]) == ("unknown", [])


def test_drain(vm):
    drain = f"drain {vm.primary}"
    assert_kemarictl(vm.third, "drain nonesuch", 1, "no such node")
    assert_kemarictl(vm.third, f"{drain} --dry-run", 0,
                     f"vm0 moves to {vm.standby}")
    assert_kemarictl(vm.primary, "unprotect vm0 --for 10m", 0)
    wait_overview(vm.third, lambda now: effects(now) == {vm.primary: "down"})
    assert_kemarictl(vm.third, drain, 1, "vm0 is not protected")
    assert states(pair.kemarictl(vm.third, "overview"))[vm.primary] == "online"

    assert_kemarictl(vm.third, "protect vm0", 0)
    assert_kemarictl(vm.third, drain, 0, "is drained")
    assert not pair.on(vm.primary, "virsh", "list", "--name").strip()
    wait_overview(vm.third, lambda now: states(now)[vm.primary] == "standby")
    assert_kemarictl(vm.third, f"{drain} --cancel", 0, "back in service")
    wait_overview(vm.third, lambda now: states(now)[vm.primary] == "online")
    vm.assert_recovers()


def test_canceled_drain_names_a_node_that_is_off(vm):
    assert_kemarictl(vm.primary, f"drain {vm.third}", 0, "is drained")
    faults.vanish(vm.third)
    wait_overview(vm.primary,
                  lambda now: states(now)[vm.third] in ("unclean", "offline"))
    with cluster.spawn(vm.primary, "kemarictl", "drain", vm.third,
                       "--cancel") as cancel:
        assert any("is not in service" in line for line in cancel.stdout)
        faults.repair()
    vm.assert_recovers()


def test_simultaneous_drains_end_no_guest(vm):
    drains = {node: cluster.spawn(node, "kemarictl", "drain", node)
              for node in (vm.primary, vm.standby, vm.third)}
    printed = "".join(drain.communicate()[0] for drain in drains.values())
    assert printed.count("is in standby mode") == 1, printed
    for node in drains:
        assert_kemarictl(node, f"drain {node} --cancel", 0)
    vm.assert_recovers()


def test_hung_kemarid_is_not_shown_as_protected(vm):
    # Pacemaker would otherwise recover the node whose monitor hangs.
    admin.pcs("property set maintenance-mode=true")
    faults.signal_service(vm.standby, "kemarid", signal.SIGSTOP)
    wait_overview(vm.standby, lambda now: now["problem"] == "no-answer")
    now = wait_overview(vm.third,
                        lambda now: states(now)[vm.standby] == "unreachable")
    assert states(now)["vm0"] != "protected"
    assert_kemarictl(vm.third, "status", None, "0 of 1 VMs protected")
    faults.signal_service(vm.standby, "kemarid", signal.SIGCONT)
    pair.wait_protected()
    admin.pcs("property set maintenance-mode=false")
    vm.assert_recovers()


def test_dead_kemarid_is_not_shown_as_protected(vm):
    faults.systemctl(vm.standby, "stop", "kemarid")
    wait_overview(vm.standby, lambda now: now["problem"] == "no-kemarid")
    wait_overview(vm.third, lambda now: states(now)["vm0"] == "unknown")
    assert_kemarictl(vm.third, "status", 1, "0 of 1 VMs protected")
    faults.systemctl(vm.standby, "start", "kemarid")
    vm.assert_recovers()


@pytest.mark.disks("shared")
def test_shared_disks_need_fencing(vm):
    wait_overview(vm.third, lambda now: effects(now) == {
        vm.primary: "waits-for-fencing", vm.standby: "loses-standby"})
    assert_kemarictl(vm.primary, "unprotect vm0 --for 10m", 0)
    wait_overview(vm.third, lambda now: effects(now) == {vm.primary: "reboots"})
    assert_kemarictl(vm.primary, "protect vm0", 0)


def test_loss_of_quorum_is_predicted(vm):
    faults.vanish(vm.third)
    now = wait_overview(vm.primary,
                        lambda now: states(now)[vm.third] == "unclean")
    assert now["verdict"] == "warning"
    assert effects(now) == {vm.primary: "waits", vm.standby: "waits"}
    assert_kemarictl(vm.primary, "overview", 0, "quorum would be lost")

    faults.vanish(vm.standby)
    now = wait_overview(vm.primary, lambda now: now["problem"] == "no-quorum")
    assert (now["verdict"], states(now)["vm0"]) == ("critical", "unknown")
    assert pair.status(nodes=[vm.primary])["state"] == "holding"
    faults.repair()
    pair.wait_protected()


@pytest.mark.lab(why="the cluster has no third vote", nodes=2)
def test_prediction_for_two_nodes(vm):
    hosts = vm.primary, vm.standby
    for votes, effect in (0, "waits"), (1, "waits-for-fencing"):
        for node in hosts:
            pair.on(node, "sed", "-i", f"s/two_node:.*/two_node: {votes}/",
                    "/etc/corosync/corosync.conf")
        admin.run("corosync-cfgtool -R")
        admin.wait_for_prediction(dict.fromkeys(hosts, effect))
        assert votes or "[two-nodes]" in pair.output(
            vm.primary, "kemarictl status vm0")
    faults.power_off(vm.primary)
    vm.assert_fenced_before_takeover()
