# SPDX-License-Identifier: GPL-2.0-or-later
"""Boots the lab's kernel on Bochs, which emulates Intel's VMX."""

import contextlib
import functools
import gzip
import os
import struct
import subprocess
from pathlib import Path

from kmrtest import build
from kmrtest.engine import bare_metal, virtio

SOURCE = build.TESTS / "lab/bochs"
MEMORY_MIB = 1536
# The clock counts instructions. With fewer per second, timer interrupts starve
# a guest. With more, each second of a busy guest costs more real time.
MIPS = 400
# CPUID names another TSC frequency. The other parameters save instructions.
KERNEL_ARGS = (f"console=ttyS0,115200 tsc_early_khz={MIPS}000 quiet idle=halt "
               "mitigations=off cryptomgr.notests nowatchdog lsm=capability "
               "audit=0 rodata=off "
               "initcall_blacklist=ftrace_check_for_weak_functions")
CONFIGURATION = """
romimage: file={programs}/bios, options=fastboot
vgaromimage: file={programs}/vgabios
vga: update_freq=1
cpu: model=corei7_skylake_x, count={cpus}, ips={mips}000000, quantum=32
cpu: reset_on_triple_fault=0, ignore_bad_msrs=1
memory: guest={mib}, host={mib}, block_size=2048
clock: sync=none, time0=utc
plugin_ctrl: speaker=0, parallel=0
ata0-master: type=disk, path=boot
boot: disk
com1: enabled=1, mode=file, dev=results/console
com2: enabled=1, mode=term, dev={terminal}
panic: action=fatal
error: action=ignore
info: action=ignore
"""
BASE = 16 << 20  # Linux is linked for this physical address.
CHUNK, CYLINDER = 256 * virtio.SECTOR, 16 * 63 * virtio.SECTOR
PT_LOAD, PT_NOTE = 1, 4
PVH_NOTE = b"\x12\0\0\0Xen\0"  # XEN_ELFNOTE_PHYS32_ENTRY


@build.prepared
@functools.cache
def programs():
    """Returns the directory with Bochs, and builds it if necessary."""
    return subprocess.check_output([SOURCE / "build"], text=True).strip()


def _load_kernel(image):
    """Returns the memory of a bzImage from BASE on, and its PVH entry point."""
    # These are fields of the setup header in Linux's boot protocol.
    setup_sectors = image[0x1f1] + 1
    offset, size, memory_size = struct.unpack_from("<II16xI", image, 0x248)
    payload = image[setup_sectors * virtio.SECTOR + offset:][:size - 4]
    elf = subprocess.check_output(
        ["xz" if payload.startswith(b"\xfd7zXZ") else "zstd", "-dc"],
        input=payload)
    memory = bytearray(memory_size)
    headers, header_size, count = struct.unpack_from("<Q14xHH", elf, 32)
    for index in range(count):
        kind, at, address, size = struct.unpack_from(
            "<I4xQ8xQQ", elf, headers + index * header_size)
        if kind == PT_LOAD:
            memory[address - BASE:address - BASE + size] = elf[at:at + size]
        elif kind == PT_NOTE:
            entry = elf.index(PVH_NOTE, at) + len(PVH_NOTE)
    return memory, struct.unpack_from("<I", elf, entry)[0]


def _pad(data, unit):
    return data + bytes(-len(data) % unit)


def _make_boot_disk(path, kernel, command_line):
    memory, entry = _load_kernel(Path(kernel, "vmlinuz").read_bytes())
    initrd = gzip.decompress(Path(kernel, "initrd").read_bytes())
    # Checking the modules' signatures and BTF would take a third of the boot.
    for marker in b"~Module signature appended~", b"\0.BTF\0":
        initrd = initrd.replace(marker, marker.swapcase())
    addresses = {}
    for name, data in (("CMDLINE", command_line.encode() + b"\0"),
                       ("INITRD", initrd), ("END", b"")):
        memory = _pad(memory, CHUNK)
        addresses[name] = BASE + len(memory)
        memory += data
    bare_metal.assemble(SOURCE / "boot.S", path,
                        "--oformat=binary,-Ttext=0x7c00,-e0", BASE=BASE,
                        ENTRY=entry, MIB=MEMORY_MIB, INITRD_SIZE=len(initrd),
                        **addresses)
    path.write_bytes(_pad(_pad(path.read_bytes(), CHUNK) + memory, CYLINDER))


def start(directory, kernel, kernel_args, model, terminal, log):
    """Starts the machine of a nested.Host, and returns its process."""
    # A reboot by triple fault ends Bochs.
    _make_boot_disk(directory / "boot", kernel,
                    f"{KERNEL_ARGS} reboot=triple lab.env={directory}/env "
                    + kernel_args)
    (directory / "bochsrc").write_text(CONFIGURATION.format(
        programs=programs(), cpus=model.cpus, mips=MIPS, mib=MEMORY_MIB,
        terminal=terminal))
    with contextlib.ExitStack() as stack:
        fds = [stack.enter_context(virtio.serve(device)).fileno()
               for device in (virtio.Disk(directory / "disk"),
                              virtio.FileSystem("machine", "/"),
                              virtio.FileSystem("results",
                                                directory / "results", True))]
        # The tunable gives Bochs transparent huge pages.
        return subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", f"{programs()}/bochs", "-q",
             "-f", "bochsrc"], cwd=directory,
            env={**os.environ, "BXSHARE": programs(),
                 "GLIBC_TUNABLES": "glibc.malloc.hugetlb=1",
                 "BOCHS_VIRTIO": " ".join(map(str, fds))},
            stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=fds)
