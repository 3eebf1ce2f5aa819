# SPDX-License-Identifier: GPL-2.0-or-later
"""A change of the devices is refused, fails, or is killed."""

import os
import signal

import pytest

from kmrtest import build
from kmrtest.lab import admin, devices, disks, faults, ledger, pacemaker, pair
from kmrtest.lab.backups import intercept
from kmrtest.wait import now_us

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

# The boot sector releases no PCI device, but a SCSI disk needs no consent.
SCSI = "<controller type='scsi' model='virtio-scsi'/>"
VIDEO = "<video><model type='vga' vram='1024'/></video>"


@pytest.fixture(autouse=True)
def defined(guest):
    guest.size = "1G"
    guest.define()
    for node in ledger.NODES:
        guest.create_image(node)
    guest.install("node1")
    pair.shell("node1", f"""
        sed -i "s#</devices>#{SCSI}{VIDEO}{devices.CD_DRIVE}&#" {guest.xml}
        kemarictl define {guest.xml} --disks=replicated
        pcs resource create {guest.name} ocf:kemari:vm promotable""")
    guest.write()


def run(guest, command, status=0, text="is protected", node="node1"):
    __tracebackhide__ = True
    pair.assert_kemarictl(node, command.replace("VM", guest.name), status, text)


def kill_at(guest, command, line):
    """Kills kemarictl when it prints a line that begins with `line`."""
    pair.shell("node1", f"""
        exec 3< <(exec kemarictl {command.replace("VM", guest.name)})
        grep -q '^{line}' <&3; kill -KILL $!""")


def scsi_disk(guest, name):
    return devices.disk_file("node1", f"{guest.directory}/{name}.qcow2", "sdb",
                             "scsi")


def listed(guest):
    """Returns the devices, on which the guest and its definition must agree."""
    live = devices.listed("node1", guest.name)
    assert live == devices.listed("node1", guest.name, "kemarictl")
    return live


def test_bad_input_changes_nothing(guest):
    def attach(text):
        return "attach VM " + devices.xml_file("node1", text)

    before, since_us = listed(guest), now_us()
    elsewhere = devices.disk_file("node2", f"{guest.directory}/b.qcow2", "vdb")
    run(guest, f"attach VM {elsewhere}", 1, "run this command on node1",
        "node2")
    run(guest, "grow VM vda 512M", 1, "has 1024 MiB, and cannot shrink")
    run(guest, "grow VM vda +2G", 2, "invalid size")
    run(guest, "grow VM sda 2G", 1, "no writable disk sda")
    run(guest, "grow VM vda 900T", 1, "node3: disk vda: not enough space")
    run(guest, "detach VM vda", 1, "the only writable disk")
    run(guest, "detach VM vdx", 1, "no disk or NIC vdx")
    run(guest, "cd VM vda --eject", 1, "no CD drive vda")
    run(guest, "cd VM sda /none.iso", 1, "no online host has /none.iso")
    run(guest, attach("<rng/>"), 1, "must contain one")
    run(guest, attach(devices.nic(bridge="br-none")), 1,
        "node3: the bridge br-none does not exist")
    run(guest, attach(devices.nic().replace("<s", "<rom file='/rom'/><s")), 1,
        "its own option ROM")
    run(guest, attach(ledger.DISK.format(
        form="qcow2", path=guest.image("node1"), target="vdb")), 1,
        "already uses that image")
    other = ledger.LedgerVM("other")
    other.define()
    other.install("node1")
    pair.on("node1", "kemarictl", "define", other.xml, "--disks=replicated")
    run(guest, attach(ledger.DISK.format(
        form="qcow2", path=other.image("node1"), target="vdb")), 1,
        "belongs to the VM other")
    devices.disk_file("node2", f"{guest.directory}/used.qcow2", "vdb")
    run(guest, f"attach VM {scsi_disk(guest, 'used')}", 1, "has data")
    idle, = set(ledger.NODES) - set(guest.wait_protected())
    faults.systemctl(idle, "stop", "kemarid")
    run(guest, f"attach VM {scsi_disk(guest, 'new')}", 1, f"{idle}: ")
    faults.systemctl(idle, "start", "kemarid")
    admin.assert_never_entered(since_us, "HOLDING", vm=guest.name)
    assert listed(guest) == before


def test_changes_need_no_idle_host(guest):
    _, standby = guest.wait_protected()
    idle, = set(ledger.NODES[1:]) - {standby}
    faults.systemctl(idle, "stop", "kemarid")
    run(guest, "grow VM vda 1028M")
    run(guest, f"attach VM {devices.xml_file('node1', devices.nic())}")
    faults.systemctl(idle, "start", "kemarid")
    pacemaker.ban(guest.resource, standby)
    guest.wait("to get a standby on the third node",
               lambda: pair.roles(guest.name) == ("node1", idle))
    guest.write()


