# SPDX-License-Identifier: GPL-2.0-or-later
"""A guest does not run or boot, although all hosts do."""

import pytest

from kmrtest.lab import admin, diagnosis, disks, ledger, pacemaker, pair

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

# kemarid inspects a replica with `kemarictl replica`.
HOLD_INSPECTIONS = """
cp $(command -v kemarictl) /run/kemarictl
cat >/run/hold <<'END'
#!/bin/sh
while [ "$1" = replica ] && [ -e /run/hold ]; do sleep 0.1; done
exec /run/kemarictl "$@"
END
chmod +x /run/hold
mount --bind /run/hold $(command -v kemarictl)"""


def set_property(name, value):
    admin.run(f"crm_attribute --name {name} --update {value}")


def test_guest_is_paused(site):
    pair.on(site.primary, "virsh", "suspend", site.guest.name)
    site.screen().follow("guest-paused", "warning")


def test_vm_is_disabled(site):
    site.guest.stop()
    screen = site.screen()
    remark, = screen.json("overview")["pairs"][0]["diagnosis"]
    assert remark["text"] in pair.assert_kemarictl(site.third, "status", 0)
    screen.type(remark)


@pytest.mark.parametrize("name", ["maintenance-mode", "stop-all-resources"])
def test_cluster_boots_nothing(site, name):
    site.guest.stop()
    set_property(name, "true")
    site.guest.start()
    site.screen().follow(name, "critical")


def test_resource_is_unmanaged(site):
    site.guest.stop()
    admin.pcs(f"resource unmanage {site.guest.resource}")
    site.guest.start()
    site.screen().follow("resource-unmanaged", "critical")


def test_hosts_with_the_data_are_drained(site):
    site.guest.stop()
    admin.pcs(f"node standby {site.primary} {site.standby}")
    site.guest.start()
    site.screen().follow("no-boot-host", "critical")
    site.screen().follow("no-next-standby", "warning")


def test_constraint_forbids_the_boot(site):
    site.guest.stop()
    admin.pcs(f"constraint location {site.guest.resource} rule role=Promoted "
              "score=-INFINITY defined '#uname'")
    site.guest.start()
    site.screen().follow("boot-constrained", "critical")


def test_domain_runs_outside_the_cluster(site):
    guest = site.guest
    guest.stop()
    disks.live_path(site.third, "/run/x").write_bytes(
        guest.file(site.primary).read_bytes())
    pair.shell(site.third, f"""
        hook=/etc/libvirt/hooks/qemu.d/kemari-guard
        sed 's#{guest.image(site.third)}#/run/x#' {guest.xml} >/run/plain.xml
        chmod -x $hook; virsh create /run/plain.xml; chmod +x $hook""")
    guest.wait_for_output(site.primary, "status", "an unmanaged domain")
    guest.start()
    site.screen(site.primary).follow("unmanaged-domain", "critical")


def test_current_replicas_lack_their_images(site):
    guest, nodes = site.guest, (site.primary, site.standby)
    guest.stop()
    for node in nodes:
        pair.shell(node, f"mount -t tmpfs none {guest.directory}")
    guest.start()
    pacemaker.settle()  # Each node inspects its images again when it starts.
    site.screen(site.primary).asks_for("images-lost", "critical", *nodes,
                                       "mount its storage")
    for node in ledger.NODES:
        assert "provision" not in guest.output(node, "status")
    for node in nodes:
        pair.on(node, "umount", guest.directory)


def test_start_casts_no_doubt_on_a_replica(site):
    def phase(node):
        status = site.screen(node).json(f"status {guest.name}")
        return status["pairs"][0]["local"]["phase"].upper()

    guest, node = site.guest, site.primary
    guest.stop()
    pacemaker.settle()
    pair.shell(node, HOLD_INSPECTIONS)
    try:
        guest.start()
        guest.wait("to start", lambda: phase(node) != "STOPPED")
        text = guest.output(node, "status")
    finally:
        pair.shell(node, "umount -l $(command -v kemarictl); rm /run/hold")
    assert "replicated" in text
    assert "missing or unusable" not in text
    assert "force-boot" not in text


def test_boot_fails(site):
    guest = site.guest
    guest.stop()
    edit = f"kemarictl dumpxml {guest.name} | sed '{{}}' >/run/new.xml\n" \
        "kemarictl define /run/new.xml"
    for node in ledger.NODES:
        pair.on(node, "mkdir", "/run/logs")
    admin.run(edit.format("s#</devices>#<serial type=\"file\">"
                          "<source path=\"/run/logs/serial\"/></serial>&#"))
    for node in ledger.NODES:
        pair.on(node, "rmdir", "/run/logs")
    guest.start()
    screen = site.screen()
    condition = screen.shows("boot-failed", "critical")
    assert "'/run/logs/serial'" in condition["cause"]
    for node in ledger.NODES:
        pair.on(node, "mkdir", "/run/logs")
    screen.type(condition)


def test_disks_are_full(guest):
    screen = diagnosis.Screen(guest, "node3")
    for node in ledger.NODES:
        pair.shell(node, "mount -t tmpfs -o size=80m --mkdir none "
                   + guest.directory)
    primary = diagnosis.deploy(guest).wait_running()
    pacemaker.settle()
    for node in ledger.NODES:
        pair.output(node, f"cat /dev/zero >{guest.directory}/ballast")
    # The first entry of the ledger needs a new cluster.
    guest.ledger = "a"
    guest.monitor(primary, "sendkey a 1")
    screen.asks_for("guest-storage", "critical", "ENOSPC")
    for node in ledger.NODES:
        disks.live_path(node, f"{guest.directory}/ballast").unlink()
    screen.assert_recovers()
