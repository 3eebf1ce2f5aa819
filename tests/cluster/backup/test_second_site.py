# SPDX-License-Identifier: GPL-2.0-or-later
"""`kemarictl site` moves a VM between two clusters, with a real booth."""

import re
import time

import pytest

from kmrtest.lab import two_sites
from kmrtest.lab.backups import MIB

pytestmark = pytest.mark.timeout(1200)

VM = "ledger"
FORCE = "--accept-data-loss"
BASE = two_sites.ROOT / "base"  # Only the XML names this backing image.


@pytest.fixture
def sites(on_failure):
    """The first site runs the VM. Each site's `guest` is its view of it."""
    with two_sites.running(VM) as sites:
        on_failure(sites.keep_evidence)
        a, b = sites
        for site in sites:
            site.guest = site.ledger.LedgerVM(VM)
            site.guest.define()
            for node in site.ledger.NODES:
                site.guest.create_image(node)
        BASE.write_bytes(b"x" * MIB)
        a.ledger.assemble()
        a.guest.install("node1")
        xml = a.disks.live_path("node1", a.guest.xml).read_text().replace(
            "</disk>", "<backingStore type='file'><format type='raw'/>"
            f"<source file='{BASE}'/></backingStore></disk>")
        for site, option in (a, ""), (b, "--disabled"):
            site.disks.live_path("node1", site.guest.xml).write_text(xml)
            site.pair.shell("node1", f"""
                kemarictl define {site.guest.xml} --disks=replicated
                pcs resource create {VM} ocf:kemari:vm promotable {option}""")
        a.guest.write()
        sites.primary = a.guest.status()["primary"]["instance"]
        a.run("setup", VM, f"{a.incoming} {a.outgoing}", 1, "cannot read")
        b.set_up(VM)
        a.run("setup", VM, f"{a.outgoing} {a.incoming}", 1, "site.json exists")
        a.set_up(VM)
        yield sites


def assert_runs(site, ledger):
    """Asserts that the VM is protected and has `ledger`, and appends to it."""
    assert site.guest.status()["state"] == "protected" and site.has_ticket(VM)
    site.guest.ledger = ledger
    site.guest.write()


def switch(source, target):
    source.run("demote", VM)
    assert not source.guest.qemu_nodes() and not source.has_ticket(VM)
    target.base.run(["qemu-io", "-r", "-c", f"read -P {ord('x')} 512k 512k",
                     target.copies(VM)[-1] / "vda.qcow2"])
    target.run("promote", VM, text="nothing is lost")
    assert_runs(target, source.guest.ledger)


def kill_at(site, action, program, word):
    done = site.backups.intercept(site.node(VM), f"site {action} {VM}", program,
                                  word)
    assert done.returncode == -9, done.stdout + done.stderr


def copy_time(site):
    """Returns the time of the copy, on which metrics and status must agree."""
    metric = re.search(r"site_copy_timestamp_seconds\{.*\} (\d+)",
                       site.pair.on("node3", "kemarictl", "metrics"))
    record, = site.pair.kemarictl("node3", "status", "--backups")["sites"]
    assert record["copied"] == int(metric[1])
    age = r"\d+ min ago" if record["copied"] else "NONE"
    assert re.search(f"last copy between the sites: {age}",
                     site.pair.output("node3", "kemarictl status"))
    return record["copied"]


def assert_refused(site, options, status, text):
    """Asserts that a promotion changes nothing, and returns its output."""
    def state():
        return (site.guest.digest("node1"), site.has_ticket(VM),
                (site.incoming / VM / "site.json").read_text())

    before = state()
    printed = site.run("promote", VM, options, status, text)
    assert state() == before and not site.guest.qemu_nodes()
    return printed


def assert_boot_refused(site, reason):
    site.pair.wait_for_output("node1", f"kemarictl events {VM} --verbose",
                              reason)
    assert site.has_ticket(VM) and not site.guest.qemu_nodes()


def test_neither_site_releases_the_vm(sites):
    printed = [site.pair.output(site.node(VM),
                                f"kemarictl release {VM} --dry-run")
               for site in sites]
    assert all("has a second site" in text for text in printed), printed


