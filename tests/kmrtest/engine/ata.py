# SPDX-License-Identifier: GPL-2.0-or-later
"""Drives an ATA disk on AHCI or on PIIX IDE through qtest."""

import struct

from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import MIB, SECTOR, Vm

OPCODES = {"read_pio": 0xc4, "write_pio": 0xc5, "read_dma": 0xc8,
           "write_dma": 0xca, "read_ncq": 0x60, "write_ncq": 0x61,
           "trim": 0x06, "flush": 0xe7, "identify": 0xec, "set_multiple": 0xc6,
           "set_features": 0xef, "set_geometry": 0x91}
BSY, DRQ, ERR = 0x80, 0x08, 0x01  # the status register
LBA, FUA = 0x40, 0x80  # the device register
TABLES, BUFFERS = 2 * MIB, 4 * MIB


class AtaVm(Vm):
    """Acts as the guest's ATA driver. A subclass knows the controller."""

    @classmethod
    def equip(cls, node):
        node.board = cls.BOARD
        node.disk_device = "ide-hd,id=sda,bus=ide.0,rerror=stop"

    @property
    def bus(self):
        return self.primary.bus

    def swap_roles(self):
        self.primary, self.standby = self.standby, None

    def is_done(self):
        self.transfer()
        assert not self.status() & ERR, "the command has failed"
        return not self.is_busy()

    def transfer(self):
        """Moves the data that the controller does not move by itself."""

    def run(self, *command, **more):
        self.issue(*command, **more)
        self.wait_done()

    def trim(self, *ranges):
        """Issues a TRIM. Each range is (first sector, count)."""
        data = b"".join(struct.pack("<Q", count << 48 | first)
                        for first, count in ranges)
        self.issue("trim", 0, 1, data.ljust(SECTOR, b"\0"), feature=1)

    def received(self, count):
        """Returns the `count` sectors that the last command has read."""
        return self.primary.machine.memory(count * SECTOR, BUFFERS)

    def system_reset(self):
        machine = self.primary.machine
        machine.event_names.clear()
        machine.command("system_reset")
        poll("the reset",
             lambda: machine.run_state() and "RESET" in machine.event_names)


class SataVm(AtaVm):
    """The disk is on port 0 of AHCI."""

    BOARD = "q35"
    _HBA, _HEADERS, _FIS = 0xe0000000, MIB, MIB + 1024
    _CLB, _FB, _CMD, _TFD, _SCTL, _SACT, _CI = (
        0xe0000100 + at for at in (0, 8, 0x18, 0x20, 0x2c, 0x34, 0x38))

    def reset(self):
        self.set_bus_master(True)
        self.reset_controller()
        self.bus("writel", self._CLB, self._HEADERS)
        self.bus("writel", self._FB, self._FIS)
        self.bus("writel", self._CMD, 0x11)  # start, and receive FISes

    def set_bus_master(self, on):
        self.bus.write_config(31, 2, {0x24: self._HBA, 0x04: 2 | on << 2})

    def reset_controller(self):
        self.bus("writel", self._HBA + 4, 1)

    def reset_drive(self):
        for value in 1, 0:
            self.bus("writel", self._SCTL, value)

    def stop_dma(self):
        self.bus("writel", self._CMD, 0x10)

    def issue(self, name, sector=0, count=0, data=b"", feature=0, device=LBA,
              slot=0):
        bus = self.bus
        table, buffer = TABLES + 256 * slot, BUFFERS + (slot << 16)
        if data:
            bus.write(buffer, data)
        bus.write(self._HEADERS + 32 * slot,
                  struct.pack("<HHIQ", 5 | bool(data) << 6, 1, 0, table))
        bus.write(table + 0x80,
                  struct.pack("<QII", buffer, 0, max(count, 1) * SECTOR - 1))
        if name.endswith("ncq"):
            feature, count = count, slot << 3
            bus("writel", self._SACT, 1 << slot)
        bus.write(table, struct.pack("<4BI4xI", 0x27, 0x80, OPCODES[name],
                                     feature, device << 24 | sector, count))
        bus("writel", self._CI, 1 << slot)

    def status(self):
        return self.bus("readl", self._TFD) & 0xff

    def is_busy(self):
        return self.bus("readl", self._CI) | self.bus("readl", self._SACT)


class IdeVm(AtaVm):
    """The disk is the primary master of PIIX."""

    BOARD = "pc"
    _DATA, _STATUS, _CONTROL, _BUS_MASTER = 0x1f0, 0x1f7, 0x3f6, 0xc000

    def reset(self):
        self.bus.write_config(1, 1, {0x20: self._BUS_MASTER, 0x04: 5})
        self.stop_dma()
        self.reset_drive()
        self.bus("outl", self._BUS_MASTER + 4, TABLES)

    def reset_drive(self):
        for value in 4, 0:
            self.bus("outb", self._CONTROL, value)
        poll("the software reset", lambda: not self.is_busy())

    def start_dma(self):
        self.bus("outb", self._BUS_MASTER, 1)

    def stop_dma(self):
        self.bus("outb", self._BUS_MASTER, 0)

    def send_command(self, name, sector=0, count=0, data=b"", feature=0,
                     device=LBA):
        """Like issue(), but leaves the bus master alone."""
        self._is_pio = not name.endswith(("dma", "trim"))
        self._data, self._moved = data, 0
        if data:
            self.bus.write(BUFFERS, data)
        self.bus.write(TABLES,
                       struct.pack("<IHH", BUFFERS, count * SECTOR, 0x8000))
        for port, value in enumerate(
                struct.pack("<BBIB", feature, count, device << 24 | sector,
                            OPCODES[name]), self._DATA + 1):
            self.bus("outb", port, value)

    def issue(self, *command, **more):
        self.stop_dma()
        self.send_command(*command, **more)
        if not self._is_pio:
            self.start_dma()

    def transfer(self):
        """Moves a quarter of a sector by PIO, if the drive is ready."""
        if not self._is_pio or not self.status() & DRQ:
            return
        for at in range(self._moved, self._moved + SECTOR // 4, 4):
            if self._data:
                self.bus("outl", self._DATA,
                         *struct.unpack_from("<I", self._data, at))
            else:
                self.bus("writel", BUFFERS + at, self.bus("inl", self._DATA))
        self._moved += SECTOR // 4

    def status(self):
        return self.bus("inb", self._STATUS)

    def is_busy(self):
        return self.status() & (BSY | DRQ)
