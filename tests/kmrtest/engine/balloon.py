# SPDX-License-Identifier: GPL-2.0-or-later
"""Acts as a guest's driver of virtio-balloon, through qtest."""

import struct

from kmrtest.engine import qtest
from kmrtest.engine.machine import PAGE

SLOT, PORT = 6, 0xd000
RING, FRAMES = 14 << 20, (14 << 20) + (1 << 19)
INFLATE, REPORT = 0, 3  # the queues
MAX_FRAMES = 1 << 16
DEVICE = ("-device", f"virtio-balloon-pci,addr={SLOT},disable-modern=on,"
          "free-page-reporting=on")


def _run(bus, queue, descriptor):
    used = qtest.submit(bus, queue, descriptor, slot=SLOT, port=PORT, ring=RING)
    qtest.poll("the balloon to take the pages", lambda: bus("readw", used + 2))


def inflate(bus, addresses):
    """Gives the balloon the pages at `addresses`."""
    for first in range(0, len(addresses), MAX_FRAMES):
        frames = [at // PAGE for at in addresses[first:first + MAX_FRAMES]]
        bus.write(FRAMES, struct.pack(f"<{len(frames)}I", *frames))
        _run(bus, INFLATE, (FRAMES, 4 * len(frames), 0, 0))


def report(bus, address, size):
    """Reports a range as free."""
    _run(bus, REPORT, (address, size, qtest.WRITE, 0))
