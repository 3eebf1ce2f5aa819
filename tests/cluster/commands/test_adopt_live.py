# SPDX-License-Identifier: GPL-2.0-or-later
"""`kemarictl adopt` and `release` copy the memory by a live migration."""

import json
import re

import pytest

from kmrtest.lab import (admin, cluster, configure, disks, faults, ledger, pair,
                         plain)
from kmrtest.lab.adoption import Domain, install_wrappers
from kmrtest.lab.client import Client
from kmrtest.lab.disks import live_path

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

# This prints how many descriptors the holder sends for a secret, while 99 other
# clients are silent.
FETCH = """import socket, sys
clients = [socket.socket(socket.AF_UNIX) for _ in range(100)]
for client in clients:
    client.connect(sys.argv[1])
client.send(sys.argv[2].encode())
print(len(socket.recv_fds(client, 1, 1)[1]))"""


@pytest.fixture
def domain(lab, guest):
    lab.once(install_wrappers)
    return Domain(guest)


def test_split_state_has_the_exact_memory(lab):
    """Both QEMUs dump the RAM, which the guest dirties during the copy."""
    def dump(name):
        return ("virsh qemu-monitor-command vm0 --hmp "
                f"'pmemsave 0x100000 {255 << 20} \"/tmp/{name}\"'")

    def run(command, step, action):
        return pair.output(
            "node1", f"PATH=/var/wrappers:$PATH LAST_STEP='{step}' "
            f"ACTION=$(cat <<'E'\n{action}\nE\n) kemarictl {command} vm0")

    lab.discard()
    lab.once(install_wrappers)
    configure.memory_load(32)
    plain.start()
    client = Client(last_s=120)
    client.start()
    run("adopt", "virsh*", f"""case $* in
        *query-migrate*) {dump("old")} >/dev/null ;;
        *destroy*) kill -9 $PPID ;; esac""")
    state = live_path("node1", "/var/lib/kemari/vm0.save")
    assert state.stat().st_size < 4 << 20
    run("release", "virsh*restore*", dump("new"))
    pair.shell("node1", "cmp /tmp/old /tmp/new")
    client.wait_for_answers(timeout=120)

    # Kemari's QEMU sends it, too, and the next one maps it.
    pair.shell("node1", "rm /tmp/old /tmp/new")
    for node in "node2", "node3":
        live_path(node, disks.image("node1")).unlink()
    pair.assert_kemarictl("node1", "adopt vm0", 0, "is protected")
    printed = run("release", "virsh*", f"""case $* in
        *query-migrate*) {dump("old")} >/dev/null ;;
        *restore*) {dump("new")} >/dev/null ;; esac""")
    assert "is a plain" in printed and "Writing" not in printed, printed
    pair.shell("node1", "cmp /tmp/old /tmp/new")
    client.wait_for_answers(timeout=120)
    client.verify()


def test_split_state_is_private_and_needs_its_ram(domain, guest):
    domain.interrupt("adopt", "virsh destroy")
    transfer = live_path("node1", f"/var/lib/kemari/{domain.name}.transfer")
    assert not transfer.stat().st_mode & 0o77
    split = json.loads(transfer.read_text())["evidence"]["split"]
    holder = re.search(r"pid=(\d+)", pair.on("node1", "ss", "-xlp", "src",
                                             split["path"]))[1]
    assert holder in pair.on("node1", "ls", "/run/kemari/ram-holders").split()
    pair.on("node1", "kill", "-TERM", holder)
    for secret, count in (split["secret"], 1), (split["secret"][::-1], 0):
        assert count == int(pair.on("node1", "python3", "-c", FETCH,
                                    split["path"], secret))
    assert cluster.in_node("node1", "virsh", "restore", domain.saved).returncode

    pair.on("node1", "kill", "-KILL", holder)
    for command in "adopt", "release":
        domain.run(command, 1, "the process that held its RAM has ended")
    assert not guest.qemu_nodes()
    pair.on("node1", "rm", domain.saved)
    domain.run("release")
    domain.assert_plain(rebooted=True)


@pytest.mark.parametrize("action", [
    "kill -TERM $PPID", "virsh qemu-monitor-command {} migrate-set-capabilities"
    """ '{{"capabilities": [{{"capability": "validate-uuid", "state": true}}]}}'
    """], ids=["signal", "unknown_format"])
def test_failed_migration_leaves_the_guest_running(domain, action):
    pid = plain.qemu_pid("node1", domain.name)
    printed = domain.disturb("adopt", "virsh getfd", action.format(domain.name))
    assert "add --save" in printed, printed
    assert plain.qemu_pid("node1", domain.name) == pid
    domain.assert_plain()


