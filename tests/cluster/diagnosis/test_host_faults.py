# SPDX-License-Identifier: GPL-2.0-or-later
"""A daemon, a link, a name or a file system of a host fails."""

import signal

import pytest

from kmrtest.lab import admin, base, disks, faults, ledger, net, pair

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

STATE = "/var/lib/kemari"


def test_kemarid_is_stopped(site):
    faults.systemctl(site.primary, "stop", "kemarid")
    site.screen(site.primary).shows("kemarid-down", "unknown")
    site.screen().follow("kemarid-missing", "unknown")


def test_own_kemarid_is_stopped(site):
    faults.systemctl(site.standby, "stop", "kemarid")
    site.screen(site.standby).follow("kemarid-down", "unknown")


def test_pacemaker_is_stopped(site):
    faults.systemctl(site.third, "stop", "pacemaker")
    site.screen().follow("pacemaker-silent", "warning")


def test_cluster_is_stopped_on_a_host(site):
    admin.pcs("cluster stop --force", site.third)
    site.screen(site.primary).follow("no-next-standby", "warning")


def test_libvirtd_is_stopped(site):
    faults.systemctl(site.third, "stop", "libvirtd")
    site.screen(site.primary).follow("no-next-standby", "warning")


def test_replication_link_is_cut(site):
    net.cut(site.standby, "repl")
    net.cut(site.third, "repl")
    site.screen().asks_for("no-standby-host", "warning", "link")
    faults.heal_links()


def test_dns_is_dead(site):
    """No name server answers in the lab, so only /etc/hosts has the name."""
    address = base.address("repl", 10 + base.number_of(site.third))
    settings = disks.live_path(site.third, "/etc/kemari/kemari.conf")
    before = settings.read_text()
    settings.write_text(before.replace(address, "third.example"))
    pair.shell(site.third, "systemctl restart kemarid")
    site.screen(site.primary).asks_for("name-unresolved", "warning",
                                       "third.example", "/etc/hosts")
    pair.shell(site.third, f"echo {address} third.example >>/etc/hosts")
    site.screen().assert_recovers()
    settings.write_text(before)
    pair.shell(site.third, "systemctl restart kemarid")


def test_state_directory_is_full(site):
    pair.shell(site.third, f"""
        systemctl stop kemarid
        mount -t tmpfs -o size=8m --mkdir none /run/small
        cp -a {STATE}/. /run/small; mount --bind /run/small {STATE}
        cat /dev/zero >{STATE}/ballast || systemctl start kemarid""")
    site.screen(site.primary).asks_for("state-directory-full", "warning",
                                       site.third, STATE, "free some space")
    pair.on(site.third, "rm", f"{STATE}/ballast")


def test_host_is_reinstalled(site):
    site.guest.file(site.third).unlink()
    site.screen(site.primary).follow("no-next-standby", "warning")


def test_qemu_of_an_unprotected_guest_hangs(site):
    guest, screen = site.guest, site.screen()
    guest.kemarictl(site.primary, "unprotect", "--for=1h")
    faults.signal_qemu(site.primary, signal.SIGSTOP, guest.name)
    screen.asks_for("guest-fault", "critical", site.primary,
                    "stopped processes")
    faults.signal_qemu(site.primary, signal.SIGCONT, guest.name)
    screen.follow("protection-suspended", "warning")