def test_overlay_is_attached(guest):
    image = f"{guest.directory}/top.qcow2"
    xml = scsi_disk(guest, "top")
    pair.shell("node1", f"""
        cd {guest.directory}
        qemu-img convert {image} base
        qemu-img create -f qcow2 -b $PWD/base -F raw {image}
        qemu-io -c 'write -P 9 7M 4k' {image}""")
    file = disks.live_path("node1", xml)
    file.write_text(file.read_text().replace(
        "</disk>", ledger.BASE.format(guest.directory) + "</disk>"))
    run(guest, f"attach VM {xml}")
    run(guest, "drill VM")
    guest.stop()
    guest.start()
    for node in guest.wait_protected():
        for data in devices.DATA, "-P 9 7M 4k":
            disks.qemu_io(node, image, f"read {data}", "-rU")
    run(guest, "detach VM sdb")
    assert not guest.kept()


def test_dry_runs_change_nothing(guest):
    def configuration():
        return pair.on("node1", "cibadmin", "--query", "--scope=configuration")

    run(guest, f"attach VM {scsi_disk(guest, 'old')}")
    new = devices.disk_file("node1", f"{guest.directory}/new.qcow2", "vdc")
    before, since_us = configuration(), now_us()
    for command in (f"attach VM {new}", "detach VM sdb", "grow VM vda 2G",
                    f"cd VM sda {devices.iso('dry')}", "stop VM", "start VM",
                    "handover VM", "takeover VM", "drill VM", "reset VM",
                    "unprotect VM --for=1h", "upgrade VM", "verify VM"):
        run(guest, f"{command} --dry-run", 0, "has changed nothing")
    assert not pair.transitions(since_us, vm=guest.name)
    assert configuration() == before
    assert "new.qcow2" not in pair.on("node2", "ls", guest.directory)


@pytest.mark.ci
def test_commands_work_on_any_node(guest):
    run(guest, f"attach VM {scsi_disk(guest, 'data')}")
    run(guest, "grow VM vda 1028M", node="node2")
    run(guest, "detach VM sdb", 0, "Only the image on node1", "node3")
    assert pair.roles(guest.name)
    run(guest, "resync VM", 0, "", "node3")
    assert devices.capacity_mib("node1", guest.name) == 1028
    assert "sdb" not in listed(guest)
    run(guest, "stop VM", 0, "is stopped", "node3")
    assert not guest.qemu_nodes()
    run(guest, "start VM", 0, "runs on node", "node2")
    guest.write()


def test_lost_terminal_does_not_end_a_change(guest):
    iso = devices.iso("hangup")
    pair.shell("node3", f"""
        exec 3< <(exec kemarictl cd {guest.name} sda {iso} 2>&1)
        grep -q ^Suspending <&3; exec 3<&-; kill -HUP $!; wait $!""")
    assert listed(guest)["sda"] == iso


def test_killed_change_is_shown_and_finished(guest):
    kill_at(guest, "grow VM vda 1028M", "Suspending")
    advice = f"on node1: kemarictl grow {guest.name} vda 1028M"
    run(guest, "status", 1, advice, "node3")
    run(guest, "cd VM sda --eject", 1, advice, "node2")
    run(guest, "drain node1", 1, advice, "node2")
    operation, = pair.kemarictl("node2", "status", "--full")["operations"]
    pair.shell("node2", operation["finish"])
    assert devices.capacity_mib("node1", guest.name) == 1028
    run(guest, "status", 0, "OK")


def test_failed_hotplug_is_undone(guest):
    nic = devices.xml_file("node1", devices.nic())
    run(guest, f"attach VM {nic}")
    run(guest, f"attach VM {nic}", 0, "is attached already")
    before = listed(guest)
    mac, = before.keys() - {"vda", "sda"}
    # libvirt has given the machine only one free port.
    nic = devices.xml_file("node1", devices.nic("52:54:00:ff:00:01"))
    run(guest, f"attach VM {nic}", 1, "the definition is unchanged")
    run(guest, f"detach VM {mac}", 1, "has not released")
    run(guest, "status VM", 1, f"on node1: kemarictl detach {guest.name} {mac}")
    run(guest, "cancel VM", 0, "is given up")
    guest.write()
    assert listed(guest) == before


def test_killed_grow_and_cd(guest):
    _, standby = guest.wait_protected()
    for mib, line in (1028, "Suspending"), (1032, "Growing"), (1036, "Resum"):
        kill_at(guest, f"grow VM vda {mib}M", line)
        run(guest, f"grow VM vda {mib}M")
        assert devices.capacity_mib("node1", guest.name) == mib
        disk, = guest.status()["replicated_disks"]["disks"]
        print(f"compared {disk['total'] >> 20} of {mib} MiB")
        assert 0 < disk["total"] < 64 << 20, "the resync has compared old data"
    for line in "Changing", "Updating":
        iso = devices.iso(line)
        kill_at(guest, f"cd VM sda {iso}", line)
        run(guest, f"cd VM sda {iso}")
        assert listed(guest)["sda"] == iso

    # The third node grows its image only when it gets the standby.
    third, = set(ledger.NODES[1:]) - {standby}
    pacemaker.ban(guest.resource, standby)
    guest.wait("to get a standby on the third node",
               lambda: pair.roles(guest.name) == ("node1", third))
    guest.write()


