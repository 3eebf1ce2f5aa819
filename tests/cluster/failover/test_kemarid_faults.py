# SPDX-License-Identifier: GPL-2.0-or-later
"""kemarid keeps working, and tells the truth, while things around it fail."""

import os
import re

import pytest

from kmrtest.component import HANG
from kmrtest.lab import (admin, base, cluster, configure, disks, faults,
                         kemarid, ledger, net, pair)
from kmrtest.lab.backups import edit_xml
from kmrtest.lab.faults import hung
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.wait import assert_stays, now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab, pytest.mark.lab(
    **ledger.LAB_OPTIONS | {
        "why": "Corosync must notice a failure long after the heartbeats",
        "token_ms": 10000, "mced": False})]

SNIFF = """
import socket
udp = socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_UDP)
while b"KMRB" not in udp.recv(100):
    pass"""
TRACE = """read -r pid _ </run/lab/kemarid
strace -e trace=%file -o /run/calls -p $pid & cat; kill $!; wait"""


def wait_reason(guest, code):
    wait_for(f"the reason {code}",
             lambda: guest.status().get("reason_code") == code, 40, 0.5)


def test_hung_audit_log_refuses_the_override(guest):
    guest.deploy()
    guest.stop()
    command = f"force-boot {guest.name} --accept-data-loss"
    pair.shell("node1", "ln -sf /run/hung/log /var/lib/kemari/forced.log")
    with hung("node1", "/run/hung"):
        assert_kemarictl("node1", command, 1, "forced.log: the file system")
    assert_kemarictl("node1", command, 0)
    assert pair.shell("node1", "cat /run/hung/log").count("force-boot") == 1


def test_hung_replica_is_named(guest):
    guest.deploy()
    with hung("node2", guest.directory):
        wait_reason(guest, "standby-storage")
        assert_kemarictl("node2", f"status {guest.name}", 1, "cannot reach")
    wait_reason(guest, "other")
    guest.write()


def test_hung_primary_does_not_hide_the_hung_standby(guest):
    guest.deploy()
    with hung("node2", guest.directory):
        wait_reason(guest, "standby-storage")
        with hung("node1", guest.directory):
            wait_reason(guest, "storage")
            for command in f"protect {guest.name}", "drain node1 --dry-run":
                assert_kemarictl("node1", command, 1, "cannot reach")
    guest.write()


def test_new_standby_does_not_inherit_a_detached_mount(guest):
    guest.deploy()
    with cluster.spawn("node2", "sh", "-ec", HANG + " || true",
                       guest.directory) as mount:
        assert mount.stdout.readline()
        wait_reason(guest, "standby-storage")
        pair.on("node2", "umount", "-icl", guest.directory)
        since_us = now_us()
        guest.kill("node2")
        guest.wait("to get a new standby", lambda: pair.transitions(
            since_us, "PROTECTED", vm=guest.name))
        wait_reason(guest, "other")
        assert_kemarictl("node1", f"drill {guest.name}", 0)
        guest.write()


def test_check_gives_up_on_a_hung_image(guest):
    guest.deploy()
    with hung("node3", guest.directory):
        assert_kemarictl("node3", f"check {guest.xml} --disks=replicated", 1,
                         "does not answer")


def test_hung_state_directory_is_a_missing_vote(guest):
    def wait_missing(*nodes):
        guest.wait(f"to lack the votes of {nodes}", lambda: (
            sorted(guest.status()["missing_voters"]) == list(nodes)))

    guest.deploy()
    with hung("node3", "/var/lib/kemari"):
        wait_missing("node3")
        assert_kemarictl("node1", "status", 1, "no vote from node3")
        assert_kemarictl("node1", f"events {guest.name}", 0,
                         "node3 cannot write to /var/lib/kemari")
        with hung("node2", "/var/lib/kemari"):
            wait_missing("node2", "node3")
            guest.kill("node2")
            guest.wait("to hold", lambda: guest.status()["state"] == "holding")
            assert_kemarictl("node1", "status", 2, "no vote from node")
    wait_missing()
    guest.write()


def start_drill(guest):
    """Starts a drill on node3, and writes its pid to /run/drill there."""
    return cluster.spawn(
        "node3", "sh", "-c",
        f"kemarictl drill {guest.name} & echo $! >/run/drill; wait $!")


