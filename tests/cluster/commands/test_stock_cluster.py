# SPDX-License-Identifier: GPL-2.0-or-later
"""An administrator who has read only the README makes the usual mistakes."""

import pytest

from kmrtest.lab import (admin, base, cluster, configure, faults, ledger, net,
                         pair)
from kmrtest.lab.adoption import Domain
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**ledger.LAB_OPTIONS)]

MISTAKES = [
    ("quorum-policy", "property set no-quorum-policy=ignore",
     "property unset no-quorum-policy"),
    ("fence-device-missing", "stonith disable fence-lab",
     "stonith enable fence-lab"),
    ("no-first-standby", "node standby node1", "node unstandby node1")]


def configuration():
    return pair.on("node1", "cibadmin", "--query", "--scope=configuration")


def wait_status(text, node="node1"):
    return pair.wait_for_output(node, "kemarictl status", text, 60)


@pytest.mark.ci
def test_adoption_and_a_reinstalled_host(guest):
    domain = Domain(guest)
    for row, mistake, correction in MISTAKES:
        admin.pcs(mistake, "node1")
        before = configuration()
        domain.run("adopt", 1, f"[{row}]")
        assert configuration() == before
        admin.pcs(correction, "node1")
    domain.assert_plain()
    domain.run("adopt", 0, "The cluster now has no-quorum-policy=freeze")
    assert 'value="freeze"' in configuration()
    wait_status("OK: 1 of 1")

    third, = set(ledger.NODES) - set(guest.wait_protected())
    pair.on(third, "rm", guest.image(third))
    faults.systemctl(third, "restart", "kemarid")
    text = wait_status(f"run: kemarictl provision {guest.name}")
    assert text.startswith("WARNING") and f"takeover; {third}: " in text
    guest.kemarictl("node1", "provision")
    wait_status("OK: 1 of 1")


def test_third_host_is_unfit(guest):
    guest.deploy(ledger.NODES)
    third, = set(ledger.NODES) - set(guest.wait_protected())
    wait_status("OK: 1 of 1")
    net.cut(third, "repl")
    wait_status("no replication address is on a working link")
    faults.heal_links()
    for lines, text in ((["[replication]", "tls = no"], "differ in tls"),
                        (["[cluster]", "heartbeat_port = 0"], "heartbeat")):
        configure.kemarid(third, *lines)
        wait_status(text)
    configure.kemarid(third)
    wait_status("OK: 1 of 1")


def remove_key_file():
    """Corosync then has its key in corosync.conf, where kemarid gets none."""
    admin.pcs("property set stonith-enabled=false")
    for node in base.nodes():
        faults.systemctl(node, "stop", "corosync")
    for node in base.nodes():
        pair.shell(node, f"""cd /etc/corosync; rm authkey
            sed -i '/^totem/a key: {"QUJD" * 64}' corosync.conf""")
        faults.systemctl(node, "start", "corosync")
    for node in base.nodes():
        faults.systemctl(node, "start", "pacemaker")
    cluster.wait_for_cluster()
    admin.pcs("property set stonith-enabled=true")


def test_clear_text_needs_consent(guest):
    remove_key_file()
    pair.wait_for_output("node1", "kemarictl define /etc/kemari/vm0.xml "
                         "--dry-run", "[key-missing]")
    guest.define()
    guest.create_image("node2")
    guest.install("node1")
    guest.create()
    wait_for("the refusal of a standby", lambda: "has no key" in pair.output(
        "node1", f"kemarictl status {guest.name}"), 120, 0.5)
    for node in base.nodes():
        configure.kemarid(node, "[replication]", "tls = no")
    guest.kemarictl("node1", "protect")
    guest.write()
