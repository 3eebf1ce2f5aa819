# SPDX-License-Identifier: GPL-2.0-or-later
"""Builds the guest's initramfs from the workload and this host's modules."""

import gzip
import lzma
import re
import stat
import subprocess
from pathlib import Path

from . import Failure, cluster

MODULES = ["virtio_pci", "virtio_blk", "virtio_net", "evdev", "button"]
DECOMPRESS = {
    ".ko": bytes, ".gz": gzip.decompress, ".xz": lzma.decompress,
    ".zst": lambda data: subprocess.check_output(["zstd", "-d"], input=data)}


def module_name(path):
    return Path(path).name.partition(".")[0]


def module_files(release):
    """Yields the files of MODULES, each after those that it needs."""
    tree = Path("/lib/modules", release)
    lines = (tree / "modules.dep").read_text().replace(":", "").splitlines()
    needs = {module_name(line.split()[0]): line.split() for line in lines}
    for path in (tree / "modules.builtin").read_text().split():
        needs[module_name(path)] = []
    for name in MODULES:
        if name not in needs:
            raise Failure(f"the kernel {release} lacks the module {name}; "
                          "select another one with --kernel")
        yield from (tree / path for path in reversed(needs[name]))


def cpio_entry(path, mode, data=b""):
    """See the kernel's "initramfs buffer format"."""
    name = path.lstrip("/").encode() + b"\0"
    fields = (0, mode, 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(name), 0)
    header = b"070701" + b"%08x" * len(fields) % fields + name
    return b"".join(part + bytes(-len(part) % 4) for part in (header, data))


def initramfs(init, release):
    modules = {module_name(path): DECOMPRESS[path.suffix](path.read_bytes())
               for path in module_files(release)}
    files = {f"/modules/{name}": data for name, data in modules.items()}
    files["/modules/order"] = "\n".join(modules).encode()
    files["/init"] = Path(init).read_bytes()
    for library in re.findall(r"(/\S+) \(0x", cluster.run("ldd", init)):
        files[library] = Path(library).read_bytes()
    directories = {str(parent) for path in files
                   for parent in Path(path).parents} - {"/"}
    entries = [cpio_entry(path, stat.S_IFDIR | 0o755)
               for path in sorted(directories)]
    entries += [cpio_entry(path, stat.S_IFREG | 0o755, data)
                for path, data in files.items()]
    return gzip.compress(b"".join(entries) + cpio_entry("TRAILER!!!", 0), 6)
