# SPDX-License-Identifier: GPL-2.0-or-later
"""`kemarictl adopt` and `release` are refused, fail, or are killed."""

import contextlib
import os
import re
import time

import pytest

from kmrtest.lab import (admin, cluster, configure, faults, ledger, pacemaker,
                         pair, plain)
from kmrtest.lab.adoption import Domain, install_wrappers
from kmrtest.lab.disks import live_path, loop_device
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.wait import now_us

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

# These are the changes of each command, in their order.
STEPS = {
    "adopt": ["cibadmin --patch kemari-operation*", "cibadmin --patch <clone",
              "cibadmin --patch <rsc_location", "cibadmin --patch Unpromoted*",
              "virsh fd:kemari*", "virsh query-migrate*", "virsh undefine",
              "virsh destroy", "cibadmin --patch delete target-role*",
              "cibadmin --patch delete kemari-transfer*"],
    "release": ["cibadmin --patch kemari-operation*",
                "cibadmin --patch <rsc_location", "virsh fd:kemari*",
                "virsh query-migrate*", "virsh destroy",
                "cibadmin --patch Stopped*", "virsh restore", "virsh resume",
                "virsh define", "cibadmin --patch delete kemari-transfer*",
                "cibadmin --patch delete kemari-definition*"],
}
NBD_DISK = """<disk type='network'><source protocol='nbd' name='{}'>
<host name='10.77.3.100' port='10809'/></source>
<target dev='vda' bus='virtio'/></disk>"""


def last_word(step):
    return re.findall(r"\w+", step)[-1]


@pytest.fixture
def domain(lab, guest):
    lab.once(install_wrappers)
    return Domain(guest)


def test_killed_adoption_is_finished(domain, guest):
    """Each run gets one step further."""
    for step in STEPS["adopt"]:
        domain.interrupt("adopt", step)
    domain.run("adopt", 0, "is protected")
    domain.assert_runs()
    guest.write()


def test_killed_release_is_finished(domain, guest):
    """Each run gets one step further. The VM is then adopted again."""
    domain.run("adopt")
    for step in STEPS["release"]:
        domain.interrupt("release", step)
    domain.run("release")
    domain.assert_plain()

    domain.run("adopt", 1, "has data")
    for node in ("node2", "node3"):
        guest.file(node).unlink()
    domain.run("adopt")
    domain.assert_runs()
    guest.write()


@pytest.mark.parametrize("step", STEPS["adopt"], ids=last_word)
def test_killed_adoption_is_undone(domain, guest, step):
    domain.interrupt("adopt", step)
    if step.startswith("cibadmin --patch delete"):
        guest.wait_running()
    domain.undo()
    domain.assert_plain()


@pytest.mark.parametrize("step", STEPS["release"], ids=last_word)
def test_killed_release_is_undone(domain, guest, step):
    domain.run("adopt")
    domain.interrupt("release", step)
    for node, line in re.findall(r"on (\w+): (kemarictl discard \w+)",
                                 domain.undo()):
        pair.shell(node, f"{line} --accept-data-loss")
    domain.assert_runs()
    guest.write()


@pytest.mark.parametrize("way", ["finish", "undo"])
def test_guest_that_boots_during_its_release(domain, guest, way):
    domain.run("adopt")
    guest.stop()
    domain.interrupt("release", "virsh define")
    admin.pcs(f"resource enable {guest.resource}")
    guest.wait_running()
    if way == "finish":
        domain.run("release", 0, "is a plain libvirt domain")
    else:
        domain.undo()
        assert guest.name not in pair.on("node1", "virsh", "list", "--all",
                                         "--persistent", "--name")


def test_release_is_given_up_without_its_node(domain, guest, lab):
    lab.discard()
    domain.run("adopt")
    guest.write()
    guest.stop()
    domain.interrupt("release", "cibadmin --patch <rsc_location")
    admin.run("systemctl stop pacemaker kemarid corosync", "node1")
    pair.shell("node2", domain.advice("if node1 is lost: (.*)"))
    printed = domain.run("start", node="node2")
    assert guest.ledger_on(re.search(r"runs on (\w+)", printed)[1]) \
        == guest.ledger
    admin.run("systemctl start corosync kemarid pacemaker", "node1")
    pair.wait_for_output("node1", "crm_mon -1", "with quorum")