@pytest.mark.parametrize("logged, text", [
    pytest.param(True, "has stopped meanwhile", id="logged"),
    pytest.param(False, "cannot tell whether", id="kemarid_down")])
def test_drill_reports_a_guest_that_boots_again(guest, logged, text):
    guest.deploy()
    # node1 cannot start a new standby before the kill.
    with hung("node1", "/var/lib/kemari"):
        drill = start_drill(guest)
        guest.wait("to run on node2", lambda: "TAKING_OVER -> DEGRADED"
                   in guest.output("node3", "events", "--verbose"))
        if not logged:
            pair.shell("node3", "kill -STOP $(cat /run/drill)")
            faults.systemctl("node3", "stop", "kemarid")
        guest.kill("node2")
    if not logged:
        guest.write()
        faults.systemctl("node3", "start", "kemarid")
        guest.wait_for_output("node3", "status", "protected")
        pair.shell("node3", "kill -CONT $(cat /run/drill)")
    output = drill.communicate(timeout=ledger.TIMEOUT_S)[0]
    assert drill.returncode == 1 and text in output, output
    assert not logged or "was paused" not in output


def test_drill_may_wait_through_a_restart_of_kemarid(guest):
    guest.deploy()
    faults.systemctl("node1", "stop", "libvirtd")
    guest.kill("node2")
    guest.wait_for_output("node3", "status", "libvirtd on node1")
    drill = start_drill(guest)
    assert drill.stdout.readline()
    pair.shell("node3", "kill -STOP $(cat /run/drill)")
    faults.systemctl("node3", "restart", "kemarid")
    faults.systemctl("node1", "start", "libvirtd")
    guest.wait_protected()
    guest.wait_for_output("node3", "status", "protected")
    pair.shell("node3", "kill -CONT $(cat /run/drill)")
    output = drill.communicate(timeout=ledger.TIMEOUT_S)[0]
    assert drill.returncode == 0 and "was paused" in output, output


def test_metrics_outlast_a_hung_state_directory(guest):
    guest.deploy()
    usage = "\nkemari_state_filesystem_used_ratio "
    assert_kemarictl("node1", "metrics", 0, usage)
    with hung("node1", "/var/lib/kemari"):
        metrics = pair.shell("node1", "timeout 30 kemarictl metrics")
    assert guest.name in metrics and usage not in metrics


def test_main_loop_looks_up_no_image_and_no_state_file(guest):
    """Their file system could begin to hang just before any such call."""
    pair.shell("node1", f"echo {{}} >/var/lib/kemari/{guest.name}.mismatches")
    faults.systemctl("node1", "restart", "kemarid")
    wait_for("kemarid", lambda: pair.kemarictl("node1", "status"), 60)
    with cluster.spawn("node1", "sh", "-c", TRACE) as strace:
        assert "attached" in strace.stdout.readline()
        guest.deploy()
        guest.kemarictl("node1", "handover")
        guest.write()
        guest.stop()
    calls = pair.on("node1", "cat", "/run/calls")
    assert guest.name in calls
    lookups = re.findall('(?m)^[^"\n]*"/var/.*', calls)
    assert not lookups, "\n".join(lookups)


def test_hung_key_directory_only_delays_the_standby(guest):
    guest.deploy()
    directory, = pair.shell(
        "node1", f"ls -d /var/lib/libvirt/qemu/domain-*-{guest.name}").split()
    logs = kemarid.Logs()
    with hung("node1", directory):
        guest.kill("node2")
        logs.wait("node1", "cannot write the TLS key")
        assert guest.status()["primary"]["node"] == "node1"
    guest.write()


def test_hung_emulator_directory_delays_no_takeover(guest):
    guest.deploy()
    with hung("node2", os.path.dirname(os.environ["KEMARI_QEMU"])):
        assert_stays("kemarid answers",
                     lambda: pair.kemarictl("node2", "status"), 7)
        guest.kill("node1")
        guest.wait("to move",
                   lambda: pair.roles(guest.name) == ("node2", "node1"))


