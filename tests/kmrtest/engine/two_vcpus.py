# SPDX-License-Identifier: GPL-2.0-or-later
"""Controls the guest engine/firmware.S under KVM."""

from kmrtest import build
from kmrtest.engine import bare_metal
from kmrtest.wait import wait_for

EVENT_S = 30  # An event that takes longer is lost.
# The firmware's interface. The ports are spare registers of the DMA controller.
COUNTERS = {"COMMANDS": 0x1000, "STARTS": 0x1004, "SMIS": 0x1008,
            "WRITES": 0x100c}
COMMAND_PORT, STAY_IN_SMM_PORT = 0x81, 0x82
CMD_WRITE, CMD_SMI, CMD_INIT, CMD_SIPI = 1, 0x42, 0x45, 0x46
CMD_COPY, COPY_BYTES = 2, 900
CMD_COALESCED = 0x40  # It is also the index of a spare CMOS register.
RTC_INDEX_PORT, RTC_DATA_PORT = 0x70, 0x71
E1000 = "-device", "e1000,addr=5,romfile="
E1000_BAR, E1000_RDT = 0xe0000000, 0xe0002818
WRITER_MIB = 32


def assemble(directory, writer_mib):
    return bare_metal.assemble(
        build.TESTS / "engine/firmware.S", directory / "firmware",
        bare_metal.ROM, COMMAND_PORT=COMMAND_PORT,
        STAY_IN_SMM_PORT=STAY_IN_SMM_PORT, CMD_WRITE=CMD_WRITE,
        CMD_COPY=CMD_COPY, COPY_BYTES=COPY_BYTES,
        CMD_COALESCED=CMD_COALESCED, RTC_INDEX_PORT=RTC_INDEX_PORT,
        E1000_RDT=E1000_RDT, WRITER_MIB=writer_mib, **COUNTERS)


class Guest:
    """The firmware on two vCPUs. `first` are arguments of the first QEMU."""

    def __init__(self, qemu, firmware, *more, mib=4, first=()):
        self.qemu = qemu
        self.mib = mib
        self.arguments = ("-accel", "kvm", "-bios", firmware, "-M", "pc",
                          "-smp", "2", "-m", str(mib),
                          "-global", "apic-common.vapic=off", *more)
        self.primary, self.standby = qemu.start(*self.arguments, *first), None
        self.expect("COMMANDS", 1)

    def count(self, name):
        return int.from_bytes(self.primary.memory(4, COUNTERS[name]), "little")

    def expect(self, name, wanted):
        wait_for(f"the guest's count of {name} to reach {wanted}",
                 lambda: self.count(name) >= wanted, EVENT_S, 0.02)
        assert self.count(name) == wanted

    def out(self, port, value, size="b"):
        self.primary.hmp(f"o /{size} {port:#x} {value:#x}")

    def send(self, *ipis):
        for ipi in ipis:
            done = self.count("COMMANDS")
            self.out(COMMAND_PORT, ipi)
            self.expect("COMMANDS", done + 1)

    def prepare_coalesced_writes(self):
        for register, value in (0x10, E1000_BAR), (0x04, 2):  # Map the e1000.
            self.out(0xcf8, 0x80002800 | register, "w")
            self.out(0xcfc, value, "w")
        for index in CMD_COALESCED, CMD_COALESCED + 1:
            self.out(RTC_INDEX_PORT, index)
            self.out(RTC_DATA_PORT, index)

    def assert_coalesced_writes(self):
        values = [int(self.primary.hmp(read).split()[-1], 16)
                  for read in (f"i /b {RTC_DATA_PORT}", f"xp /wx {E1000_RDT}")]
        assert values == [CMD_COALESCED] * 2, f"the devices have {values}"

    def latch_init(self):
        """Sends an INIT to the second vCPU while that stays in SMM."""
        self.out(STAY_IN_SMM_PORT, 1)
        self.send(CMD_SMI)
        self.expect("SMIS", 1)
        self.send(CMD_INIT)

    def expect_latched_init(self):
        self.out(STAY_IN_SMM_PORT, 0)

        def starts():
            self.send(CMD_SIPI)  # It is ignored until the vCPU has left SMM.
            return self.count("STARTS") > 1

        wait_for("the second vCPU to start again", starts, EVENT_S)
        assert self.count("STARTS") == 2