def test_adoption_overwrites_no_data(domain, guest):
    """The data appears after the hosts were checked."""
    domain.run("adopt")
    domain.run("release")
    for node in "node2", "node3":
        guest.file(node).unlink()
    domain.interrupt("adopt", "virsh destroy")
    guest.qemu_io("node2", "write -P 7 1M 4k")
    guest.wait("to notice the data", lambda: any(
        item["node"] == "node2" and item["diverged"]
        for item in guest.replicas()))
    domain.run("adopt")
    guest.write()
    assert guest.kept() == {"node2"}
    guest.qemu_io("node2", "read -P 7 1M 4k", "-r")


def test_pending_changes_need_consent(domain):
    assert "pending" not in domain.run("adopt --dry-run")
    pair.shell("node1", f"virsh setvcpus {domain.name} 2 --maximum --config; "
               f"virsh detach-disk {domain.name} vda --config")
    printed = domain.run("adopt --dry-run", 0, "pending")
    assert re.search(r"\+ <vcpu.*>2<", printed) and "- <disk" in printed
    assert "<memory" not in printed
    assert "CONSENT  --drop-pending" in printed
    domain.run("adopt", 1, "add --drop-pending")
    domain.assert_plain()
    domain.run("adopt --drop-pending", 0, "is protected")
    domain.assert_runs()


def test_choices_of_libvirt_are_no_pending_changes(domain, guest):
    """At each start, libvirt selects the firmware and the CPU's model."""
    domain.virsh("destroy")
    pair.on("node1", "sed", "-i", "s|<devices>|<cpu mode='host-model'/>&|; "
            "s|<os>|<os firmware='efi'>|", guest.xml)
    domain.boot()
    assert "pending" not in domain.run("adopt --dry-run", 0, "Plan")
    domain.virsh("destroy")


def test_killed_reboots_are_finished(domain, guest):
    domain.interrupt("adopt --reboot", "virsh shutdown")
    domain.interrupt("adopt --reboot", "virsh undefine")
    domain.run("adopt --reboot")
    guest.write()
    domain.interrupt("release --reboot", "cibadmin --patch Stopped*")
    admin.wait_stopped(domain.name)
    domain.run("release --reboot")
    domain.assert_plain(rebooted=True)


def test_stopped_vm_is_released_only_with_its_data(domain, guest):
    """Before that, the adoption outlasts a SIGTERM while the guest is saved."""
    domain.interrupt("adopt", "virsh destroy", "TERM")
    domain.assert_runs()
    stale, = set(ledger.NODES) - set(guest.wait_protected())
    guest.stop()
    domain.run("release", 1, "run this command on node", node=stale)
    domain.run("release", 0, "stays shut off")
    domain.virsh("start")
    domain.assert_plain(rebooted=True)


def test_abandoned_adoption_is_not_continued(domain, guest):
    """The VM is moved to node2 instead, and protected there."""
    domain.interrupt("adopt", "cibadmin --patch <clone")
    domain.run("release", 1, "kemarictl cancel", node="node2")
    domain.run("cancel", node="node2")
    domain.virsh("destroy")
    domain.virsh("undefine")
    guest.backup("node1")("node2")
    assert_kemarictl("node2", f"define {guest.xml} --origin=node2", 0)
    admin.pcs(f"resource enable {guest.resource}")
    guest.write()
    domain.run("release", 1, "runs on node2")
    guest.write()


def test_canceled_adoption_is_not_resumed(domain):
    """A resumed release would skip the checks of the replica."""
    domain.interrupt("adopt", "cibadmin --patch <clone")
    domain.run("cancel", node="node2")
    domain.run("release", 1, "libvirt has another definition")
    domain.run("undefine")
    domain.run("adopt")
    domain.assert_runs(rebooted=False)


@pytest.mark.parametrize("step", ["cibadmin --patch <rsc_location",
                                  "virsh getfd"], ids=last_word)
