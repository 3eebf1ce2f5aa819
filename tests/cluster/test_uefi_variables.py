# SPDX-License-Identifier: GPL-2.0-or-later
"""With shared disks, the UEFI variables follow the guest from host to host.

The guest is boot_counter.S, which counts its boots in the variables' flash.
"""

import json
import os
import re
from pathlib import Path

import pytest

from kmrtest.engine import bare_metal
from kmrtest.lab import base, cluster, configure, faults, pacemaker, pair
from kmrtest.lab.disks import live_path
from kmrtest.lab.nonpromotable import create, wait_running
from kmrtest.wait import assert_stays, wait_for

RELAXED = cluster.RELAXED_TIMEOUTS
pytestmark = [pytest.mark.parallel, pytest.mark.lab(**{
    **RELAXED, "settings": RELAXED["settings"] + "shutdown_ms = 1000\n"})]

CODE, TEMPLATE = "/var/lib/libvirt/code.fd", "/var/lib/libvirt/template.fd"
NVRAM = "/var/lib/libvirt/qemu/nvram/vm0_VARS.fd"
COPY = "/var/lib/kemari/vm0.nvram"
# The random part makes a copy too large for one message.
VARIABLES = b"\xff" * 4096 + os.urandom(252 * 1024)
OS = (f"<loader readonly='yes' type='pflash'>{CODE}</loader>"
      f"<nvram template='{TEMPLATE}'>{NVRAM}</nvram>")


@pytest.fixture(autouse=True)
def firmware(lab, tmp_path):
    code = bare_metal.assemble(
        Path(__file__).with_name("boot_counter.S"), tmp_path / "code",
        bare_metal.ROM, VARIABLES=2**32 - 65536 - len(VARIABLES))
    for node in base.nodes():
        live_path(node, CODE).write_bytes(code.read_bytes())
        live_path(node, TEMPLATE).write_bytes(VARIABLES)
        xml = live_path(node, configure.DOMAIN)
        xml.write_text(re.sub("<kernel>.*</cmdline>", OS, xml.read_text(),
                              flags=re.S))


def boots_in(path):
    data = path.read_bytes() if path.exists() else VARIABLES
    assert data[4096:] == VARIABLES[4096:]
    return data.index(0xff)


def wait_boots(node, count):
    wait_for(f"boot {count} on {node}",
             lambda: boots_in(live_path(node, NVRAM)) == count, 20)


def wait_copied(node, count):
    """Each byte that the guest has programmed begins with an A in base64."""
    def image():
        return json.loads(live_path(node, COPY).read_text())["image"]

    wait_for(f"a copy on {node}",
             lambda: re.match("A{%d}" % (count * 8 // 6), image()), 20)


def boot_on(node):
    pair.shell(node, "pcs resource clear vm0\n" + "\n".join(
        f"pcs resource ban vm0 {other}" for other in base.nodes()
        if other != node))
    pacemaker.enable("vm0")


def test_variables_follow_boots_migrations_and_failures():
    create()
    first = wait_running()
    second, third = pair.others(first)
    wait_boots(first, 1)
    pacemaker.disable("vm0")
    boot_on(second)
    wait_boots(wait_running(), 2)
    pair.shell(second, f"pcs resource clear vm0\npcs resource move vm0 {third}")
    wait_boots(wait_running(not_on=second), 2)

    faults.signal_qemu(third)
    wait_for("a third boot", lambda: any(
        boots_in(live_path(node, NVRAM)) == 3 for node in base.nodes()), 60)
    last = wait_running()
    for node in pair.others(last):
        wait_copied(node, 3)
    faults.vanish(last)
    pacemaker.confirm_fenced(last)
    wait_boots(wait_running(not_on=last), 4)


def test_failing_copy_is_a_warning():
    create()
    node = wait_running()
    other = pair.others(node)[0]
    wait_copied(other, 1)
    pair.shell(other, f"rm {COPY}; mkdir {COPY}")
    pair.shell(node, f"touch {NVRAM}")
    pair.wait_for_output(other, "kemarictl status vm0", "UEFI variables", 30)
    pair.assert_kemarictl(other, "status", 1)
    pair.shell(other, f"rmdir {COPY}")
    pair.wait_for_output(other, "kemarictl status", "OK:", 30)
    wait_copied(other, 1)


def test_disk_writes_wait_for_the_copies():
    """QEMU logs it if kemarid has not ended that wait within four seconds."""
    def has_timed_out():
        log = live_path(node, "/var/log/libvirt/qemu/vm0.log").read_text()
        return "not copied in time" in log

    create()
    node = wait_running()
    other = pair.others(node)[0]
    for count in 1, 2:
        wait_copied(other, count)
        assert_stays("the copies keep up", lambda: not has_timed_out(), 5, 1)
        if count == 2:
            pair.shell(other, f"rm {COPY}; mkdir {COPY}")
        pair.shell(node, "virsh reset vm0")
    wait_for("the writes to go on", has_timed_out, 20)


def test_boot_waits_for_the_only_host_that_has_them():
    """Without their copies, the nodes are as Kemari 0.2 has left them."""
    create()
    first = wait_running()
    second = pair.others(first)[0]
    wait_boots(first, 1)
    pacemaker.disable("vm0")
    pair.shell(first, "pcs cluster stop --force")
    for node in base.nodes():
        live_path(node, COPY).unlink()
    boot_on(second)
    pair.wait_for_output(second, "kemarictl events vm0",
                         f"only {first} has them", 60)
    assert boots_in(live_path(second, NVRAM)) == 0

    pacemaker.disable("vm0")
    pair.shell(first, "pcs cluster start")
    cluster.wait_for_cluster()
    pair.shell(second, "pcs resource cleanup vm0")
    pacemaker.enable("vm0")
    wait_boots(wait_running(), 2)


def test_backup_restore_and_release_on_other_hosts():
    pair.shell("node1", f"kemarictl define {configure.DOMAIN} --disks=shared\n"
               "kemarictl start vm0")
    pair.wait_protected()
    first, second = pair.sides()
    third, = set(base.nodes()) - {first, second}
    wait_boots(first, 1)
    pair.shell(third, "kemarictl stop vm0\n"
                      "kemarictl backup vm0 /var/backups --local")
    saved, = live_path(third, "/var/backups/vm0").glob("*/nvram.fd")
    assert boots_in(saved) == 1

    pair.shell(first, "kemarictl start vm0")
    wait_boots(pair.primary(), 2)
    pair.shell(third, "kemarictl stop vm0\n"
               "kemarictl restore vm0 /var/backups --accept-data-loss")
    pair.shell(second, "kemarictl stop vm0\nkemarictl release vm0")
    # The restore has booted the guest once, from the variables of the backup.
    assert boots_in(live_path(second, NVRAM)) == 2