def start_with_shared_disk(guest, kind, source):
    """Returns the standby's node."""
    guest.define()
    for node in ledger.NODES:
        path = disks.live_path(node, guest.xml)
        path.write_text(re.sub(
            "(?s)<disk.*</disk>", f"<disk type='{kind}'>{source}<readonly/>"
            "<target dev='vda' bus='virtio'/></disk>", path.read_text()))
    admin.pcs(f"resource create {guest.name} ocf:kemari:vm config={guest.xml} "
              "promotable")
    _, standby = guest.wait_protected()
    assert_stays("no warning", lambda: not guest.status()["reason"], 11)
    return standby


def test_standby_loses_its_nbd_server(guest):
    base.run(["cp", ledger.BOOT_SECTOR, f"{base.DATA}/disks/{guest.name}"])
    standby = start_with_shared_disk(
        guest, "network", f"<source protocol='nbd' name='{guest.name}'>"
        f"<host name='{base.address('storage', 100)}'/></source>")
    net.cut(standby, "storage")
    wait_reason(guest, "standby-storage")
    assert_kemarictl(standby, f"handover {guest.name}", 1, "cannot reach nbd:")
    net.heal(standby, "storage")
    wait_reason(guest, "other")


def test_standby_cannot_read_its_device(guest):
    path = f"{base.DATA}/{guest.name}"
    base.run(["cp", ledger.BOOT_SECTOR, path])
    os.truncate(path, 1 << 20)
    with disks.loop_device(path) as device:
        standby = start_with_shared_disk(guest, "block",
                                         f"<source dev='{device}'/>")
        os.truncate(path, 0)
        # The primary loses the device, too, and its fault is the VM's reason.
        guest.wait_for_output(standby, "events",
                              f"{standby} cannot reach {device}")
        guest.stop()


def test_automatic_verification_outlasts_restarts_and_failover(guest):
    def is_verifying():
        return (guest.status().get("verify") or {}).get("state") == "running"

    guest.deploy()
    guest.stop()
    guest.qemu_io("node1", "write -P 1 20M 40M")
    guest.kemarictl("node1", "force-boot", "--accept-data-loss")
    for node in "node1", "node2":
        configure.kemarid(node, "[replication]", "verify_rate_mib_s = 1")
    guest.start()
    guest.write()
    pids = {node: pair.qemu_pid(node, guest.name)
            for node in ("node1", "node2")}
    for name in "STOP", "KILL":
        for node, pid in pids.items():
            pair.output(node, f"kill -{name} {pid}")
    guest.wait("to verify after the crash", is_verifying)
    primary, standby = guest.wait_protected()
    for node in standby, primary:
        configure.kemarid(node, action="restart")
    guest.wait("to go on", is_verifying)
    since_us = now_us()
    guest.kill(primary)
    wait_for("the end of the verification", lambda: pair.transitions(
        since_us, "verified", vm=guest.name), 60, 0.5)


def test_lost_network_ends_a_suspension(guest):
    guest.define()
    edit_xml(guest, "</devices>", "<interface type='bridge'><source "
             "bridge='br-guest'/><model type='virtio'/></interface></devices>")
    guest.install("node1")
    guest.create_image("node2")
    guest.create()
    guest.write()
    guest.kemarictl("node1", "unprotect", "--for=1h")
    net.cut("node1", "guest")
    wait_for("the guest to move", lambda: pair.roles(guest.name)
             == ("node2", "node1"), 40, 0.5)
    net.heal("node1", "guest")


def test_heartbeats_pause_while_all_vms_are_stopped(guest):
    def receives_heartbeats():
        return "received" in pair.output(
            "node3", f"timeout 2 python3 -c '{SNIFF}' && echo received")

    logs = kemarid.Logs()
    guest.deploy()
    guest.stop()
    wait_for("silence", lambda: not receives_heartbeats(), 30)
    guest.start()
    guest.wait("to have heartbeats", receives_heartbeats)
    guest.write()
    assert not logs.nodes_with("no heartbeat")


def test_third_node_shows_the_new_primary_before_corosync(guest):
    def status_after_takeover():
        status = pair.kemarictl("node3", "status", guest.name)
        primary = status["pairs"][0]["primary"]
        return primary and primary["node"] == "node2" and status

    guest.deploy()
    faults.power_off("node1")
    status = guest.wait("to move", status_after_takeover)
    assert "node1" in status["nodes"]
    assert not status["pairs"][0]["standby"]
    faults.wait_rebooted()
    faults.repair()