def test_killed_attach_and_detach(guest):
    for at_attach, at_detach in (("Suspending", "Suspending"),
                                 ("Attaching", "Waiting"),
                                 ("Resuming", "Updating")):
        attach = f"attach VM {scsi_disk(guest, at_attach)}"
        kill_at(guest, attach, at_attach)
        run(guest, attach)
        disks.qemu_io(guest.wait_protected()[1], listed(guest)["sdb"],
                      f"read {devices.DATA}", "-rU")
        kill_at(guest, "detach VM sdb", at_detach)
        # This fails if the killed command had just removed the disk.
        guest.output("node1", "detach", "sdb")
        assert "sdb" not in listed(guest)
        assert not guest.status()["suspended_s"]
        guest.write()


def move_during_attach(guest, program, word, *action):
    """Returns the interrupted command, and the guest's new node."""
    attach = f"attach {guest.name} {scsi_disk(guest, 'data')}"
    assert intercept("node1", attach, program, word, *action).returncode == -9
    run(guest, "protect VM")
    run(guest, "drill VM")
    return attach, guest.wait_running()


def test_guest_moves_before_it_has_the_disk(guest):
    attach, node = move_during_attach(guest, "virsh", "attach-device",
                                      "kill -9 $KEMARICTL; exit")
    detach = f"detach {guest.name} sdb"
    run(guest, "cancel VM", 1, f"run: kemarictl {detach}")
    run(guest, attach, 1, f"image on node1, and run: kemarictl {detach}")
    # A boot must not give the guest the empty image.
    run(guest, "stop VM", 0, "is stopped")
    run(guest, "cancel VM", 1, "first run: kemarictl start")
    run(guest, "start VM", 0, "runs on")
    assert "sdb" not in devices.listed(guest.wait_running(), guest.name)
    run(guest, attach, 1, "may lack the data of disk sdb")
    run(guest, detach)
    assert "sdb" not in devices.listed(node, guest.name, "kemarictl")
    disks.qemu_io("node1", f"{guest.directory}/data.qcow2",
                  f"read {devices.DATA}", "-rU")


def test_guest_moves_with_the_disk(guest):
    attach, node = move_during_attach(guest, "virsh", "hotplug*false")
    run(guest, attach)
    disks.qemu_io(node, devices.listed(node, guest.name)["sdb"],
                  f"read {devices.DATA}", "-rU")
    run(guest, "status", 0, "OK")


def test_crash_during_attach_boots_with_the_disk(guest):
    # The replica remembers this disk, whose target is then reused.
    run(guest, f"attach VM {scsi_disk(guest, 'old')}")
    run(guest, "detach VM sdb")
    kill_at(guest, f"attach VM {scsi_disk(guest, 'new')}", "Attaching")
    guest.kill("node1")
    guest.write()
    disks.qemu_io(guest.wait_protected()[1], listed(guest)["sdb"],
                  f"read {devices.DATA}", "-rU")


def test_no_standby_until_an_attached_disk_is_recorded(guest):
    faults.install_wrapper("node1", "kemarictl", """#!/bin/bash
        PATH=${PATH//local/none}
        [[ $1 == replica ]] || exec kemarictl "$@"
        grep -v '"live"' | kemarictl "$@" """)
    since_us = now_us()
    kill_at(guest, f"attach VM {scsi_disk(guest, 'new')}",
            r"  \(degraded\|syncing\|unprotected\)")
    guest.wait("to refuse a standby", lambda: pair.transitions(
        since_us, vm=guest.name, reason="has not recorded disk sdb"))
    admin.assert_never_entered(since_us, "SYNCING", vm=guest.name)
    pair.on("node1", "rm", "/usr/local/sbin/kemarictl")
    guest.write()


def test_cd_changed_while_a_standby_starts(guest):
    _, standby = guest.wait_protected()
    faults.signal_service(standby, "libvirtd", signal.SIGSTOP)
    since_us = now_us()
    guest.kill(standby)
    admin.wait_for_phase(since_us, "STANDBY_STARTING", guest.name)
    iso = devices.iso("late")
    pair.on("node1", "virsh", "change-media", guest.name, "sda", iso)
    faults.signal_service(standby, "libvirtd", signal.SIGCONT)
    assert devices.listed(guest.wait_protected()[1], guest.name)["sda"] == iso


def test_option_roms_are_updated(lab, guest):
    lab.discard()
    run(guest, f"attach VM {devices.xml_file('node1', devices.nic())}")
    directories = pair.on("node1", build.emulator(), "-L", "help").split()
    larger = devices.iso("rom")
    for name in "efi-virtio.rom", "vgabios-stdvga.bin":
        rom = next(filter(os.path.exists,
                          (f"{path}/{name}" for path in directories)))
        for node in ledger.NODES:
            pair.on(node, "mount", "--bind", larger, rom)
    run(guest, "drill VM")
    guest.write()