def test_lost_majority_leaves_the_guest_in_its_qemu(domain, lab):
    lab.discard()
    pid = plain.qemu_pid("node1", domain.name)
    with cluster.spawn("node1", "sh", "-c", "exec 2>&1; PATH=/var/wrappers:"
                       "$PATH LAST_STEP='virsh*getfd*' ACTION='until [ -e "
                       "/run/go ]; do sleep 0.1; done' kemarictl adopt "
                       + domain.name) as adopt:
        assert "Copying the memory of the running guest\n" in adopt.stdout
        for node in "node2", "node3":
            faults.systemctl(node, "stop", "kemarid")
        pair.shell("node1", "touch /run/go")
        assert "has lost its majority" in adopt.stdout.read()
    assert plain.qemu_pid("node1", domain.name) == pid
    domain.assert_plain()


def test_live_change_during_the_copy_is_noticed(domain):
    printed = domain.disturb(
        "adopt", "virsh getfd", f"virsh blkdeviotune {domain.name} vda --live "
        "--total-iops-sec 999")
    assert "has changed the domain" in printed, printed
    domain.assert_plain()


def test_failed_release_leaves_the_guest_protected(domain, guest):
    """The second failure comes when the guest has paused."""
    domain.virsh("autostart")
    domain.run("adopt")
    pid = plain.qemu_pid("node1", domain.name)
    for action, outcome in (
        ("kill -TERM $PPID", "it was interrupted"),
        (f"virsh blkdeviotune {domain.name} vda --live --total-iops-sec 999",
         "has changed the domain"),
    ):
        printed = domain.disturb("release", "virsh getfd", action)
        assert outcome in printed, printed
        guest.write()
        assert plain.qemu_pid("node1", domain.name) == pid
    guest.kemarictl("node1", "verify")

    # The first restore fails, so the RAM is written to the state.
    faults.install_wrapper("node1", "virsh", """#!/bin/sh
        [ "$4" != restore ] || ! mkdir /run/refused || exit 1
        exec /usr/bin/virsh "$@" """)
    printed = domain.run("release", 0, "with its former autostart")
    assert "Writing the guest's memory" in printed, printed
    domain.assert_plain()
    assert domain.name in plain.domains("node1", "--autostart")


def test_guest_does_not_wait_for_pacemaker(domain, guest):
    """Pacemaker begins a long action while the memory is copied."""
    for node in ledger.NODES:
        faults.install_wrapper(node, "sleep", """#!/bin/sh
            [ "$1" != 987 ] || echo $$ >/run/slow.pid
            exec /bin/sleep "$@" """)
    live_path("node1", "/run/slow.sh").write_text("""
        cibadmin --create --scope resources --xml-text "<primitive id='slow'
            class='ocf' provider='pacemaker' type='Dummy'><instance_attributes
            id='slow-a'><nvpair id='slow-b' name='op_sleep' value='987'/>
            </instance_attributes><operations><op id='slow-c' name='monitor'
            interval='0' timeout='999s'/></operations></primitive>"
        until [ -s /run/slow.pid ]; do sleep 0.2; done""")
    with cluster.spawn("node1", "sh", "-c", "PATH=/var/wrappers:$PATH "
                       "LAST_STEP='virsh*getfd*' ACTION='sh /run/slow.sh' "
                       f"kemarictl adopt {domain.name}") as adopt:
        assert "Starting a standby\n" in adopt.stdout
        domain.write()
        admin.run("crm_resource --resource slow --delete-parameter op_sleep")
        for node in ledger.NODES:
            pair.shell(node, "kill $(cat /run/slow.pid)")
        assert "is protected" in adopt.stdout.read()
    domain.assert_runs()


def test_pause_needs_consent(domain, guest):
    domain.virsh("destroy")
    pair.on("node1", "sed", "-i", "s|<devices>|<memoryBacking><allocation "
            "mode='immediate'/></memoryBacking>&|", guest.xml)
    domain.start()
    printed = domain.run("adopt", 1, "to allow the pause, add --save")
    assert "<allocation>" in printed and "for about 3 s" in printed
    domain.assert_plain()
    domain.run("adopt --save", 0, "is protected")
    domain.assert_runs()


def test_internal_snapshot_is_kept(domain, guest):
    pair.on("node1", "virsh", "snapshot-create-as", domain.name, "before")
    domain.run("adopt", 1, "`virsh snapshot-delete --metadata`")
    pair.shell("node1", f"virsh snapshot-delete --metadata {guest.name} before")
    domain.run("adopt", 0, "is protected")
    domain.assert_runs()
    assert "before" in pair.on("node1", "qemu-img", "snapshot", "-Ul",
                               guest.image("node1"))
