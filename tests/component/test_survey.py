# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests what a node's survey finds out, in the test's own namespaces."""

import json
import os
import socket
from pathlib import Path
from xml.sax.saxutils import quoteattr

import pytest

from kmrtest.component import cases, kemarictl, mount_tmpfs, program, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel,
              pytest.mark.usefixtures("kemarid_stub")]

PORT = 49363
DOMAIN = """<domain type='qemu'><name>vm0</name><memory>16384</memory>
<os><type>hvm</type></os><features><acpi/></features>
<devices><disk type='block'>
<driver name='qemu' type='raw' cache='none'/><source dev='/dev/shm/lun'/>
<target dev='vda' bus='virtio'/></disk></devices></domain>"""
AGENT = "class='ocf' provider='kemari' type='vm'"
CIB = f"""<cib validate-with='pacemaker-3.7' epoch='1' num_updates='0'
admin_epoch='0'><configuration><crm_config/><nodes/><resources>
<template id='kemari-definition-vm0' {AGENT}><instance_attributes id='a'>
<nvpair id='kemari-disks-vm0' name='disks' value='reserved'/>
<nvpair id='kemari-domain-vm0' name='domain' value={quoteattr(DOMAIN)}/>
</instance_attributes></template><primitive id='vm0' {AGENT}/></resources>
<constraints/></configuration><status/></cib>"""


@pytest.fixture(autouse=True)
def cib(workdir, monkeypatch):
    (workdir / "cib.xml").write_text(CIB)
    monkeypatch.setenv("CIB_file", str(workdir / "cib.xml"))


def survey(open_ports=(), **addresses):
    Path("/run/stub-status.json").write_text(json.dumps({
        "node": "node1", "pairs": [], "members": [
            {"name": name, "survey": each and {
                "listener": {"addresses": each, "port": PORT,
                             "open_ports": open_ports}}}
            for name, each in addresses.items()]}))
    return json.loads(kemarictl("node-task", "node1",
                                input='{"task": "survey"}'))


@cases("verdict", drop="drop", reject="reject",
       firewalld="reject with icmpx admin-prohibited")
def test_firewall_is_noticed(verdict):
    hosts = dict(node1="127.0.0.2", node2="127.0.0.2", node3="[::1]",
                 second_link="127.0.0.2 127.0.0.3", old_release=None)
    assert survey(**hosts)["unreachable"] == []
    run("nft", "-f", "-", input=f"""table inet firewall {{ chain input {{
        type filter hook input priority 0
        ip daddr 127.0.0.2 tcp dport {PORT} {verdict}
        ip6 daddr ::1 tcp dport {PORT} {verdict}
        }}
        }}""")
    assert survey(**hosts)["unreachable"] == ["node2", "node3"]


@cases("blocked", first=PORT - 9, last=PORT)
def test_reset_of_one_open_port_is_noticed(blocked):
    ports = [PORT - 9, PORT]
    hosts = dict(node2="127.0.0.2", second_link="127.0.0.2 127.0.0.3")
    with socket.create_server(("", ports[0])), \
            socket.create_server(("", ports[1])):
        assert survey(ports, **hosts)["unreachable"] == []
        run("nft", "table inet firewall { chain input { type filter hook input "
            f"priority 0; ip daddr 127.0.0.2 tcp dport {blocked} "
            "reject with tcp reset; }; }")
        assert survey(ports, **hosts)["unreachable"] == ["node2"]


def test_listener_is_reachable():
    with socket.create_server(("127.0.0.2", PORT)):
        assert survey(node2="127.0.0.2")["unreachable"] == []


def survey_with_bond(links, **options):
    """The bond exists only in sysfs, because the kernel may have no driver."""
    for number in range(3):
        run("ip", "link", "add", f"link{number}", "up", "type", "bridge")
        run("ip", "address", "add", f"10.9.{number}.1/24", "dev",
            f"link{number}")
    mount_tmpfs("/sys/class/net")
    for path in ("link0/lower_bond0", "link1/lower_vlan7", "vlan7/lower_bond0",
                 "link2/lower_eth2", "bond0/lower_eth0", "bond0/lower_eth1",
                 "bond0/bonding"):
        Path("/sys/class/net", path).mkdir(parents=True)
    for name, value in options.items():
        Path("/sys/class/net/bond0/bonding", name).write_text(f"{value}\n")
    return json.loads(kemarictl("node-task", "node1", input=json.dumps(
        {"task": "survey", "request": {"links": links}})))


