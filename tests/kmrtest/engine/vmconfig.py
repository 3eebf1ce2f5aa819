# SPDX-License-Identifier: GPL-2.0-or-later
"""Describes the hardware of the test guest and the load that it runs."""

import dataclasses
import typing

from kmrtest.engine import network
from kmrtest.engine.image import FORMATS

BOARDS = ("pc", "q35")
# Each supported release of QEMU has these versions of the boards.
MACHINE_TYPES = {"pc": "pc-i440fx-10.0", "q35": "pc-q35-10.0"}
DISKS = ("blk", "scsi")
NICS = ("virtio", "e1000", "e1000e", "rtl8139", "vmxnet3")
EXTRAS = ("rng", "balloon", "agent", "flash", "iothread", "cd")
BIOS = "/usr/share/seabios/bios-256k.bin"
FLASH_SIZE = 128 << 10
FLASH_ADDRESS = (4 << 30) - (256 << 10) - FLASH_SIZE  # just below the BIOS


class Load(typing.NamedTuple):
    """The parameters of the workload in the guest, and of its Client."""

    kernel_args: str = ""
    client: dict = {}
    replies: int = 30  # So many replies show that the guest works.


LOADS = {
    "idle": Load("", {"connections": 1, "interval_ms": 200}, replies=3),
    "client": Load(),
    "writer": Load("workload.writers=1"),
    "parallel": Load("workload.writers=4 workload.load=mem:16"),
    "network": Load("", {"connections": 16, "interval_ms": 1, "payload": 1400}),
    "ports": Load("workload.load=port:1"),
    "clocks": Load("workload.clocks=1 workload.writers=1"),
    "overload": Load("workload.load=full:96 workload.writers=1",
                     {"connections": 4}),
    "bulk": Load("workload.bulk=1", {"payload": 3072}),
}
RANDOM_LOADS = tuple(name for name in LOADS if name not in ("overload", "bulk"))