def test_snapshot_during_adoption_is_noticed(domain, step):
    snapshot = f"snapshot-create-as {domain.name} --disk-only --no-metadata"
    printed = domain.disturb("adopt", step, f"virsh {snapshot}")
    assert "has changed the domain" in printed, printed
    domain.assert_plain()


def test_unknown_save_format_is_refused(domain):
    """libvirt still restores version 1, so the adoption can be undone."""
    printed = domain.disturb(
        "adopt --save", "virsh .save",
        f"printf '\\1' | dd of={domain.saved} bs=1 seek=16 conv=notrunc")
    assert "in an unknown format" in printed, printed
    domain.assert_plain()


def test_release_stops_no_other_resource(domain, guest):
    def cib(action, scope, xml):
        pair.on("node1", "cibadmin", action, "--scope", scope, "--xml-text",
                xml.format(guest.resource))

    domain.run("adopt")
    cib("--create", "resources",
        "<primitive id='app' class='ocf' provider='pacemaker' type='Dummy'/>")
    for xml in (
        "<rsc_order id='needs' first='{}' then='app'/>",
        "<rsc_order id='needs' first='{}' then='app' kind='Optional'/>",
        "<rsc_colocation id='needs' rsc='app' with-rsc='{}' score='INFINITY'/>",
        "<rsc_order id='needs'><resource_set id='set'><resource_ref id='{}'/>"
        "<resource_ref id='app'/></resource_set></rsc_order>",
    ):
        cib("--create", "constraints", xml)
        pacemaker.settle()
        domain.run("release", 1, "pcs constraint delete needs")
        cib("--delete", "constraints", xml)
    cib("--create", "constraints",
        "<rsc_colocation id='likes' rsc='app' with-rsc='{}' score='10'/>")
    domain.run("release", 0, "The constraint likes is deleted")
    domain.assert_plain()


def test_guest_with_outdated_rom_is_not_saved(domain, guest):
    """After such an update of SeaBIOS, no QEMU could load the saved state."""
    rom = "/usr/share/seabios/vgabios-stdvga.bin"
    domain.virsh("destroy")
    pair.on("node1", "sed", "-i", "s|</devices>|<video><model type='vga'/>"
            "</video>&|", guest.xml)
    domain.start()
    domain.run("adopt --dry-run", 0, "The guest pauses")
    pair.shell("node1", f"truncate -s 100k /run/rom; mount -B /run/rom {rom}")
    domain.run("adopt", 1, "the ROM vgabios-stdvga.bin has changed")
    pair.on("node1", "umount", rom)
    domain.assert_plain()


def test_state_is_not_restored_over_newer_disk(domain, guest):
    domain.interrupt("adopt --save", "virsh .save")
    domain.run("adopt", 1, "to finish it, on node1", node="node2")
    pair.on("node1", "virsh", "restore", domain.saved)
    domain.write()
    domain.virsh("destroy")

    pacemaker.enable(guest.resource)
    guest.wait_for_output("node1", "events --verbose", "has changed since")
    domain.run("adopt", 1, "has changed since")
    domain.run("release", 1, "has changed since")
    assert not guest.qemu_nodes()
    pair.on("node1", "rm", domain.saved)
    domain.run("release")
    domain.assert_plain(rebooted=True)


def test_state_is_not_restored_twice_on_network_disk(domain, guest):
    domain.virsh("destroy")
    pair.on("node1", "qemu-img", "convert", "-n", guest.image("node1"),
            f"nbd://10.77.3.100/{domain.name}")
    xml = live_path("node1", guest.xml)
    xml.write_text(re.sub("(?s)<disk .*</disk>", NBD_DISK.format(domain.name),
                          xml.read_text()))
    domain.start()
    domain.interrupt("adopt --save", "virsh .save")
    domain.run("release")
    domain.assert_plain()

    domain.interrupt("adopt --save", "virsh .save")
    pair.on("node1", "virsh", "restore", domain.saved)
    domain.write()
    domain.virsh("destroy")
    domain.run("adopt", 1, "may have run since")
    pair.on("node1", "rm", domain.saved)
    domain.run("adopt", 0, "is protected")
    domain.assert_runs(rebooted=True)


