# SPDX-License-Identifier: GPL-2.0-or-later
"""The lab's faults are real, its records are right, and it leaves nothing."""

import os
import re
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from kmrtest.lab import base, cluster, detector, net, pair, timeline
from kmrtest.wait import now_us, wait_for

pytestmark = pytest.mark.reuse_lab

LAB = base.HERE + "/lab"
PYTHON = "/usr/bin/python3", "-ISc"
ECHO_SERVER = """
import socket
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.bind(("10.77.2.12", 0))
print(s.getsockname()[1], flush=True)
while True:
    s.sendto(*s.recvfrom(100))
"""
ECHO_CLIENT = """
import socket, sys, time
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.settimeout(2)
for _ in range(int(sys.argv[2])):
    s.sendto(b"%f" % time.monotonic(), ("10.77.2.12", int(sys.argv[1])))
try:
    while sent := float(s.recv(100)):
        print((time.monotonic() - sent) * 1000)
except TimeoutError:
    pass
"""


def lab_command(*words, check=True):
    return base.run([LAB, *words], check=check, text="")


def assert_refused(*words, message):
    done = lab_command(*words, check=False)
    assert done.returncode == 1 and message in done.stderr


def power_log():
    return Path(base.RECORDS, "power.log").read_text()


def links_and_mounts():
    return socket.if_nameindex(), Path("/proc/self/mounts").read_text()


def test_up_and_down_leave_nothing(lab):
    lab.close()
    before = links_and_mounts()
    # A lab that was killed leaves its pid files.
    os.makedirs(base.PIDS)
    Path(base.PIDS, "node1").write_text("1 1\n")
    lab_command("up")
    wait_for("the same view on all nodes",
             lambda: all(map(cluster.is_complete, base.nodes())), 20)
    assert links_and_mounts() == before
    assert_refused("up", message="up already")

    pids = [pid for pid in map(base.pid_of, base.remembered()) if pid]
    lab_command("down")
    assert not list(filter(base.start_time, pids))
    assert not os.path.exists(base.RUN) and not os.path.exists(base.DATA)
    assert links_and_mounts() == before
    assert_refused("status", message="not up")


def test_defaults_are_those_of_a_real_cluster(lab):
    for node in base.nodes():
        assert "aes256" in pair.shell(
            node, "corosync-cmapctl -g totem.crypto_cipher")
        pair.shell(node, "systemctl is-active kemari-mced")
        pair.shell(node, "grep workload.default_tcp=1 /etc/kemari/vm0.xml")
    assert "rto_min" not in lab_command("client", "ip", "route").stdout


def test_exec_returns_output_and_status(lab):
    done = lab_command("exec", "node2", "sh", "-c", "hostname; exit 7",
                       check=False)
    assert (done.returncode, done.stdout) == (7, "node2\n")


def test_bad_arguments_are_named(lab):
    assert_refused("exec", "node9", "true", message="no such node")
    assert_refused("degrade", "node1", "repl", "delay=much",
                   message="delay=much")


def test_storage_is_shared_and_logged(lab):
    qemu_io = "qemu-io -f raw nbd://10.77.3.100:10809/disk"
    pair.shell("node1", f"{qemu_io} -c 'write -P 5 8k 4k' -c flush")
    assert "verification failed" not in pair.shell(
        "node2", f"{qemu_io} -r -c 'read -P 5 8k 4k'")
    log = Path(base.RECORDS, "storage.log").read_text()
    assert re.search(r"^\d+ 10\.77\.3\.11 disk write\S* 8192 4096$", log, re.M)
    assert re.search(r"^\d+ 10\.77\.3\.11 disk flush", log, re.M)


def test_frames_are_recorded_at_their_source(lab):
    mac = pair.shell("node1", "cat /sys/class/net/br-guest/address").strip()
    began = now_us()
    pair.shell("node1", "echo >/dev/udp/10.77.4.200/9")
    wait_for("a frame with the monotonic clock's time",
             lambda: any(began < time < now_us()
                         for time in detector.frames_of("node1", mac)), 10)
    assert not detector.frames_of("node2", mac)


