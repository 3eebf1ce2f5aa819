# SPDX-License-Identifier: GPL-2.0-or-later
"""Faults of the guest's network and of the nodes' MTU.

See docs/design/failover.md.
"""

import signal
import time
from pathlib import Path

import pytest

from kmrtest.lab import base, cluster, detector, faults, net, pacemaker, pair
from kmrtest.lab.client import mac
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import wait_for

pytestmark = [
    pytest.mark.parallel, pytest.mark.reuse_lab,
    pytest.mark.disks("replicated"),
    pytest.mark.lab(
        why="kemarid must notice these faults without kemari-mced, and long "
            "timeouts let this file run beside others",
        mced=False, token_ms=10000,
        settings="[timeouts]\nheartbeat_ms = 2000\nstream_ms = 6000\n"
                 "takeover_delay_ms = 5000\n")]

VOTER = "node3"
TIMEOUT_S = 120
DETECTION_TIMEOUT_S = 20


class NetworkVM(ProtectedVM):
    """Runs on node1 and node2."""

    def create(self, command):
        super().create([*command, "--disabled"])
        pair.shell(VOTER, f"pcs constraint location add two-hosts vm0-clone "
                   f"{VOTER} -- -INFINITY resource-discovery=never")
        pacemaker.enable()

    def start_client(self):
        wait_for("a status without warnings", lambda: cluster.in_node(
            VOTER, "kemarictl", "status", "vm0").returncode == 0,
            TIMEOUT_S, 0.5)
        super().start_client(first_s=TIMEOUT_S)
        pacemaker.wait_promoted(self.primary)

    def verify(self):
        """Allows for an owner that has no uplink, and so sends no frame."""
        self.client.verify()
        senders = [run[0] for run in detector.owners_seen(
            frame for frame in detector.all_frames(mac("vm0"))
            if frame[0] >= self.since_us)]
        assert senders in ([self.primary], [self.primary, self.standby]), \
            "the guest ran twice"

    def assert_serves_on(self, node):
        wait_for(f"the guest on {node}", lambda: pair.primary() == node,
                 TIMEOUT_S / 2, 0.25)
        self.client.wait_for_answers(timeout=TIMEOUT_S)

    def new_events(self):
        return [event for event in pair.events()
                if event["mono_us"] >= self.since_us]


@pytest.fixture
def vm_class():
    return NetworkVM


def voter_status():
    return pair.status(nodes=[VOTER]) or {}


def wait_for_network(state):
    wait_for(f"the network state {state}",
             lambda: voter_status().get("network", {}).get("state") == state,
             DETECTION_TIMEOUT_S, 0.2)


def fdb(*words):
    """Shows or changes the switch's forwarding database."""
    return base.run([*net.namespace("switch"), "bridge", "fdb", *words]).stdout


def announcements(node):
    rarp = bytes.fromhex("ff" * 6 + mac("vm0").replace(":", "") + "8035")
    return Path(base.RECORDS, f"guest-{node}.pcap").read_bytes().count(rarp)


def test_stalled_kemarid_raises_no_alarm(vm):
    wait_for_network("ok")
    for node in vm.standby, vm.primary:
        faults.signal_service(node, "kemarid", signal.SIGSTOP)
        time.sleep(4)  # Lost probes are noticed sooner.
        faults.signal_service(node, "kemarid", signal.SIGCONT)
    assert_kemarictl(VOTER, "doctor", None, "both nodes are on its network")
    assert not [each for each in vm.new_events() if each["from"] == "network"]


def test_standby_without_uplink_allows_only_takeover(vm):
    fault = f"the standby has no network on {vm.standby}: br-guest"
    net.cut(vm.standby, "guest")
    wait_for_network("standby-down")
    assert_kemarictl(VOTER, "status", 1, "0 of 1 VMs protected")
    assert_kemarictl(VOTER, "metrics", 0, 'kemari_vm_network_fault{vm="vm0"} 1')
    assert_kemarictl(VOTER, "drill vm0", 1, fault)
    assert_kemarictl(VOTER, "handover vm0", 1, fault)
    assert_kemarictl(VOTER, "takeover vm0", 0)
    wait_for("the takeover", lambda: any(
        event["node"] == vm.standby and event["from"] == "TAKING_OVER"
        for event in vm.new_events()), TIMEOUT_S, 0.5)
    vm.assert_serves_on(vm.primary)
    net.heal(vm.standby, "guest")


def test_drain_waits_while_standby_is_on_wrong_vlan(vm):
    port = net.port_name(vm.standby, "guest")
    net.ip_batch("switch", [f"link set {port} nomaster"])
    wait_for_network("separate")
    assert_kemarictl(VOTER, "doctor", 1, "is not the same network")
    assert_kemarictl(VOTER, "drill vm0", 1, "is not the same network")
    pair.on(VOTER, "crm_standby", "-N", vm.primary, "-v", "on")
    pair.wait_for_output(VOTER, "crm_mon -1R", "Demoting")
    time.sleep(2)  # A handover would have begun by now.
    vm.assert_serves_on(vm.primary)

    net.ip_batch("switch", [f"link set {port} master br-guest"])
    vm.assert_serves_on(vm.standby)
    pair.on(VOTER, "crm_standby", "-N", vm.primary, "-D")


STP = "ip link set br-guest type bridge"
NOT_FORWARDING = "state l"  # The port is listening or learning.