def test_linked_clone_that_is_shut_off(domain, guest):
    """Only the headers name the two bases, one of them by a relative path."""
    def rebase(name, form="qcow2"):
        pair.on("node1", "qemu-img", "rebase", "-u", "-b", name, "-F", form,
                image)

    domain.virsh("destroy")
    image, directory = guest.image("node1"), guest.directory
    pair.shell("node1", f"""cd {directory}
        qemu-img convert {image} 'gold en'
        qemu-img create -f qcow2 -b 'gold en' -F raw middle
        qemu-img create -f qcow2 -b {directory}/middle -F qcow2 {image}
        ln -s middle planted; chown -h nobody planted""")
    for name, form, refusal in (
        ("planted", "qcow2", "a symbolic link that root does not own"),
        ("json:{}", "qcow2", "it is not a local file"),
        ("middle\r", "qcow2", "its name is not printable"),
        ("middle", "vmdk", "does not record its format"),
        ("/dev/null", "raw", "neither a file nor a block device"),
    ):
        rebase(name, form)
        domain.run("adopt --allow-backing-chain", 1, refusal)
    rebase(f"{directory}/middle")
    printed = domain.run("adopt --dry-run", 0, "CONSENT  --allow-backing-chain")
    assert f"{image} is based on {directory}/middle (qcow2)" in printed
    assert f"middle is based on {directory}/gold en (raw)" in printed
    domain.run("adopt", 1, "add --allow-backing-chain")
    assert not live_path("node2", f"{directory}/middle").exists()

    domain.run("adopt --allow-backing-chain", 0, "is protected")
    domain.assert_runs(rebooted=True)
    guest.kemarictl("node1", "verify")
    guest.kemarictl("node1", "handover")
    assert guest.written(guest.wait_protected()[0]) == len(guest.ledger)


def test_each_host_needs_what_the_domain_refers_to(domain, guest):
    """Only node1 has these objects at first."""
    provide = f"""
        echo "<filter name='inner'/>" | virsh nwfilter-define /dev/stdin
        mkdir /var/{guest.name}; touch /var/{guest.name}/rom
        ip link add br-own type bridge"""
    domain.virsh("destroy")
    for node in ledger.NODES:
        pair.shell(node, """
            echo "<filter name='outer'><filterref filter='inner'/></filter>" |
                virsh nwfilter-define /dev/stdin""")
    pair.shell("node1", provide)
    xml = live_path("node1", guest.xml)
    xml.write_text(xml.read_text().replace("</devices>", f"""
        <interface type='bridge'><source bridge='br-own'/><model type='virtio'/>
        <filterref filter='outer'/><rom file='/var/{guest.name}/rom'/>
        </interface><serial type='pty'><log file='/var/{guest.name}/log'/>
        </serial></devices>"""))
    pair.on("node1", "virsh", "define", guest.xml)
    for command in f"adopt {guest.name}", f"define {guest.xml}":
        printed = assert_kemarictl("node1", command, 1, "not every host")
        for lack in ("the bridge br-own does not exist",
                     "the network filter outer includes inner, which is not",
                     f"the ROM /var/{guest.name}/rom cannot be accessed",
                     f"the log file /var/{guest.name}/log needs the directory"):
            assert f"node2: {lack}" in printed and f"node3: {lack}" in printed
        assert "node1:" not in printed
    assert guest.name not in pair.on("node1", "cibadmin", "-Q")
    assert not guest.file("node2").exists()

    for node in "node2", "node3":
        pair.shell(node, provide)
    domain.run("adopt --dry-run", 0, "Plan")
    assert_kemarictl("node1", f"define {guest.xml}", 0)
    # What a host has lost since does not prevent another change.
    pair.shell("node3", "ip link delete br-own")
    assert_kemarictl("node1", f"define {guest.xml}", 0)
    domain.run("undefine")