@pytest.fixture
def echo(lab):
    """Sends datagrams from node1 to node2. Returns each round trip in ms."""
    with subprocess.Popen([LAB, "exec", "node2", *PYTHON, ECHO_SERVER],
                          stdout=subprocess.PIPE, text=True) as server:
        port = server.stdout.readline()
        yield lambda count: [float(line) for line in pair.on(
            "node1", *PYTHON, ECHO_CLIENT, port, str(count)).split()]
        server.kill()
    lab_command("heal")


def test_cut_link_carries_nothing(echo):
    assert len(echo(5)) == 5
    lab_command("cut", "node1", "repl")
    assert not echo(1)
    lab_command("heal", "node1", "repl")
    # Datagrams would queue behind the failing ARP query, and be dropped.
    for node in "node1", "node2":
        pair.shell(node, "ip neighbour flush dev repl")
    assert len(echo(3)) == 3


def test_delay_applies_to_both_directions(echo):
    assert min(echo(3)) < 200
    lab_command("degrade", "node1", "repl", "delay=200")
    round_trips = echo(3)
    assert len(round_trips) == 3 and 400 <= min(round_trips) < 800
    lab_command("heal")
    round_trips = echo(3)
    assert len(round_trips) == 3 and min(round_trips) < 200


@pytest.mark.parametrize("fault, least, most", [
    ("dup=100", 120, 120), ("loss=100", 0, 0), ("loss=30", 1, 29)])
def test_degraded_link(echo, fault, least, most):
    assert len(echo(30)) == 30
    lab_command("degrade", "node1", "repl", fault)
    assert least <= len(echo(30)) <= most


def test_killed_node_is_fenced_and_keeps_its_disk(lab):
    pair.shell("node3", "echo kept >/var/lib/marker")
    lab_command("kill", "node3")
    assert base.pid_of("node3") is None
    wait_for("fencing", lambda: "node3 reboot confirmed" in power_log(), 30)
    cluster.wait_for_cluster()
    assert pair.shell("node3", "cat /var/lib/marker") == "kept\n"


def test_partitioned_node_is_fenced(lab):
    lab_command("cut", "node2", "cluster")
    wait_for("fencing", lambda: "node2 reboot confirmed" in power_log(), 30)
    node1 = cluster.view("node1").find("./nodes/node[@name='node1']")
    assert (node1.get("online"), node1.get("unclean")) == ("true", "false")
    lab_command("heal", "node2")
    cluster.wait_for_cluster()


def test_link_heals_while_its_node_boots(lab):
    lab.discard()
    lab_command("degrade", "node2", "repl", "delay=1")
    lab_command("kill", "node2")
    with subprocess.Popen([LAB, "boot", "node2"]) as boot:
        wait_for("node2", lambda: base.pid_of("node2"), 20, 0.001)
        net.heal("node2", "repl")
    assert boot.returncode == 0 and "failed" not in power_log()
    wait_for("node2 to join", lambda: cluster.is_complete("node2"), 90)


def test_fence_agent_reports_only_what_it_knows(lab):
    def agent(arguments):
        return cluster.in_node("node1", "fence_lab", *arguments.split())

    lab.discard()
    assert "<resource-agent" in pair.shell("node1", "fence_lab -o metadata")
    assert agent("-o off -n node9").returncode != 0
    began = now_us()
    os.kill(base.pid_of("pdu"), signal.SIGSTOP)
    done = agent("-o off -n node2 --timeout 1")
    os.kill(base.pid_of("pdu"), signal.SIGCONT)
    assert done.returncode != 0 and "does not answer" in done.stderr
    wait_for("the queued command",
             lambda: timeline.power_time("node2 is off", began), 40)
    lab_command("boot", "node2")
    wait_for("node2 to join", lambda: cluster.is_complete("node2"), 90)


def test_silenced_node_reaches_nobody(lab):
    lab.discard()
    connect = "timeout", "1", "bash", "-c", ": </dev/tcp/10.77.3.100/10809"
    pair.on("node1", *connect)
    net.silence("node1")
    assert cluster.in_node("node1", *connect).returncode == 124