@cases("links, options, pause_ms",
       only_link=("10.9.0.1", dict(miimon=100), 850),
       two_vlans=("10.9.0.1 10.9.1.1", dict(miimon=100, downdelay=200), 1050),
       arp=("10.9.0.1", dict(arp_interval=100), 400),
       separate_nic=("10.9.0.1 10.9.2.1", dict(miimon=100), None),
       third_link=("10.9.0.1 10.9.1.1 10.9.2.1", dict(miimon=20), 770),
       unmonitored=("10.9.0.1", dict(miimon=0), None))
def test_bond_below_all_heartbeats(links, options, pause_ms):
    found = survey_with_bond(links, **options)
    assert found["bond"].get("pause_ms") == pause_ms
    assert found["unmonitored_bonds"] == ["bond0"] * (not any(options.values()))


@cases("replication, links, pause_ms",
       own_link=("10.9.1.1", "10.9.2.1", 850),
       by_name=("bonded.test", "10.9.2.1", 850),
       first_of_corosync=("", "10.9.0.1 10.9.2.1", 850),
       second_of_corosync=("", "10.9.2.1 10.9.0.1", 850),
       only_corosync=("10.9.2.1", "10.9.0.1 10.9.2.1", 0))
def test_bond_below_the_stream(settings_file, workdir, replication, links,
                               pause_ms):
    (workdir / "hosts").write_text("10.9.1.1 bonded.test\n")
    run("mount", "--bind", workdir / "hosts", "/etc/hosts")
    if replication:
        settings_file.write_text(
            f"[node]\nreplication_address = {replication}\n")
    found = survey_with_bond(links, miimon=100)
    assert (found["bond"], found["stream_pause_ms"]) == ({}, pause_ms)


@pytest.fixture
def multipath(fake_command, workdir):
    """Makes the disk a multipath device, and returns a setter of its key."""
    def set_key(key):
        fake_command("multipathd",
                     f'[ "$*" = "getprkey map dm-7" ] && echo {key}')

    run("truncate", "-s", "1M", workdir / "disk", "/dev/shm/dm-7")
    Path("/dev/shm/lun").symlink_to("dm-7")
    fake_command("sg_persist", "exit 1")
    device = run("losetup", "--find", "--show", workdir / "disk").strip()
    # The kernel detaches the device when it is closed, even after a kill.
    with open(device, "rb"):
        run("losetup", "--detach", device)
        run("mount", "--bind", device, "/dev/shm/dm-7")
        number = os.stat(device).st_rdev
        mount_tmpfs("/sys/dev/block")
        sysfs = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}")
        (sysfs / "dm").mkdir(parents=True)
        (sysfs / "dm/uuid").write_text("mpath-36001405\n")
        yield set_key


def test_reservation_key_of_multipath(multipath, settings_file, workdir):
    def lacks():
        return [lack["name"] for lack in survey()["lacks"]
                if lack["kind"] == "multipath"]

    def check():
        return kemarictl("check", "--disks=reserved", xml, status=1)

    xml = workdir / "vm0.xml"
    xml.write_text(DOMAIN)
    multipath("none")
    assert not lacks() and "reservation_key" not in check()
    multipath("0x123abc")
    assert lacks() == ["/dev/shm/lun"]
    assert "remove its reservation_key" in check()


def test_hung_multipathd_may_have_a_key(multipath, fake_command, settings_file,
                                        workdir):
    (workdir / "vm0.xml").write_text(DOMAIN)
    fake_command("multipathd", "exec sleep 60")
    assert "multipathd does not answer" in kemarictl(
        "check", "--disks=reserved", workdir / "vm0.xml", status=1)


def test_reserved_disk_needs_its_capability():
    found = json.loads(run("setpriv", "--bounding-set=-sys_rawio",
                           program("kemarictl"), "node-task", "node1",
                           input='{"task": "survey"}'))
    assert any("CAP_SYS_RAWIO" in lack["name"] for lack in found["lacks"])