def test_transient_domain_on_overlay(domain, guest):
    domain.virsh("destroy")
    image, backing = guest.image("node1"), f"{guest.directory}/base.qcow2"
    pair.shell("node1", f"mv {image} {backing}; qemu-img create -f qcow2 "
               f"-o lazy_refcounts=on -b {backing} -F qcow2 {image}")
    domain.start()
    domain.virsh("undefine")
    domain.interrupt("adopt", "virsh destroy")
    domain.run("adopt", 0, "is protected")
    domain.assert_runs()
    guest.kemarictl("node1", "verify")


def test_block_device_and_uefi_variables(domain, guest):
    domain.virsh("destroy")
    disk, nvram = f"{guest.directory}/lv", f"{guest.directory}/nvram"
    variables = os.urandom(128 << 10)
    live_path("node1", nvram).write_bytes(variables)
    xml = live_path("node1", guest.xml)
    # SeaBIOS boots from flash, too, and much faster than OVMF.
    bios = "/usr/share/seabios/bios.bin"
    xml.write_text(xml.read_text().replace("'file'", "'block'").replace(
        f"file='{guest.image('node1')}'", f"dev='{disk}'").replace(
        "</os>", f"<loader readonly='yes' type='pflash'>{bios}</loader>"
        f"<nvram template='{bios}'>{nvram}</nvram></os>"))
    with contextlib.ExitStack() as devices:
        for node in ledger.NODES:
            if node != "node1":
                guest.create_image(node)
            os.truncate(guest.file(node), 80 << 20)
            live_path(node, disk).symlink_to(
                devices.enter_context(loop_device(guest.file(node))))
        domain.start()
        domain.run("adopt", 0, "is protected")
        guest.write()
        guest.kemarictl("node1", "drill")
        assert live_path(guest.wait_running(), nvram).read_bytes() == variables
        guest.kemarictl("node1", "drill")
        domain.run("release")
        domain.assert_plain()
        domain.virsh("destroy")


def install_hook(domain, script):
    """Makes libvirt run a script when it has restored the VM for kemarid."""
    hook = live_path("node1", "/etc/libvirt/hooks/qemu")
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f'#!/bin/sh\n[ "$1 $2" != "{domain.name} started" ] || '
                    f"! grep kemari/monitor || {script}\n")
    hook.chmod(0o755)
    faults.systemctl("node1", "restart", "libvirtd")
    # A precondition refuses the adoption until kemarid reports libvirt again.
    domain.guest.wait_for_output("node1", "adopt --dry-run", "was a dry run")
    return hook


@contextlib.contextmanager
def held_restore(domain, outcome):
    """Runs `adopt`. libvirt does not finish the restore within the block."""
    held = live_path("node1", "/run/held")
    hook = install_hook(domain, "{ touch /run/held; "
                        "while [ -e /run/held ]; do sleep 0.1; done; }")
    with cluster.spawn("node1", "timeout", "-sKILL", "150", "kemarictl",
                       "adopt", domain.name) as command:
        try:
            domain.guest.wait("to be restored", held.exists)
            yield
        finally:
            hook.unlink()
            held.unlink(missing_ok=True)
        printed = command.stdout.read()
    assert outcome in printed, printed


def test_kemarid_dies_during_restore(domain):
    with held_restore(domain, "is protected"):
        faults.signal_service("node1", "kemarid")
        faults.systemctl("node1", "restart", "kemarid")
    domain.assert_runs()


def test_large_guest_gets_time_for_its_restore(domain, guest, lab):
    """libvirt takes longer than a boot may."""
    lab.discard()
    configure.kemarid("node1", "[timeouts]", "qemu_start_ms = 5000")
    domain.virsh("destroy")
    pair.on("node1", "sed", "-i", "s|>16</memory|>1024</memory|", guest.xml)
    domain.start()
    with held_restore(domain, "is protected"):
        time.sleep(6)
    domain.assert_runs()


def test_stop_during_restore_keeps_the_memory(domain, guest):
    """Pacemaker stops an instance whose promote has timed out."""
    with held_restore(domain, "is back in libvirt"):
        guest.output("node1", "resource stop", "--timeout-ms=500")
        guest.wait_for_output("node1", "events --verbose", "KILLING")
    domain.assert_plain()


