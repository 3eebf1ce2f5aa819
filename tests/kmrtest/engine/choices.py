# SPDX-License-Identifier: GPL-2.0-or-later
"""virt-install's machine, with what its size and its host select.

The table in docs/design/defaults.md says what selects each choice. A test
machine cannot hold a large guest, so a small one gets that guest's settings.
"""

import contextlib
import dataclasses
import shutil
from pathlib import Path

from kmrtest.engine import kept, nested
from kmrtest.engine.machine import dirty_ring_sizes
from kmrtest.engine.pair import Pair
from kmrtest.engine.testbed import Testbed
from kmrtest.engine.vmconfig import VmConfig

CHOICES = {
    "log": ("tcg", "bitmap", "ring"),
    "backing": ("kept", "numa", "locked", "huge"),
    "size": ("small", "large"),
    "vcpus": ("up", "smp"),
    "link": ("fast", "slow"),
    "firmware": ("bios", "uefi"),
    "display": ("spice", "headless"),
}
MEMORY_MIB = 256
RING_ENTRIES = 16384
LARGE_SETTINGS = {"sync_channels": 4, "staging": 256 << 20}  # as for 32 GiB
# TLS and the usual rate of checkpoints would starve a guest on an L1 host.
L1_SETTINGS = {"tls": None, "interval_ms": 1000}
OVMF = "/usr/share/OVMF/OVMF_{}_4M{}.fd"

BOARD = """
    -machine smm=on,vmport=off,hpet=off,usb=off -rtc base=utc,driftfix=slew
    -global ICH9-LPC.disable_s3=1 -global ICH9-LPC.disable_s4=1
    -device pcie-root-port,id=port1,chassis=1 -device qemu-xhci,bus=port1
    -device pcie-root-port,id=port2,chassis=2"""
DISPLAY = """
    -spice unix=on,addr={path}.spice,disable-ticketing=on,seamless-migration=on
    -device virtio-vga -device usb-tablet -audiodev spice,id=audio
    -device ich9-intel-hda -device hda-duplex,audiodev=audio
    -chardev spicevmc,id=redir,name=usbredir -device usb-redir,chardev=redir"""
UEFI = """
    -global driver=cfi.pflash01,property=secure,value=on
    -drive if=pflash,format=raw,readonly=on,file={code}
    -drive if=pflash,format=raw,file={variables}"""
# Like that of a large guest, a part of the memory is above 4 GiB.
LARGE = "-machine max-ram-below-4g=192M"
BACKINGS = {
    "kept": "",
    "numa": """
        -object memory-backend-ram,id=m0,size={half}M -numa node,memdev=m0
        -object memory-backend-ram,id=m1,size={half}M -numa node,memdev=m1""",
    "locked": "-overcommit mem-lock=on",
    "huge": """
        -object memory-backend-memfd,id=m0,size={all}M,hugetlb=on,prealloc=on
        -machine memory-backend=m0""",
}


@dataclasses.dataclass(frozen=True)
class Machine(VmConfig):
    """`choices` has one value of each entry of CHOICES."""

    choices: frozenset = frozenset()

    @classmethod
    def of(cls, words):
        choices = frozenset(words.split())
        accel = {"tcg": "tcg", "bitmap": "kvm",
                 "ring": f"kvm,dirty-ring-size={RING_ENTRIES}"}
        [log] = choices.intersection(accel)
        return cls(
            choices=choices, accel=accel[log], board="q35", replicated=True,
            vcpus=2 if "smp" in choices else 1, load="idle",
            extras=("balloon", "agent"),
            kernel_args="workload.load=mem:4 cryptomgr.notests")

    def has(self, choice):
        return choice in self.choices

    @property
    def memory_mib(self):
        return MEMORY_MIB


class Hosts(Testbed):
    def _set_up(self):
        super()._set_up()
        if self.config.has("huge"):
            self._reserve_huge_pages()
        for side in 0, 1:
            shutil.copy(OVMF.format("VARS", ""), self.flash_image(side))

    def _reserve_huge_pages(self):
        assert nested.is_inside(), "this would reconfigure a real machine"
        pool = Path("/proc/sys/vm/nr_hugepages")
        self.callback(pool.write_text, "0")
        pool.write_text(str(MEMORY_MIB))  # Each page has 2 MiB.

    def _device_arguments(self, name, side):
        config = self.config
        [backing] = config.choices.intersection(BACKINGS)
        parts = [BOARD, BACKINGS[backing]]
        if config.has("spice"):
            parts.append(DISPLAY)
        if config.has("uefi"):
            parts.append(UEFI)
        if config.has("large"):
            parts.append(LARGE)
        if config.has("large") and not config.has("huge"):
            parts.append("-run-with async-teardown=on")
        words = " ".join(parts).format(
            path=self.directory / name, all=MEMORY_MIB, half=MEMORY_MIB // 2,
            code=OVMF.format("CODE", ".secboot"),
            variables=self.flash_image(side)).split()
        return [*super()._device_arguments(name, side), *words,
                *kept.keep_for()]


class ChosenPair(Pair):
    """Starts each pair with the settings that kemarid would choose."""

    def __init__(self, testbed):
        super().__init__(testbed)
        self._memory = {}  # what each side has kept
        self._keep_memory(self.primary)
        large = LARGE_SETTINGS if self.config.has("large") else {}
        self.configure(**large, **(L1_SETTINGS if nested.is_inside() else {}))

    def _keep_memory(self, machine):
        if not self.config.has("kept"):
            return
        if ram := self._memory.get(machine.side):
            kept.reuse(machine, ram, timeout_ms=60000)
            self.primary.command("x-kemari-compare-ram", peer=machine.instance)
        else:
            self._memory[machine.side] = self.testbed.enter_context(
                contextlib.closing(kept.open_ram(machine)))

    def start_peer(self):
        peer = super().start_peer()
        self._keep_memory(peer)
        return peer

    def _set_up_tls(self):
        super()._set_up_tls()
        if self.config.has("slow"):
            self.primary.command("x-kemari-compress")

    def assert_choices_apply(self):
        """QEMU only warns if it cannot have some of them."""
        has, primary = self.config.has, self.primary
        maps = Path(f"/proc/{primary.process.pid}/maps").read_text()
        multifd = primary.command("query-migrate")["ram"]["multifd-bytes"]
        assert {
            "ring": bool(dirty_ring_sizes(maps)),
            "kept": "kemari-ram" in maps,
            "locked": primary.memory_kib("VmLck") >= MEMORY_MIB << 10,
            "huge": primary.memory_kib("HugetlbPages") > 0,
            "large": multifd > 0,
            "slow": primary.kemari()["compressed"],
        } == {each: has(each) for each in
              ("ring", "kept", "locked", "huge", "large", "slow")}
