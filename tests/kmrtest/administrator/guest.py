# SPDX-License-Identifier: GPL-2.0-or-later
"""Lets the running guest write to each of its disks."""

import re

from kmrtest.administrator import images
from kmrtest.administrator.world import ROOT
from kmrtest.lab.ledger import LEDGER_OFFSET, WRITTEN_ADDRESS
from kmrtest.wait import wait_for

TIMEOUT_S = 60


def _length_in_memory(world):
    """Returns the length of the guest's ledger, or -1 while it boots."""
    found = re.search(r": +(\d+)\s*$", world.monitor(
        world.guest, f"xp /1uh {WRITTEN_ADDRESS}"))
    return int(found[1]) - 1 if found else -1


def write(world, letter):
    """Appends a letter to the ledgers, and returns the acknowledged data.

    The boot sector knows only its own disk. QEMU's monitor writes to the
    others, through the guest's devices.
    """
    data = world.data_on(world.guest)
    wait_for(f"the guest's memory to match its disk, {data[ROOT]}",
             lambda: _length_in_memory(world) == len(data[ROOT]), TIMEOUT_S)
    disks = [disk for disk in world.disks.values()
             if disk.writable and data[disk.image]]
    world.monitor(world.guest, *(
        f"sendkey {letter} 1" if disk.image == ROOT else
        f'qemu-io -d {disk.alias} "aio_write -q -P {ord(letter)} '
        f'{LEDGER_OFFSET + len(data[disk.image])} 1"' for disk in disks))
    written = {disk.image: data[disk.image] + letter for disk in disks}
    # The output of a protected guest waits for the standby.
    for node in [world.guest] + [world.standby] * world.protected:
        for image, ledger in written.items():
            path = world.places.stored(node, image)
            wait_for(f"the write {ledger} to reach {node}",
                     lambda: images.ledger_of(path) == ledger, TIMEOUT_S)
            world.files[node][image] = ledger
    return written
