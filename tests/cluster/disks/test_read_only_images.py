# SPDX-License-Identifier: GPL-2.0-or-later
"""A guest runs only on hosts whose read-only images are equal in every byte."""

import contextlib

import pytest

from kmrtest.lab import cluster, disks, faults, ledger, pacemaker, pair
from kmrtest.lab.disks import live_path
from kmrtest.lab.ledger import NODES
from kmrtest.wait import assert_stays, now_us

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

# No sample of the engine's handshake covers this byte.
CHANGE = "printf x | dd of={} bs=1M seek=45 conv=notrunc,fsync status=none"
READ_ONLY = "<readonly/></disk>"
SLOW_DIGEST = """#!/bin/sh
while [ "$1" = digest -a -e /run/slow ]; do sleep 0.1; done
exec /usr/bin/kemarictl "$@"
"""


def deploy(guest, device):
    """Protects the VM, which has this further device."""
    guest.define()
    guest.install("node1")
    xml = live_path("node1", guest.xml)
    xml.write_text(xml.read_text().replace("</devices>", device + "</devices>"))
    pair.on("node1", "kemarictl", "define", guest.xml, "--disks=replicated")
    guest.kemarictl("node1", "provision")
    guest.kemarictl("node1", "start")
    guest.write()


@pytest.fixture
def iso(guest):
    """The path of the protected guest's CD image."""
    path = f"{guest.directory}/cd.iso"
    pair.shell("node1", f"mkdir -p {guest.directory}; truncate -s 64M {path}")
    deploy(guest, ledger.CD.format(guest.directory))
    return path


def wait_unfit(guest, *nodes):
    guest.wait(f"to find other images on {nodes}", lambda: set(nodes) == {
        fault["node"] for fault in guest.status()["read_only_faults"]})


def roles(guest):
    """Returns the nodes of the primary, of the standby, and the third one."""
    sides = guest.wait_protected()
    return *sides, *set(NODES) - set(sides)


def test_host_with_another_image_gets_no_standby(guest, iso):
    primary, standby, third = roles(guest)
    pair.shell(third, CHANGE.format(iso))
    wait_unfit(guest, third)
    status = " ".join(guest.output(standby, "status").split())
    assert f"{iso} on {third} differs" in status
    assert f"kemarictl provision {guest.name}" in status

    pair.shell(standby, CHANGE.format(iso))
    wait_unfit(guest, standby, third)
    guest.wait_only_on(primary)
    guest.wait_for_output(third, "status", "no host can take a standby")
    guest.write(protected=False)

    pair.shell(standby, f"rm {iso}")
    pair.shell(third, f"rm {iso}")
    guest.kemarictl(primary, "provision")
    guest.write()


def test_replaced_image_is_not_the_one_in_use(guest, iso):
    """QEMU keeps the old file, which even a new kemarid has to find."""
    primary, standby, third = roles(guest)
    since_us = now_us()
    for node in NODES:
        pair.shell(node, f"cp {iso} {iso}.new; {CHANGE.format(iso + '.new')}; "
                   f"mv {iso}.new {iso}")
    wait_unfit(guest, third)
    assert not pair.transitions(since_us, vm=guest.name)
    pair.shell(primary, "rm /var/lib/kemari/base-digests "
               f"/var/lib/kemari/{guest.name}.read-only")
    faults.systemctl(primary, "restart", "kemarid")
    guest.write()
    wait_unfit(guest, third)
    guest.stop()
    guest.start()
    guest.write()
    wait_unfit(guest)


def test_image_that_was_moved_aside_stays_the_one_in_use(guest, iso):
    """No descriptor of QEMU has the image's name any more."""
    primary, standby, third = roles(guest)
    for node in NODES:
        pair.shell(node, f"mv {iso} {iso}.old; cp {iso}.old {iso}; "
                   + CHANGE.format(iso))
    wait_unfit(guest, third)
    instance = guest.status()["standby"]["instance"]
    for node in primary, standby:
        faults.systemctl(node, "restart", "kemarid")
        guest.write()
        wait_unfit(guest, third)
        assert_stays("the standby", lambda:
                     guest.status()["standby"]["instance"] == instance, 3)
    assert "reboot" in guest.output(standby, "status")


