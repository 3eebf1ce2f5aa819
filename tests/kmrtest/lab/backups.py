# SPDX-License-Identifier: GPL-2.0-or-later
"""Changes the disks of a LedgerVM, and compares them with their backups."""

import dataclasses
import json
import re
import time
import uuid
from pathlib import Path

from kmrtest.lab import base, cluster, ledger, pair
from kmrtest.lab.disks import live_path
from kmrtest.wait import wait_for

MIB = 1 << 20


def outside(path):
    """Returns the test's path of a file that all nodes share."""
    return Path(str(path).replace(base.SHARED, f"{base.DATA}/shared"))


def edit_xml(guest, old, new, nodes=ledger.NODES):
    for node in nodes:
        path = live_path(node, guest.xml)
        path.write_text(path.read_text().replace(old, new))


def fill(guest, byte, offset_mib, mib, disk=0):
    """Writes through the guest's device, and waits for both replicas."""
    primary, standby = guest.wait_protected()
    device = f"/machine/peripheral/virtio-disk{disk}/virtio-backend"
    data = f"-q -P {byte} {offset_mib}M {mib}M"
    guest.monitor(primary, f'qemu-io -d {device} "aio_write -f {data}"')
    guest.wait("to write", lambda: all(base.run(
        ["qemu-io", "-rU", "-f", guest.formats[node], "-c", f"read {data}",
         guest.file(node, disk)], check=False).returncode == 0
        for node in (standby, primary)))


def snapshot(guest, node, disk=0):
    """Returns a copy of an idle guest's disk."""
    path = f"{base.DATA}/{uuid.uuid4()}"
    base.run(["qemu-img", "convert", "-U", guest.file(node, disk), path])
    return path


def assert_same(one, other):
    __tracebackhide__ = True
    done = base.run(["qemu-img", "compare", "-U", one, other], check=False)
    assert done.returncode == 0, f"{one}, {other}: {done.stdout}{done.stderr}"


class Backup:
    """Runs `kemarictl backup`. `path` is the result, as the test sees it."""

    def __init__(self, node, vm, options="", directory=base.SHARED):
        self.text = pair.assert_kemarictl(
            node, f"backup {vm} {directory} {options}", 0)
        print(self.text)
        self.path = outside(re.search(r"backed up to (\S+)", self.text)[1])
        self.name = self.path.name
        self.image = self.path / "vda.qcow2"
        self.compared_mib = float(re.search(r"(\S+) MiB compared",
                                            self.text)[1])


def intercept(node, command, program, word, action="kill -9 $KEMARICTL"):
    """Runs `kemarictl command`, and returns a CompletedProcess.

    The shell command `action` precedes each call of `program` that has `word`
    in its arguments, or in the patch that it gives to cibadmin.
    """
    if program.startswith("qemu-"):  # The action needs root's privileges.
        program, word = "setpriv", f"{program}*{word}"
    directory = f"{base.SHARED}/{uuid.uuid4()}"
    outside(directory).mkdir()
    wrapper = outside(directory) / program
    wrapper.write_text(f"""#!/bin/sh
        PATH=${{PATH#*:}}
        [ "$1" != --patch ] || patch=$(cat)
        case "$* $patch" in *{word}*) {action} ;; esac
        [ "$1" = --patch ] || exec {program} "$@"
        printf %s "$patch" | {program} "$@"
        """)
    wrapper.chmod(0o755)
    return cluster.in_node(
        node, "sh", "-c",
        f"KEMARICTL=$$ PATH={directory}:$PATH exec kemarictl {command}",
        timeout=120)


def restore(node, vm, options="", status=0, text="restored from"):
    """Runs `kemarictl restore`, and returns the paths of the data it kept."""
    __tracebackhide__ = True
    printed = pair.assert_kemarictl(
        node, f"restore {vm} {base.SHARED} --accept-data-loss {options}",
        status, text)
    print(printed)
    return re.findall(r"old data is kept in (\S+)", printed)


def listing(node: str, vm: str) -> list[dict[str, object]]:
    """Returns the backups that `kemarictl backup --list` shows."""
    return json.loads(pair.on(node, "kemarictl", "backup", vm, base.SHARED,
                              "--list", "--output-as=json"))["backups"]


@dataclasses.dataclass
class Cost:
    """What a restore took. The kernel has counted the writes."""

    written_mib: float     # by the command, including what it has kept
    kept_mib: float        # in the backup directory
    replicated_mib: float  # on the link, with the guest's memory
    standby_mib: float     # written by the standby's QEMU
    command_s: float
    protected_s: float     # from the command's start


def measure_restore(guest: ledger.LedgerVM, node: str, *options: str) -> Cost:
    """Restores the guest, and waits for its protection."""
    def written_mib(counters: str) -> float:
        return int(re.findall(r"(?m)^write_bytes: (\d+)", counters)[0]) / MIB

    def store_mib() -> float:
        return sum(file.stat().st_size for file in outside(
            f"{base.SHARED}/{guest.name}").rglob("*")) / MIB

    def sent_mib() -> float:
        return int(pair.on(node, "cat", "/proc/net/dev").partition(
            "repl:")[2].split()[8]) / MIB

    before, sent, began = store_mib(), sent_mib(), time.monotonic()
    # A shell's counters include those of its children that have ended.
    done = cluster.in_node(
        node, "sh", "-ec", '"$@"; cat /proc/$$/io', "sh", "kemarictl",
        "restore", guest.name, base.SHARED, "--accept-data-loss", *options,
        timeout=1800)
    print(done.stdout)
    assert done.returncode == 0, done.stderr
    command_s = time.monotonic() - began
    _, standby = wait_for(
        "protection", lambda: pair.roles(guest.name), 1800, 0.5)
    protected_s = time.monotonic() - began
    return Cost(
        written_mib(done.stdout), store_mib() - before,
        sent_mib() - sent,
        written_mib(pair.on(
            standby, "cat", f"/proc/{pair.qemu_pid(standby, guest.name)}/io")),
        command_s, protected_s)
