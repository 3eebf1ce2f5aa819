# SPDX-License-Identifier: GPL-2.0-or-later
"""Builds a disk with the programs of stress.py, from Debian's packages."""

import hashlib
import lzma
import os
import re
import shutil
from pathlib import Path

from kmrtest import build
from kmrtest.component import run, unpacked_packages
from kmrtest.lab import vm

PROGRAMS = "stress-ng", "stressapptest", "fio"  # Each is also a package.
SELFTESTS = "tools/testing/selftests"
CACHE = build.CACHE / "stress"


def dependency(metapackage, prefix):
    """Returns the name of a package that has its version in its name."""
    return re.search(rf" ({prefix}\d\S*)",
                     run("apt-cache", "depends", metapackage))[1]


def _selftest_sources():
    sources = CACHE / "linux"
    if not sources.exists():
        with build.making(sources) as new:
            new.mkdir()
            run("apt-get", "download",
                dependency("linux-source", "linux-source-"), cwd=new.parent)
            run("bash", "-o", "pipefail", "-c", f"""
                dpkg-deb --fsys-tarfile ../*.deb |
                tar -xO --wildcards '*/linux-source-*.tar.xz' |
                tar -xJ --strip-components=1 --wildcards \
                    '*/'{SELFTESTS}/{{x86,lib.mk,'kselftest*'}} \
                    '*/arch/x86/include/asm/desc_defs.h'""", cwd=new)
    return sources / SELFTESTS / "x86"


def _add_selftests(directory):
    """The 32-bit ones are static, because the disk has no 32-bit libc."""
    # Debian has 32-bit libraries only for its own compiler.
    version = run("/usr/bin/gcc", "-dumpversion").strip()
    usr = unpacked_packages("libc6-dev-i386", f"lib32gcc-{version}-dev") / "usr"
    compiler = (f"/usr/bin/gcc -B{usr}/lib/gcc/x86_64-linux-gnu/{version} "
                f"-B{usr}/lib32 -idirafter /usr/include/x86_64-linux-gnu "
                f"-idirafter {usr}/include/x86_64-linux-gnu -static")
    sources = _selftest_sources()
    make = "make", "-C", sources, "CAN_BUILD_I386=1", "CAN_BUILD_X86_64=1"
    run(*make, "CC=/usr/bin/gcc -s", "all_64")
    run(*make, f"CC={compiler} -s", "all_32")
    for program in *sources.glob("*_32"), *sources.glob("*_64"):
        shutil.copy(program, directory)


def _add_programs(root):
    missing = re.findall(r"^Inst (\S+)", run(
        "apt-get", "install", "--simulate", "--no-install-recommends",
        *PROGRAMS), re.M)
    tree = unpacked_packages(*dict.fromkeys([*PROGRAMS, *missing]))
    path = ":".join({str(each.parent) for each in tree.rglob("lib*.so*")})
    for name in PROGRAMS:
        program = shutil.copy(tree / "usr/bin" / name, root / "bin")
        needed = run("ldd", program,
                     env={**os.environ, "LD_LIBRARY_PATH": path})
        assert "not found" not in needed, needed
        for library in re.findall(r"(/\S+) \(", needed):
            shutil.copy(library, root / "lib")


def image():
    """Returns an ext2 image for /usr."""
    key = hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:16]
    disk = CACHE / f"{key}.img"
    if not disk.exists():
        with build.making(disk) as new:
            root = new.with_name("root")
            for name in "bin", "lib", "selftests":
                (root / name).mkdir(parents=True)
            _add_programs(root)
            _add_selftests(root / "selftests")
            run("mke2fs", "-q", "-t", "ext2", "-b", 4096, "-d", root, new,
                "256M")
    return disk


def kernel():
    """Returns the generic kernel unpacked, which halves the time of a boot."""
    packed = Path(vm.kernel(), "vmlinuz")
    elf = CACHE / f"{packed.parent.name}.vmlinux"
    if not elf.exists():
        data = packed.read_bytes()
        with build.making(elf) as new:
            new.write_bytes(lzma.LZMADecompressor().decompress(
                data[data.index(b"\xfd7zXZ\0"):]))
    return elf


def prepare():
    """Fills the cache for an L1 host, which has no network."""
    image()
    kernel()