def test_update_boots_without_the_last_primary(guest, iso):
    primary, standby, third = roles(guest)
    guest.stop()
    pacemaker.ban(guest.resource, primary)
    faults.systemctl(primary, "stop", "kemarid")
    pair.shell(standby, CHANGE.format(iso))
    guest.start()
    guest.assert_stays_down(standby, "differs from the guest's")
    status = " ".join(guest.output(standby, "status").split())
    assert f"kemarictl force-boot {guest.name}" in status, status
    pair.shell(third, CHANGE.format(iso))
    guest.wait("to boot", guest.qemu_nodes)
    faults.systemctl(primary, "start", "kemarid")
    guest.write()
    pacemaker.clear(guest.resource)


def test_wait_for_a_large_image_is_a_queue(guest, iso, lab):
    """`upgrade` soon gives up on a VM that waits for another reason."""
    lab.discard()
    primary, standby, third = roles(guest)
    guest.stop()
    for node in standby, third:
        faults.install_wrapper(node, "kemarictl", SLOW_DIGEST)
        pair.shell(node, f"touch /run/slow {iso}")
    pacemaker.ban(guest.resource, standby)
    guest.start()
    guest.wait_for_output(third, "status", "images are compared with those on")
    assert guest.status()["reason_code"] == "queued"
    guest.wait_only_on(primary)
    pair.shell(third, "rm /run/slow")
    guest.write()


def test_start_waits_for_a_large_image(guest, iso, lab):
    """It gives up on any other obstacle after a minute."""
    lab.discard()
    primary, standby, third = roles(guest)
    guest.stop()
    pacemaker.ban(guest.resource, primary)
    faults.install_wrapper(standby, "kemarictl", SLOW_DIGEST)
    pair.shell(standby, f"touch /run/slow {iso}")
    with cluster.spawn(primary, "timeout", "300", "kemarictl", "start",
                       guest.name) as start:
        assert_stays("the command waits", lambda: start.poll() is None, 70, 1)
        pair.shell(standby, "rm /run/slow")
        text = start.communicate()[0]
    assert start.returncode == 0, text
    assert f"waiting for {standby} to hash a read-only image" in text
    assert f"runs on {standby}" in text


def test_host_with_another_image_does_not_boot(guest, iso):
    primary, standby, third = roles(guest)
    guest.stop()
    for node in NODES:
        faults.systemctl(node, "stop", "kemarid")
    pair.shell(standby, CHANGE.format(iso))
    for node in NODES:
        faults.systemctl(node, "start", "kemarid")
    pacemaker.ban(guest.resource, primary)
    guest.start()
    guest.assert_stays_down(standby, "differs from the guest's")
    pacemaker.clear(guest.resource)
    guest.write()
    assert guest.wait_protected() == (primary, third)


def test_block_device_is_compared_at_each_boot(guest):
    backing = f"{guest.directory}/data"
    with contextlib.ExitStack() as stack:
        for node in NODES:
            pair.shell(node, f"mkdir -p {guest.directory}; "
                       f"truncate -s 64M {backing}")
            device = stack.enter_context(
                disks.loop_device(live_path(node, backing)))
            pair.on(node, "ln", "-sf", device, f"{backing}.device")
        deploy(guest, ledger.DEVICE.format(
            form="raw", path=f"{backing}.device", target="vdb").replace(
            "</disk>", READ_ONLY))
        primary, standby, third = roles(guest)
        guest.stop()
        pair.shell(standby, CHANGE.format(backing))
        guest.start()
        guest.write()
        assert guest.wait_protected() == (primary, third)
        pair.shell(third, CHANGE.format(f"{backing}.device"))
        wait_unfit(guest, standby, third)
        guest.wait_only_on(primary)
        guest.stop()
