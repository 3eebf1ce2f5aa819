# SPDX-License-Identifier: GPL-2.0-or-later
"""An unsuitable target of the first copy is refused before any write."""

import signal

import pytest

from kmrtest.lab import faults, ledger, pacemaker, pair
from kmrtest.lab.protected import create_command

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab, pytest.mark.ci,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

FOREIGN_DATA = "-P 0x77 0 4k"


@pytest.fixture
def guest(guest):
    """The VM is installed on node1. node2 is to have a raw image."""
    guest.formats["node2"] = "raw"
    guest.define()
    guest.install("node1")
    return guest


def create(guest):
    """Creates the resource, with node2 as the only possible target."""
    pair.on("node1", *create_command("replicated", guest.name), "--disabled")
    pacemaker.ban(guest.resource, "node3")
    guest.start()


def offer_foreign_data(guest):
    guest.create_image("node2")
    guest.qemu_io("node2", f"write {FOREIGN_DATA}")
    create(guest)
    guest.wait_for_output("node1", "status",
                          "has data that Kemari did not put there")
    assert guest.wait_running() == "node1"


def test_foreign_data_is_refused(guest):
    offer_foreign_data(guest)
    guest.qemu_io("node2", f"read {FOREIGN_DATA}", "-rU")


def test_image_replaced_after_its_check_is_refused(guest):
    """Kemari accepts an empty image, but QEMU opens the foreign one."""
    offer_foreign_data(guest)
    image = guest.file("node2")
    faults.signal_service("node2", "libvirtd", signal.SIGSTOP)
    foreign = image.rename(image.with_suffix(".foreign"))
    guest.create_image("node2")
    guest.kemarictl("node1", "resync")
    pair.wait_for_output(
        "node2", f"grep -s path /var/lib/kemari/{guest.name}.replica",
        guest.image("node2"))
    foreign.rename(image)
    faults.signal_service("node2", "libvirtd", signal.SIGCONT)
    guest.wait_for_output("node1", "events", "was replaced")
    guest.qemu_io("node2", f"read {FOREIGN_DATA}", "-rU")


def test_image_of_another_size_is_refused(guest):
    guest.create_image("node2", size="65M")
    create(guest)
    guest.wait_for_output("node1", "events", "size of disk")


def test_target_without_space_is_refused_until_it_has_some(guest):
    guest.qemu_io("node1", "write -P 0x55 32M 28M")
    pair.on("node2", "mount", "-t", "tmpfs", "-o", "size=512k", "small",
            guest.directory)
    # Before Linux 6.6 tmpfs has no O_DIRECT.
    pair.on("node2", "sed", "-i", "s/cache='none'/cache='writeback'/",
            guest.xml)
    guest.create_image("node2")
    create(guest)
    guest.wait_for_output("node1", "events", "not enough space for")

    pair.on("node2", "mount", "-o", "remount,size=96m", guest.directory)
    guest.kemarictl("node1", "resync")
    guest.write()
