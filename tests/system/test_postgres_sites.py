# SPDX-License-Identifier: GPL-2.0-or-later
"""PostgreSQL moves between two clusters, while a client inserts rows."""

import time

import pytest

from kmrtest.lab import postgres, two_sites
from kmrtest.wait import wait_for

pytestmark = pytest.mark.timeout(2400)

VM = "vm0"


@pytest.fixture
def sites(on_failure):
    size = (postgres.guest() / "disk").stat().st_size
    with two_sites.running(VM) as sites:
        on_failure(sites.keep_evidence)
        a, b = sites
        a.postgres.PostgresVM("shared", config_file=True)
        path = f"/etc/kemari/{VM}.xml"
        for node in b.base.nodes():
            b.disks.live_path(node, path).write_text(
                a.disks.live_path(node, path).read_text())
        with open(f"{b.base.DATA}/disks/{VM}", "wb") as disk:
            disk.truncate(size)
        b.pair.on("node1", *b.protected.create_command("shared"),
                  "--disabled")
        for site in b, a:
            site.set_up(VM)
        yield sites


def start_client(site):
    client = site.postgres.Ledger()
    client.start()
    client.wait_for_commits()
    return client


def count_rows(site):
    """Returns the number of rows, which must have no gap."""
    assert site.pair.roles(VM), "the VM is not protected"
    wait_for("the database", site.postgres.is_up, 600, 1)
    count, last = site.postgres.query(
        "SELECT count(*), max(number) FROM ledger").split("|")
    assert count == last
    return int(count)


def test_postgres_switches_sites(sites, record_property):
    a, b = sites
    for source, target in (a, b), (b, a):
        client = start_client(source)
        source.run("demote", VM)
        target.run("promote", VM, text="nothing is lost")
        rows = count_rows(target)
        record_property(f"switch_to_{target.name}", f"{rows} of {client.rows}")
        assert rows >= client.rows


def test_postgres_loses_a_site(sites, record_property):
    a, b = sites
    client = start_client(a)
    a.timer()
    assert "an incremental backup" in a.timer()
    client.wait_for_commits()
    sites.connect(False)
    a.power_off()
    lost = time.time()
    reported = two_sites.reported_time(
        b.run("promote", VM, "--accept-data-loss"))
    promised = max(number for number, when in client.commit_times.items()
                   if when <= reported)
    rows = count_rows(b)
    record_property("site_lost", f"{rows} of {client.rows}, {promised} "
                    f"promised, copy {lost - reported:.0f} s old")
    assert promised <= rows < client.rows