def test_copies_for_a_second_site(sites):
    a, b = sites
    a.run("setup", VM, f"{a.incoming} {b.outgoing}", 1, "are one directory")
    a.run("setup", VM, f"{a.incoming} {a.outgoing} --ticket=x", 1,
          "no ticket x")
    assert copy_time(a) == copy_time(b) == 0
    a.timer()
    began = int(time.time())
    assert a.timer().count("an incremental backup") == 1
    assert b.timer().count("is intact") == 1
    assert began <= copy_time(a) == copy_time(b) <= time.time()
    assert_refused(b, FORCE, 1, "the other site is up")
    b.run("demote", VM)  # This must not revoke the first site's ticket.

    (b.copies(VM)[0] / "vda.qcow2").write_text("damaged")
    assert "vda.qcow2 is damaged" in b.timer() and copy_time(b) == 0
    assert "a full backup" in a.timer()
    assert "is intact" in b.timer() and copy_time(b) == copy_time(a)

    a.pair.shell("node1", "crm_resource --move --resource booth")
    a.pacemaker.settle()
    sites.connect(False)
    a.run("demote", VM, status=1, text="cannot read the other site's record")
    assert_runs(a, a.guest.ledger)
    assert a.guest.status()["primary"]["instance"] == sites.primary

    # A takeover must not depend on the other site.
    primary, standby = a.guest.wait_protected()
    a.guest.kill(primary)
    a.guest.wait("to fail over", lambda: a.node(VM) == standby)
    a.guest.write()

    # A boot does, until a person confirms it.
    a.guest.stop()
    assert_refused(a, "", 2, "the other site is unreachable")
    a.run("promote", VM, FORCE)
    assert_runs(a, a.guest.ledger)
    a.run("promote", VM, status=2, text="the other site is unreachable")

    a.pair.shell("node1", f"pcs constraint ticket remove {VM} {VM}-clone\n"
                          "cibadmin --delete --xml-text "
                          f"'<template id=\"kemari-sites-{VM}\"/>'")
    a.run("sync", VM, status=1, text="has no second site")


def test_interrupted_switch_of_sites(sites):
    a, b = sites
    kill_at(a, "demote", "qemu-nbd", "read-only")
    assert_refused(b, FORCE, 1, "site demote")
    a.run("promote", VM)
    assert_runs(a, a.guest.ledger)
    a.run("demote", VM)
    a.run("promote", VM, text="nothing is lost")
    assert_runs(a, a.guest.ledger)

    # Only the final copy can have this write.
    kill_at(a, "demote", "cibadmin", "Stopped")
    a.guest.write()
    a.guest.stop()
    kill_at(a, "demote", "booth", "revoke")
    a.run("demote", VM)
    final = b.copies(VM)[-1]
    (final / "vda.qcow2").unlink()
    assert_refused(b, FORCE, 1, f"{final.name}/vda.qcow2")
    a.run("demote", VM, text="beginning a new chain")

    done = b.backups.intercept("node1", f"site promote {VM}", "qemu-img",
                               "measure", "exit 1")
    assert done.returncode == 1
    assert '"generation":0' in (b.incoming / VM / "site.json").read_text()
    kill_at(b, "promote", "qemu-img", "measure")
    kill_at(b, "promote", "cibadmin", "delete*restoring")
    kill_at(b, "promote", "booth", "grant")
    b.run("promote", VM)
    assert_runs(b, a.guest.ledger)
    b.run("promote", VM, FORCE)
    assert_runs(b, b.guest.ledger)
    switch(b, a)
    a.timer()
    b.timer()
    assert len(b.copies(VM)) == 1, "older generations must be removed"


def test_lost_site_returns(sites):
    a, b = sites
    a.timer()
    copied, began = a.guest.ledger, copy_time(a)
    a.guest.write()
    a.timer()
    kill_at(a, "sync", "qemu-nbd", "detect-zeroes")
    sites.connect(False)
    a.power_off()

    good, bad = b.copies(VM)
    (bad / "vda.qcow2").write_text("truncated")
    assert_refused(b, FORCE, 1, f"{bad.name}/vda.qcow2 is damaged")
    printed = assert_refused(b, f"--from={good.name}", 2, "WRITES ARE LOST")
    assert two_sites.reported_time(printed) == began
    assert "[y/N]" in b.pair.shell("node1", f"""echo y | script -qe /dev/null \
        -c 'kemarictl site promote {VM} --from={good.name}'""")
    assert_runs(b, copied)

    # The CIB keeps the ticket if one node has survived, or someone grants it.
    a.power_on()
    a.pair.shell("node1", f"timeout 5 booth grant -F {VM} || :\n"
                          f"crm_ticket --ticket {VM} --grant --force")
    assert_boot_refused(a, "the other site is unreachable")
    sites.connect()
    assert_boot_refused(a, "the other site has taken over")
    a.run("promote", VM, FORCE, 1, "the other site has taken over")
    assert "becomes secondary" in a.timer()
    assert not a.has_ticket(VM) and b.copies(VM) == [good, bad]
    assert_runs(b, b.guest.ledger)
    switch(b, a)


