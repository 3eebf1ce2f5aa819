# SPDX-License-Identifier: GPL-2.0-or-later
"""Links QEMU's objects with the recorder and the player.

QEMU's build directory is only read, so the packaged emulator has neither.
"""

import fcntl
import hashlib
import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from kmrtest import build

CACHE = build.CACHE / "native"
SOURCES = build.TOP / "qemu-patches/replay"
TARGET = "qemu-system-x86_64"
MODEL = "libqemu-x86_64-softmmu.a.p/migration_ram.c.o"  # Its flags are ours.
KEPT = 8  # A linked emulator has 20 MiB.


def link(directory):
    """Returns the emulator for a build directory in which ninja has run."""
    directory = Path(directory).resolve()
    if not (directory / TARGET).exists():
        sys.exit(f"{directory} has no {TARGET}")
    sources = sorted(SOURCES.glob("*.[ch]"))
    text = "".join(source.read_text() for source in sources)
    key = hashlib.sha256(text.encode() + (directory / TARGET).read_bytes())
    path = CACHE / "emulators" / key.hexdigest()[:16]
    path.parent.mkdir(parents=True, exist_ok=True)
    if not path.exists():
        with build.making(path) as new:
            new.mkdir()
            objects = [compile_source(directory, source, new)
                       for source in sources if source.suffix == ".c"]
            wrapped = re.findall(r"(?m)^typeof\((\w+)\) __wrap_", text)
            subprocess.run([directory / "../cc", "-o", new / TARGET, *objects,
                            *(f"-Wl,--wrap={name}" for name in wrapped),
                            *link_arguments(directory)],
                           cwd=directory, check=True)
    path.touch()
    for old in sorted(path.parent.iterdir(),
                      key=lambda each: -each.stat().st_mtime)[KEPT:]:
        subprocess.run(["rm", "-rf", old], check=True)
    return str(path / TARGET)


def compile_source(directory, source, output):
    commands = json.loads((directory / "compile_commands.json").read_text())
    command = shlex.split(next(each["command"] for each in commands
                               if each["output"] == MODEL))
    path = output / f"{source.stem}.o"
    subprocess.run([*command[:command.index("-MD")], "-o", path, "-c", source],
                   cwd=directory, check=True)
    return path


def link_arguments(directory):
    rule = re.search(rf"(?m)^build {TARGET}: \S+ ([^|\n]*).*\n"
                     r" LINK_ARGS = (.*)",
                     (directory / "build.ninja").read_text())
    return rule[1].split() + shlex.split(rule[2])


def _build(name, top):
    """Updates the tree `name` from the qemu-patches in `top`, and links it."""
    tree = CACHE / "trees" / name
    tree.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{tree}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        subprocess.run([top / "qemu-patches/build", "--tree", tree], check=True)
        meson = tree / "meson/usr/lib/python3/dist-packages"
        subprocess.run(["ninja", "--quiet", "-C", tree / "build", TARGET],
                       env={**os.environ, "PYTHONPATH": str(meson)},
                       stdout=sys.stderr, check=True)
        return link(tree / "build")


def of_this_tree():
    return _build("this", build.TOP)


def of_release(release):
    top = CACHE / "sources" / release
    if not top.exists():
        CACHE.mkdir(exist_ok=True)
        with build.making(top) as new:
            new.mkdir()
            build.unpack_engine(release, new)
    return _build(release, top)
