# SPDX-License-Identifier: GPL-2.0-or-later
"""A site sends and receives its copies over NFS 3 and 4, also far away."""

import pytest

from kmrtest.lab import nested, nfs, two_sites

pytestmark = pytest.mark.timeout(2400)

VM = "ledger"


def deploy(sites):
    """Only the first site's node1 is an NFS client, so the guest runs there."""
    a, b = sites
    a.nfs.serve(sites.directory)
    a.pair.shell("node1", a.nfs.mount_script("soft,lookupcache=none"))
    a.faults.install_wrapper("node1", "attrd_updater",
                             nested.SERIAL_ATTRD_UPDATER)
    a.guest, b.guest = a.ledger.VMNodeLedgerVM(VM), b.ledger.LedgerVM(VM)
    xml = a.guest.install_on(a.base.nodes())
    b.guest.define()
    for node in b.base.nodes():
        b.guest.create_image(node)
    for site, option in (a, ""), (b, "--disabled"):
        site.disks.live_path("node2", site.guest.xml).write_text(xml)
        site.pair.shell("node2", f"""
            kemarictl define {site.guest.xml} --disks=replicated --origin=node1
            pcs resource create {VM} ocf:kemari:vm {nfs.SLOW_OPERATIONS} \\
                promotable {option}""")
    a.pair.wait_protected(nested.TIMEOUT_S, VM, ["node2"])
    b.set_up(VM)


def use_version(site, version):
    path = f"/nfs{version}/backup"
    site.run("setup", VM, f"{path}/site1 {path}/site2")


def switch(source, target):
    source.guest.write()
    source.run("demote", VM)
    target.run("sync", VM, text="is intact")
    target.run("promote", VM, text="nothing is lost")
    target.guest.ledger = source.guest.ledger
    target.guest.wait_running()


@pytest.fixture
def sites(on_failure):
    with two_sites.running(VM, first_options=nfs.ONE_CLIENT) as sites:
        on_failure(sites.keep_evidence)
        yield sites


def test_vm_leaves_and_returns(sites):
    a, b = sites
    deploy(sites)
    for version in nfs.VERSIONS:
        use_version(a, version)
        switch(a, b)
        switch(b, a)
    a.net.degrade("node1", "storage", ["delay=50", "loss=1"])
    switch(a, b)
    switch(b, a)