def copy_during_a_backup(site):
    """The backup must wait for the copy, and both must succeed."""
    site.pair.shell(site.node(VM), f"""cd $(mktemp -d -p /var/lib)
        kemarictl site sync {VM} >copy & copy=$!
        timeout 60 sh -c 'until grep -qs backup copy; do sleep 0.01; done'
        kill -STOP $copy
        kemarictl backup {VM} $PWD --local >backup & backup=$!
        timeout 60 sh -c 'until grep -qs waiting backup; do sleep 0.1; done'
        kill -CONT $copy
        wait $copy
        wait $backup""")


def test_site_that_was_only_isolated(sites):
    a, b = sites
    sites.connect(False)
    assert_refused(b, FORCE, 1, "no complete copy")
    sites.connect()
    copy_during_a_backup(a)
    sites.connect(False)

    xml = b.disks.live_path("node1", b.guest.xml)
    define = f"kemarictl define {b.guest.xml} --disks=replicated"
    original = xml.read_text()
    xml.write_text(original.replace("</disk>", "</disk>" + b.ledger.DISK.format(
        form="qcow2", path=b.guest.image("node1", 1), target="vdb")))
    b.pair.shell("node1", define)
    assert_refused(b, FORCE, 1, "has other disks")
    assert "has other disks" in b.timer()
    xml.write_text(original)
    b.pair.shell("node1", define)

    b.run("promote", VM, FORCE)
    b.run("promote", VM, "--from=any", 1, "omit --from")
    assert_runs(b, a.guest.ledger)
    primary, copies = b.guest.status()["primary"]["instance"], b.copies(VM)
    a.guest.write()
    a.guest.write()
    sites.connect()
    b.pair.wait_for_output("node1", "booth list", "granted to multiple sites")
    b.run("demote", VM, status=1, text="not secondary yet")
    assert "becomes secondary" in a.timer()
    assert not a.guest.qemu_nodes() and not a.has_ticket(VM)
    assert b.copies(VM) == copies
    assert_runs(b, b.guest.ledger)
    assert b.guest.status()["primary"]["instance"] == primary
    assert a.guest.ledger_on("node1") == a.guest.ledger

    # Without a copy from the second site, only the old disks remain.
    b.power_off()
    assert_refused(a, "", 2, "ALL WRITES AT THE OTHER SITE ARE LOST")
    a.run("promote", VM, FORCE)
    assert_runs(a, a.guest.ledger)


def test_canceled_promotion_spares_the_other_site(sites):
    a, b = sites
    record = b.incoming / VM / "site.json"

    def interrupt(*step):
        done = b.backups.intercept("node1", f"site promote {VM} {FORCE}", *step)
        assert done.returncode < 0, done.stdout + done.stderr

    def assert_spared():
        sites.connect()
        a.run("sync", VM, text="backed up to")
        assert a.guest.status()["primary"]["instance"] == sites.primary
        sites.connect(False)

    assert_spared()
    interrupt("qemu-img", "measure", "kill -INT $KEMARICTL")
    assert_spared()
    interrupt("cibadmin", "delete*restoring")
    assert_spared()
    b.run("sync", VM, status=1, text=f"kemarictl site cancel {VM}")

    # Only SIGKILL can leave a claim behind.
    interrupt("cibadmin", "no-children",
              f"grep -q 'generation.:0' {record} || kill -9 $KEMARICTL")
    assert '"generation":0' not in record.read_text()
    b.pair.assert_kemarictl("node2", f"site cancel {VM}", 0, "is secondary")
    assert_spared()
    b.run("sync", VM, text="is intact")

    a.pair.on(a.node(VM), "kemarictl", "backup", VM, two_sites.ROOT)
    b.pair.assert_kemarictl("node1", f"restore {VM} {two_sites.ROOT} {FORCE}",
                            0, "stays off")
    assert "disabled" in b.pair.output("node1", "crm_mon -1 --inactive")
    assert_refused(b, f"{FORCE} --dry-run", 0, "WRITES ARE LOST")

    # After the claim, Ctrl-C is too late.
    interrupt("booth", "grant", "kill -INT $KEMARICTL")
    b.guest.wait_protected()
    assert_runs(b, a.guest.ledger)

    # The superseded guest stops, even while a backup has its lock.
    sites.connect()
    done = a.backups.intercept(
        a.node(VM), f"backup {VM} {two_sites.ROOT}", "virsh", "backup-begin",
        f"kemarictl site sync {VM} </dev/null >&2")
    assert "is locked by" in done.stderr and not a.guest.qemu_nodes()
    assert "becomes secondary" in a.timer()