def test_failed_restore_is_undone(domain):
    hook = install_hook(domain, "false")
    domain.virsh("autostart")
    print(domain.run("adopt", 1, "is back in libvirt"))
    domain.assert_plain()
    assert domain.name in plain.domains("node1", "--autostart")

    hook.unlink()
    domain.run("adopt", 0, "is protected")
    domain.assert_runs()


def test_full_state_directory_does_not_stop_the_guest(domain, lab):
    """The file system fills up when the guest has no QEMU."""
    lab.discard()
    pair.shell("node1", """
        systemctl stop kemarid; mkdir /var/small
        mount -t tmpfs -o size=400m,mode=755 none /var/small
        cp -a /var/lib/kemari/. /var/small
        mount --bind /var/small /var/lib/kemari; systemctl start kemarid""")
    pair.wait_for_output("node1", f"kemarictl adopt {domain.name} --dry-run",
                         "The guest pauses")
    fill = "cat /dev/zero >/var/small/fill; true"
    for command, step, outcome in (
        ("adopt", "virsh destroy", "is back in libvirt"),
        # kemarid may boot it from its reserve before the command notices.
        ("adopt", "cibadmin --patch delete target-role*",
         "is back in libvirt|is protected"),
        ("release --save", "virsh --xml=/dev/stdin", "is a plain libvirt"),
        ("release", "virsh destroy", "is a plain libvirt domain"),
    ):
        if command.startswith("release"):
            for node in "node2", "node3":
                domain.guest.file(node).unlink(missing_ok=True)
            domain.run("adopt")
        printed = domain.disturb(command, step, fill)
        assert re.search(outcome, printed), printed
        pair.on("node1", "rm", "/var/small/fill")
        if "is protected" in printed:
            domain.run("release")
        domain.assert_plain()


def test_refusals_change_nothing(domain, guest, lab):
    lab.discard()
    domain.run("adopt", 1, "node2 has no domain", node="node2")
    domain.run("adopt --disks=shared", 1, "is on local storage")
    domain.run("release", 1, domain.name)
    domain.virsh("managedsave")
    domain.run("adopt", 1, "has a managed save")
    domain.virsh("start")

    guest.create_image("node2")
    guest.qemu_io("node2", "write 0 4k")
    pair.shell("node3", f"virsh define {guest.xml}; "
               f"mount -t tmpfs -o size=64k none {guest.directory}")
    printed = domain.run("adopt", 1)
    assert f"node2: disk vda: {guest.image('node2')} has data" in printed
    assert "node3: disk vda: not enough space" in printed
    assert "node3: libvirt also has a domain" in printed

    guest.create_image("node2", size="32M")
    pair.shell("node3", f"virsh undefine {guest.name}; "
               f"umount {guest.directory}")
    faults.systemctl("node3", "stop", "kemarid")
    printed = domain.run("adopt", 1, "node3: the node or its kemarid is off")
    assert "resize it to 67108864" in printed
    faults.systemctl("node3", "start", "kemarid")

    guest.file("node2").unlink()
    pair.wait_for_output("node1", f"kemarictl adopt {guest.name} --dry-run",
                         "The guest pauses")
    assert not guest.file("node2").exists()
    domain.assert_plain()


def test_saved_guest_survives_power_cut(domain, guest, lab):
    """libvirt's autostart must not boot the guest meanwhile."""
    lab.discard()
    domain.virsh("autostart")
    domain.interrupt("adopt --save", "virsh .save")
    began = now_us()
    faults.power_off("node1")
    faults.wait_fenced("node1", began)
    faults.wait_rebooted()
    cluster.wait_for_cluster()
    assert not guest.qemu_nodes()
    domain.run("adopt", 0, "is protected")
    domain.assert_runs()


def test_volume_of_a_local_pool_is_replicated(domain, guest):
    domain.virsh("destroy")
    pair.shell("node1", f"""
        virsh pool-create-as {guest.name} dir --target {guest.directory}
        sed "s/type='file'/type='volume'/
             s,file='.*/disk0,pool='{guest.name}' volume='disk0," {guest.xml} |
            virsh define /dev/stdin""")
    domain.run("adopt --dry-run", 0, "with replicated disks")
