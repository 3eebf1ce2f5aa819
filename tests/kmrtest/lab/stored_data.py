# SPDX-License-Identifier: GPL-2.0-or-later
"""Lets this build write one file of each stored format, into formats/VERSION.

usage: tests/formats/generate

Run it as root, with the environment that `./quickstart build` prints.
"""

import gzip
import json
import mmap
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

from kmrtest import build
from kmrtest.lab import (adoption, backups, base, cluster, faults, ledger,
                         pacemaker, pair, tpm_vm)
from kmrtest.lab.disks import live_path
from kmrtest.wait import wait_for

STATE = "/var/lib/kemari"
OVMF = "/usr/share/OVMF/OVMF"
WRITER = "6ac6d2b6-5a1e-4c52-8b1c-1d8d3b9f6f01"
# `site setup` only asks booth whether the ticket exists.
BOOTH = """#!/bin/sh
echo 'ticket: site, leader: NONE [manual mode]'
echo 'arbitrator 10.78.3.1'"""


class Output:
    """`facts` has what the tests must find in the files."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.facts: dict[str, Any] = {}

    def keep(self, path: str, node: str = "node1", pack: bool = False) -> None:
        data = live_path(node, path).read_bytes()
        name = Path(path).name + (".gz" if pack else "")
        (self.directory / name).write_bytes(
            gzip.compress(data, mtime=0) if pack else data)


def damage_standby(guest: ledger.LedgerVM, pattern: bytes) -> None:
    """Like bit rot, a write through mmap causes no event of fanotify."""
    with open(guest.file(guest.wait_protected()[1]), "r+b") as file, \
            mmap.mmap(file.fileno(), 0) as memory:
        memory[memory.find(pattern)] ^= 1
        memory.flush()


def replicated_vm(out: Output) -> None:
    guest = ledger.LedgerVM("vm0")
    machine = tpm_vm.TpmVM(guest)
    for node in ledger.NODES[1:]:
        guest.create_image(node)
    pair.on("node1", "kemarictl", "define", guest.xml, "--disks=replicated")
    pair.shell("node1", "pcs resource create vm0 ocf:kemari:vm promotable")
    for offset_mib in 32, 33:
        guest.write()
        machine.step("node1")
        backups.fill(guest, offset_mib, offset_mib, 1)
        backup = backups.Backup("node1", "vm0")
    assert backup.name.endswith("-inc")
    base.run(["tar", "--sparse", "-czf", out.directory / "backups.tar.gz",
              "-C", backup.path.parents[1], "vm0"])
    out.keep(machine.image, pack=True)
    state = live_path("node1", f"{machine.cache}/tpm2/tpm2-00.permall")
    (out.directory / "swtpm-state.gz").write_bytes(
        gzip.compress(state.read_bytes(), mtime=0))

    damage_standby(guest, bytes([33]) * 4096)
    machine.run("verify", 1, "64 KiB")
    standby = guest.wait_protected()[1]
    out.facts["vm0"] = guest.status() | {
        "ledger": guest.ledger, "counter": machine.counter}
    for suffix in "state", "replica", "mismatches":
        out.keep(f"{STATE}/vm0.{suffix}")

    # A write without a standby stays marked in the bitmap.
    for node in ledger.NODES[1:]:
        pacemaker.ban(guest.resource, node)
    guest.wait_only_on("node1")
    guest.write(protected=False)
    out.facts["bitmap_peer"] = standby
    out.keep(f"{STATE}/vm0.bitmap", pack=True)
    guest.delete()


def undo_point(out: Output) -> None:
    guest = ledger.LedgerVM("undone")
    guest.deploy()
    backups.fill(guest, 1, 32, 1)
    backup = backups.Backup("node1", "undone", "--label=pre-update")
    backups.fill(guest, 2, 32, 1)
    backups.restore("node1", "undone")
    base.run(["tar", "--sparse", "-czf", out.directory / "undone.tar.gz",
              "-C", backup.path.parents[1], "undone"])
    out.facts["undone"] = backups.listing("node1", "undone")
    guest.delete()


def shared_vm(out: Output) -> None:
    guest = ledger.LedgerVM("shared")
    guest.define(targets=())
    pair.on("node1", "kemarictl", "define", guest.xml, "--disks=shared")
    pair.shell("node1", "pcs resource create shared ocf:kemari:vm promotable")
    guest.wait_protected()
    out.facts["shared"] = guest.status()
    out.keep(f"{STATE}/shared.state")


def uefi_variables(out: Output) -> None:
    """Each node has a copy of them, because the disks are shared."""
    guest = ledger.LedgerVM("uefi")
    guest.define(targets=())
    variables = "/var/lib/libvirt/qemu/nvram/uefi_VARS.fd"
    xml = live_path("node1", guest.xml)
    xml.write_text(xml.read_text().replace(
        "</os>", f"""<loader readonly='yes' type='pflash'>{OVMF}_CODE_4M.fd\
