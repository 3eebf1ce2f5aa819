# SPDX-License-Identifier: GPL-2.0-or-later
"""`kemarictl adopt` and `release` move a Linux guest that serves a client."""

import pytest

from kmrtest.lab import cluster, disks, faults, kemarid, pacemaker, pair, plain
from kmrtest.lab.client import Client
from kmrtest.lab.pair import assert_kemarictl

pytestmark = [pytest.mark.parallel,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

STOCK_QEMU = "/usr/bin/qemu-system-x86_64"
# virt-install adds such devices.
DEVICES = """<graphics type='spice' autoport='yes'/>
<video><model type='vga'/></video>
<controller type='usb' model='qemu-xhci' ports='15'/>
<input type='tablet' bus='usb'/><memballoon model='virtio'/>
<disk device='cdrom'><target dev='sda' bus='sata'/></disk>
<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/>
</channel>
<rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>"""


def serving_client():
    client = Client()
    client.start()
    return client


def assert_stopped_on_purpose(node):
    assert pair.kemarictl(node, "status")["pairs"][0]["state"] == "stopped"
    assert "is down" not in pair.on(node, "kemarictl", "events", "vm0")


@pytest.mark.parametrize("kind", [
    pytest.param("replicated", marks=pytest.mark.ci), "shared"])
def test_connections_survive_adoption_and_release(lab, kind, record_property):
    plain.start("node2", kind=kind, devices=DEVICES)
    pair.on("node2", "virsh", "autostart", "vm0")
    assert plain.emulator("node2") == STOCK_QEMU
    client = serving_client()

    printed = assert_kemarictl("node2", "adopt vm0", 0, f"with {kind} disks")
    assert "pending" not in printed, printed
    record_property("adopt_blackout_ms", client.longest_gap_ms())
    primary, standby = pair.sides()
    assert primary == "node2"
    assert_kemarictl("node3", "events", 0, "adopted on node2 while it ran")
    assert not pair.shell("node2", "find /etc/libvirt -name 'vm0*'")
    pacemaker.settle()
    assert not pair.failed_actions()

    faults.signal_qemu(primary)
    kemarid.wait_primary(standby)
    pacemaker.wait_promoted(standby)
    pair.wait_protected()
    assert_kemarictl(primary, "release vm0", 1, f"runs on {standby}")
    print(assert_kemarictl(standby, "release vm0", 0, "a live migration"))
    assert plain.domains(standby, "--persistent") == ["vm0"]
    assert plain.domains(standby, "--autostart") == ["vm0"]
    assert "vm0" not in pair.on(standby, "pcs", "config")
    assert_stopped_on_purpose(primary)
    assert_kemarictl(primary, "events vm0", 0, "released to plain libvirt")
    client.wait_for_answers()
    client.verify()
    status = pair.output(standby, "kemarictl status vm0")
    assert "outside Kemari" in status and "force-boot" not in status
    record_property("blackout_ms", client.longest_gap_ms())


def test_guest_that_qemu_cannot_restore_is_not_saved(lab):
    plain.start(devices="<video><model type='virtio' heads='2'/></video>")
    assert_kemarictl("node1", "adopt vm0", 1, "video with several heads")


def test_reboot_needs_consent(lab):
    plain.start(devices="<video><model type='qxl'/></video>")
    serving_client().verify()
    pid = plain.qemu_pid("node1")
    reason = "has to reboot, because its hardware changes (video)"
    assert_kemarictl("node1", "adopt vm0", 1, "add --allow-guest-changes")
    adopt = "adopt vm0 --allow-guest-changes"
    assert_kemarictl("node1", "adopt vm0 --dry-run", 1,
                     "CONSENT  --allow-guest-changes")
    assert_kemarictl("node1", f"{adopt} --dry-run", 0,
                     f"{reason}.\nCONSENT  --reboot")
    assert "add --reboot" in assert_kemarictl("node1", adopt, 1, reason)
    on_terminal = f"echo {{}} | script -qec 'kemarictl {adopt}' /dev/null"
    assert "not adopted" in pair.output("node1", on_terminal.format("n"))
    assert plain.qemu_pid("node1") == pid
    assert not disks.live_path("node2", disks.image("node1")).exists()

    assert "is protected" in pair.shell("node1", on_terminal.format("y"))
    serving_client().verify()
    assert_kemarictl("node1", "release vm0 --reboot", 0, "is shut down")
    assert plain.emulator("node1") == STOCK_QEMU
    serving_client().verify()
