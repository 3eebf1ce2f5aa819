# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM with a block device, UEFI variables and a TPM switches its site."""

import contextlib
import os

import pytest

from kmrtest.lab import two_sites

pytestmark = pytest.mark.timeout(1200)

VM = "ledger"
NVRAM = "/var/lib/libvirt/images/ledger/nvram"
NVRAM_BYTES = 128 << 10
# SeaBIOS boots from flash, too, and much faster than OVMF.
FLASH = ("<loader readonly='yes' type='pflash'>/usr/share/seabios/bios-256k.bin"
         f"</loader><nvram>{NVRAM}</nvram></os>")


def prepare(site, stack):
    site.ledger.assemble()
    site.guest = site.ledger.LedgerVM(VM)
    site.guest.formats = dict.fromkeys(site.ledger.NODES, "raw")
    site.machine = site.tpm_vm.TpmVM(site.guest)
    for node in site.ledger.NODES:  # SeaBIOS has no template.
        site.disks.live_path(node, NVRAM).write_bytes(bytes(NVRAM_BYTES))
    stack.enter_context(site.guest.block_devices())


def create(site, xml, option=""):
    site.disks.live_path("node1", site.guest.xml).write_text(xml)
    site.pair.shell("node1", f"""
        kemarictl define {site.guest.xml} --disks=replicated
        pcs resource create {VM} ocf:kemari:vm promotable {option}""")


@pytest.fixture
def sites(on_failure):
    with two_sites.running(VM) as sites, contextlib.ExitStack() as stack:
        on_failure(sites.keep_evidence)
        for site in sites:
            prepare(site, stack)
        yield sites


def test_vm_leaves_and_returns(sites):
    a, b = sites
    variables = os.urandom(NVRAM_BYTES)
    a.disks.live_path("node1", NVRAM).write_bytes(variables)
    create(a, a.machine.edit("</os>", FLASH))
    a.guest.write()
    create(b, a.guest.kemarictl("node1", "dumpxml"), "--disabled")
    b.set_up(VM)
    a.set_up(VM)
    a.machine.step(a.node(VM))

    for source, target in (a, b), (b, a):
        source.run("demote", VM)
        target.run("promote", VM, text="nothing is lost")
        target.guest.ledger = source.guest.ledger
        target.machine.counter = source.machine.counter
        target.guest.write()
        node = target.node(VM)
        target.machine.step(node)
        assert target.disks.live_path(node, NVRAM).read_bytes() == variables