def test_protect_waits_for_stp_on_the_uplink(vm):
    pair.shell(vm.standby, f"{STP} forward_delay 800; {STP} stp_state 1; "
               "ip link set guest down; ip link set guest up")
    wait_for_network("blocked")
    assert_kemarictl(VOTER, "protect vm0", 0, "is protected")
    assert NOT_FORWARDING not in pair.shell(vm.standby, "bridge link")
    pair.shell(vm.standby, f"{STP} stp_state 0; {STP} forward_delay 0")


def test_new_standby_forwards_at_once_with_stp(vm):
    """STP would block its port for a minute. It still delays other ports."""
    old = voter_status()["standby"]["instance"]
    pair.shell(vm.standby, f"{STP} forward_delay 3000; {STP} stp_state 1; "
               "ip link add other up master br-guest type veth peer far; "
               "ip link set far up")
    faults.signal_qemu(vm.standby)
    wait_for("a new standby", lambda: (
        (status := voter_status()).get("state") == "protected"
        and status["standby"]["instance"] != old), TIMEOUT_S, 0.5)
    wait_for_network("ok")
    assert NOT_FORWARDING in pair.shell(vm.standby, "bridge link | grep other")
    assert "stp_state 1" in pair.shell(vm.standby, "ip -d link show br-guest")
    faults.signal_qemu(vm.primary)
    vm.assert_serves_on(vm.standby)
    pair.shell(vm.standby, f"{STP} stp_state 0; {STP} forward_delay 0; "
               "ip link del other")


def test_doctor_finds_wrong_mtu(vm):
    assert_kemarictl(VOTER, "doctor --here", None, "ok       MTU")
    net.ip_batch(VOTER, ["link set repl mtu 9000"])
    assert_kemarictl(VOTER, "doctor --here", None,
                     "packets of 9000 bytes do not reach 10.77.2.11")
    net.ip_batch(VOTER, ["link set repl mtu 1500"])


def test_doctor_and_check_find_missing_bridge(vm):
    net.ip_batch(VOTER, ["link set br-guest down"])
    assert_kemarictl(VOTER, "doctor --here", None, "or it is down")
    net.ip_batch(VOTER, ["link set br-guest name br-other"])
    assert_kemarictl(VOTER, "doctor --here", None, "has no bridge br-guest")
    assert_kemarictl(VOTER, "check /etc/kemari/vm0.xml", None,
                     "there is no bridge br-guest")
    net.ip_batch(VOTER, ["link set br-other name br-guest up"])


def test_standby_that_alone_misses_heartbeats_does_not_take_over(vm):
    """corosync's packets pass, or one of the nodes would be fenced."""
    host = 10 + base.number_of(vm.primary)
    generation = voter_status()["generation"]
    pair.on(vm.standby, "nft",
            "table ip deaf { chain in { type filter hook input priority 0; "
            f"ip saddr {base.address('cluster', host)} udp dport 49364 drop; "
            f"ip saddr {base.address('repl', host)} drop; }}; }}")
    wait_for("a new record",
             lambda: voter_status().get("generation", 0) > generation,
             TIMEOUT_S, 0.5)
    vm.assert_serves_on(vm.primary)
    pair.on(vm.standby, "nft", "delete table ip deaf")


def test_guest_is_announced_until_stalled_primary_is_dead(vm):
    """Whether a primary that wakes up sends a last frame is a race.

    So the test itself does to the switch what that frame would do.
    """
    def mislead_switch():
        fdb("replace", mac("vm0"), "dev", net.port_name(vm.primary, "guest"),
            "master", "dynamic")
        return announcements(vm.standby)

    def wait_for_correction(before):
        entry = f"{mac('vm0')} dev {net.port_name(vm.standby, 'guest')} "
        wait_for("an announcement to correct the switch",
                 lambda: announcements(vm.standby) > before and entry in fdb(),
                 DETECTION_TIMEOUT_S, 0.2)

    def is_quiet():
        before = announcements(vm.standby)
        time.sleep(3)
        return announcements(vm.standby) == before

    faults.signal_qemu(vm.primary, signal.SIGSTOP)
    faults.signal_service(vm.primary, "kemarid", signal.SIGSTOP)
    wait_for("the takeover", lambda: pair.primary([vm.standby]) == vm.standby,
             TIMEOUT_S, 0.2)
    time.sleep(3)  # QEMU's own announcements take less than a second.
    wait_for_correction(mislead_switch())

    before = mislead_switch()
    faults.signal_service(vm.primary, "kemarid", signal.SIGCONT)
    wait_for_correction(before)
    wait_for("the announcements to end", is_quiet, TIMEOUT_S)
    vm.assert_serves_on(vm.standby)


def test_guest_without_uplink_moves_to_yellow_node(vm, lab):
    lab.discard()  # kemari-mced keeps the node yellow for an hour.
    # Without a source of hardware events, the node's health would be unknown.
    pair.shell(vm.standby, "touch /run/no-records; kemari-mced -f "
               "--source /run/no-records >/var/log/kemari-mced.out 2>&1 &")
    pair.wait_for_output(VOTER, "kemarictl health", "green")
    net.cut(vm.standby, "guest")
    pair.wait_for_output(VOTER, "kemarictl health", "yellow")
    net.cut(vm.primary, "guest")
    wait_for_network("primary-down")
    assert_kemarictl(VOTER, "status vm0", 2,
                     f"the guest has no network on {vm.primary}")
    time.sleep(5)  # After a shorter outage, the node would be green again.
    net.heal(vm.standby, "guest")
    vm.assert_serves_on(vm.standby)
    net.heal(vm.primary, "guest")
