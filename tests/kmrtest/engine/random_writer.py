# SPDX-License-Identifier: GPL-2.0-or-later
"""A simulated guest that makes thousands of random writes per second."""

import random
import struct
import time

from kmrtest.engine.qtest import PORT, TIMEOUT_S
from kmrtest.engine.replicated import (AVAIL, BLOCK, HEADERS, OUT, QUEUE,
                                       SECTOR, USED)

BATCH = 16  # So many writes fit into the smallest journal.


class RandomWriter:
    """Takes over the unused queue of `vm`, whose own requests are slower.

    All batches have the same descriptors and data, and differ in their headers.
    """

    def __init__(self, vm, size):
        self._bus = vm.primary.bus
        self._blocks = size // BLOCK
        self._random = random.Random(0)
        vm.complete(*((OUT, slot * BLOCK, BLOCK) for slot in range(BATCH)))
        self._count = BATCH
        self._bus.write(AVAIL + 4, struct.pack(
            f"<{QUEUE}H", *(4 * (at % BATCH) for at in range(QUEUE))))

    def _header(self):
        offset = self._random.randrange(self._blocks) * BLOCK
        return struct.pack("<IIQ48x", OUT, 0, offset // SECTOR)

    def write(self, count):
        """Completes `count` writes, which is a multiple of BATCH."""
        bus = self._bus
        for _ in range(count // BATCH):
            bus.write(HEADERS, b"".join(self._header() for _ in range(BATCH)))
            self._count = (self._count + BATCH) & 0xffff
            bus("writew", AVAIL + 2, self._count)
            bus("outw", PORT + 16, 0)
            deadline = time.monotonic() + TIMEOUT_S
            while bus("readw", USED + 2) != self._count:
                assert time.monotonic() < deadline, "the writes hang"
                time.sleep(0.0001)