</loader><nvram template='{OVMF}_VARS_4M.fd'>{variables}</nvram></os>"""))
    pair.on("node1", "kemarictl", "define", guest.xml, "--disks=shared")
    guest.kemarictl("node1", "start")
    node = guest.wait_protected()[0]
    guest.kemarictl(node, "stop", "--force")
    copy = live_path(node, f"{STATE}/uefi.nvram")
    wait_for("a copy", lambda: json.loads(copy.read_text())["image"], 60)
    out.keep(f"{STATE}/uefi.nvram", node, pack=True)
    out.keep(variables, node, pack=True)


def base_image(out: Output) -> None:
    """Two nodes compare the digests of their copies."""
    guest = ledger.LinkedClone("clone")
    guest.deploy()
    out.keep(f"{STATE}/base-digests")
    out.facts["base_sha256"] = pair.on(
        "node1", "sha256sum", f"{guest.directory}/base").split()[0]
    guest.delete()
    guest.kemarictl("node1", "undefine")


def second_site(out: Output) -> None:
    guest = ledger.LedgerVM("site")
    guest.define()
    for node in ledger.NODES:
        guest.create_image(node)
    faults.install_wrapper("node1", "booth", BOOTH)
    pair.shell("node1", f"""
        kemarictl define {guest.xml} --disks=replicated
        pcs resource create site ocf:kemari:vm promotable --disabled
        mkdir /run/in /run/out
        kemarictl site setup site /run/in /run/out""")
    out.keep("/run/in/site/site.json")


def killed_adoption(out: Output) -> None:
    adoption.install_wrappers()
    domain = adoption.Domain(ledger.LedgerVM("adopted"))
    domain.interrupt("adopt --save", "virsh .save")
    out.keep(f"{STATE}/adopted.transfer")
    out.keep(f"{STATE}/adopted.save", pack=True)
    out.keep(domain.guest.image("node1"), pack=True)
    out.facts["adopted"] = {"ledger": domain.guest.ledger}


def cluster_files(out: Output) -> None:
    (out.directory / "cib").write_text(
        pair.on("node1", "cibadmin", "--query", "--scope", "configuration"))
    out.keep("/run/kemari/events", pack=True)
    wait_for("the last event to be stored", lambda: pair.output(
        "node1", f"grep -r 'it was interrupted' {STATE}/history"), 60)
    out.facts["incidents"] = json.loads(pair.on(
        "node1", "kemarictl", "events", "--incidents", "--output-as=json"))
    base.run(["tar", "-czf", out.directory / "history.tar.gz",
              "-C", live_path("node1", STATE), "history"])


def reservation(out: Output, stage: Path) -> None:
    plugin, = stage.rglob("nbdkit-kemari-plugin.so")
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "disk").write_bytes(bytes(1 << 20))
        base.run(["nbdkit", "-U", "-", plugin, f"dir={directory}", "--run",
                  f'nbdinfo --size "nbd+unix:///disk@{WRITER}@7'
                  '?socket=$unixsocket"'])
        shutil.copy(Path(directory, ".disk.reservation"),
                    out.directory / "disk.reservation")
    out.facts["reservation"] = {"writer": WRITER, "generation": 7}


def main() -> None:
    stage = build.stage()
    banner = base.run([stage / "usr/sbin/kemarid", "-V"]).stdout
    release = banner.split()[1].rstrip(",")
    target = build.TESTS / "formats" / release
    if target.exists():
        sys.exit(f"{target} exists; the files of a release are never replaced")
    options = {name: value for name, value in ledger.LAB_OPTIONS.items()
               if name != "why"}
    with build.making(target) as directory:
        directory.mkdir()
        out = Output(directory)
        reservation(out, stage)
        try:
            cluster.up(cluster.Options(mced=False, **options))
            ledger.assemble()
            # This is early, because each step makes the recording longer.
            out.keep(pair.on("node1", "kemarictl", "recording").strip(),
                     pack=True)
            second_site(out)
            replicated_vm(out)
            undo_point(out)
            uefi_variables(out)
            base_image(out)
            shared_vm(out)
            killed_adoption(out)
            cluster_files(out)
        finally:
            cluster.down()
        (directory / "facts.json").write_text(
            json.dumps(out.facts, indent=1) + "\n")


if __name__ == "__main__":
    if sys.argv[1:]:
        sys.exit(__doc__)
    main()
