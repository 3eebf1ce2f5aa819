# SPDX-License-Identifier: GPL-2.0-or-later
"""An operation is killed, and the status says how to finish it."""

import pytest

from kmrtest.component import cases
from kmrtest.lab import (adoption, base, devices, diagnosis, disks, ledger,
                         nonpromotable, pair)
from kmrtest.lab.backups import Backup, intercept
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]


def kill_at(node, command, text):
    """Kills kemarictl when it prints `text`."""
    pair.shell(node, f"""
        exec 3< <(exec kemarictl {command})
        grep -q '{text}' <&3; kill -KILL $!""")


def finish(site, verdict):
    site.screen().follow("operation-unfinished", verdict)


@cases("command", grow="grow {vm} vda 128M", attach="attach {vm} {nic}",
       move_disk="move-disk {vm} vda {image}")
def test_change_of_a_device(site, command):
    guest = site.guest
    nic = devices.xml_file(site.primary, devices.nic())
    image = f"{guest.directory}/moved/disk0.qcow2"
    for node in ledger.NODES:
        disks.live_path(node, image).parent.mkdir(exist_ok=True)
    kill_at(site.primary, command.format(vm=guest.name, nic=nic, image=image),
            "^Suspending")
    finish(site, "warning")
    if "move-disk" in command:
        guest.directory += "/moved"


def test_restore(site):
    guest = site.guest
    Backup(site.primary, guest.name)
    kill_at(site.primary, f"restore {guest.name} {base.SHARED} "
            "--accept-data-loss", "replacing")
    finish(site, "critical")


@cases("command, step", adopt_early=("adopt", "cibadmin --patch <clone"),
       adopt_copying=("adopt", "virsh fd:kemari*"),
       release=("release", "cibadmin --patch Stopped*"))
def test_transfer(lab, guest, command, step):
    lab.once(adoption.install_wrappers)
    domain = adoption.Domain(guest)
    screen = diagnosis.Screen(guest, "node3")
    if command == "release":
        domain.run("adopt")
    domain.interrupt(command, step)
    assert "virsh" not in guest.output("node3", "status")
    screen.follow("operation-unfinished", "critical")
    domain.assert_runs()
    if command == "release":
        assert screen.first() is None
    else:
        screen.assert_recovers()


def test_protect(lab):
    """It has several steps only if another resource depends on the VM."""
    lab.discard()
    nonpromotable.create()
    node = nonpromotable.wait_running()
    pair.shell(node, """
        pcs resource create app ocf:pacemaker:Dummy --disabled
        pcs constraint order vm0 then app
        pcs resource enable app --wait""")
    intercept(node, "protect vm0", "crm_mon", "xml",
              "cibadmin -Q | grep -q '<clone.*vm0' && kill -9 $KEMARICTL")
    screen = diagnosis.Screen(ledger.LedgerVM("vm0"), pair.others(node)[0])
    screen.follow("operation-unfinished", "warning")
    wait_for("the overview to be OK", lambda: screen.first() is None, 60, 1)