@dataclasses.dataclass(frozen=True)
class VmConfig:
    """Everything that is fixed from the boot of a guest on."""

    board: str = "pc"
    accel: str = "tcg"
    vcpus: int = 1
    load: str = "client"
    disks: tuple = ("blk",)  # of DISKS, or "ata": IDE on pc, SATA on q35
    formats: tuple = ("raw", "raw")  # Replicated disks are always raw.
    replicated: bool = False
    storage_paths: bool = False  # Each side has a StoragePath to one disk.
    rbd: bool = False  # The disks are raw images in Ceph.
    stop_on_io_error: bool = False
    nics: tuple = ("virtio",)
    queues: int = 1  # of each disk, and of a first NIC that is virtio
    default_tcp: bool = False  # There is one connection, and no tuned timer.
    extras: tuple = ()
    qemu_args: tuple = ()
    kernel_args: str = ""

    @classmethod
    def random(cls, rng, **fixed):
        """Returns a random configuration that has the `fixed` fields."""
        def one_or_two(*choices):
            return tuple(rng.choices(*choices, k=rng.choice((1, 1, 2))))

        return dataclasses.replace(cls(
            load=rng.choice(RANDOM_LOADS),
            board=rng.choice(BOARDS),
            vcpus=rng.choices((1, 2, 4, 8), (3, 3, 2, 1))[0],
            disks=one_or_two(DISKS),
            nics=one_or_two(NICS, (8, 2, 2, 1, 1)),
            queues=rng.choice((1, 2, 4)),
            extras=tuple(name for name in EXTRAS if rng.random() < 0.4),
            formats=tuple(rng.choices(FORMATS, (3, 2, 1), k=2))), **fixed)

    def __str__(self):
        changed = [f"{field.name}={getattr(self, field.name)!r}"
                   for field in dataclasses.fields(self)
                   if getattr(self, field.name) != field.default]
        return f"VmConfig({', '.join(changed)})"

    @property
    def is_minimal(self):
        """Whether the guest needs no optional kernel modules."""
        return (self.disks, self.nics, self.extras) == (
            ("blk",), ("virtio",), ())

    @property
    def needs_generic_kernel(self):
        return (any(nic != "virtio" for nic in self.nics)
                or (self.board == "q35"
                    and ("cd" in self.extras or "ata" in self.disks)))

    @property
    def memory_mib(self):
        if self.vcpus > 32:
            return 256
        return 128 if self.is_minimal and self.load != "overload" else 192

    def format_of(self, disk):
        return "raw" if self.replicated or self.rbd else self.formats[disk]

    def is_multi_queue(self, nic):
        return nic == 0 and self.nics[0] == "virtio" and self.queues > 1

    def kernel_command_line(self):
        names = {"blk": iter(("/dev/vda", "/dev/vdb")),
                 "scsi": iter(("/dev/sda", "/dev/sdb"))}
        names["ata"] = names["scsi"]
        extras = {
            # A replicated disk ignores discards during a resync.
            "trim": f"workload.trim={2 if self.replicated else 1}",
            "rng": "workload.rng=1",
            "agent": "workload.agent=1",
            "tpm": "workload.tpm=1",
            # The pages that the balloon takes must not be zero already.
            "balloon": "workload.predirty=48 init_on_alloc=0",
            "flash": f"workload.flash={FLASH_ADDRESS:x}",
            # The guest reads the CD by DMA (1) or by PIO (2).
            "cd": f"workload.cd={1 if self.vcpus == 1 else 2}",
            "iothread": ""}
        args = [
            # On a starved host, Linux fails its timer check and panics.
            "console=ttyS0 quiet no_timer_check",
            f"workload.ip={network.GUEST_IP}/24",
            f"workload.port={network.WORKLOAD_PORT}",
            "workload.disk=" + ",".join(next(names[bus]) for bus in self.disks),
            *(extras[name] for name in self.extras),
            LOADS[self.load].kernel_args, self.kernel_args]
        if not self.is_minimal:
            args.append("workload.extra_drivers=1")
        if "ata" in self.disks:
            args.append("workload.ata=1")
        if len(self.nics) > 1:
            args.append(f"workload.ip2={network.GUEST_IPS[1]}")
        if self.default_tcp:
            args.append("workload.default_tcp=1")
        return " ".join(filter(None, args))

    def disk_arguments(self, disk):
        """Returns QEMU's arguments for the device of the node disk`disk`."""
        options = f"drive=disk{disk}"
        if self.stop_on_io_error:
            options += ",rerror=stop,werror=stop"
        if self.disks[disk] == "ata":
            # On IDE, two disks are the master and the slave of one bus.
            bus = 1 + disk if self.board == "q35" else 1
            return ["-device", f"ide-hd,bus=ide.{bus},{options}"]
        if self.disks[disk] == "scsi":
            return ["-device",
                    f"virtio-scsi-pci,id=scsi{disk},num_queues={self.queues}",
                    "-device", f"scsi-hd,bus=scsi{disk}.0,{options}"]
        device = f"virtio-blk-pci,num-queues={self.queues},{options}"
        if "iothread" in self.extras:
            return ["-object", f"iothread,id=io{disk}",
                    "-device", f"{device},iothread=io{disk}"]
        return ["-device", device]

    def nic_arguments(self, nic, side):
        model = self.nics[nic].replace("virtio", "virtio-net-pci")
        netdev = (f"tap,id=net{nic},ifname={network.tap_name(nic, side)},"
                  "script=no,downscript=no")
        device = (f"{model},netdev=net{nic},mac=52:54:00:4b:4d:0{nic + 1},"
                  "romfile=")
        if self.is_multi_queue(nic):
            netdev += f",queues={self.queues}"
            device += f",mq=on,vectors={2 * self.queues + 2}"
        return ["-netdev", netdev, "-device", device]


def flash_arguments(path):
    """Returns QEMU's arguments for a writable flash, and creates its image."""
    with open(path, "ab") as file:
        file.truncate(FLASH_SIZE)
    return ["-drive", f"if=pflash,unit=0,format=raw,readonly=on,file={BIOS}",
            "-drive", f"if=pflash,unit=1,format=raw,file={path}"]
