# SPDX-License-Identifier: GPL-2.0-or-later
"""No button of cockpit-machines damages a pair.

docs/monitoring.md summarizes the results.
"""

import pytest

from kmrtest.lab import (admin, base, cluster, configure, disks, faults,
                         pacemaker, pair, plain)
from kmrtest.lab.machines import DENIED, DIALOG, OWNED, Machines
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.disks("replicated"),
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

POOL = "pool-default-system"
IMAGE = f"{disks.IMAGE_DIR}/vm0.qcow2"
ISO = f"{disks.IMAGE_DIR}/cd.iso"
DEVICES = (
    f"<disk type='file' device='cdrom'><source file='{ISO}'/>"
    "<target dev='sda' bus='sata'/></disk>"
    "<disk type='file' device='cdrom'><target dev='sdb' bus='sata'/></disk>"
    "<graphics type='vnc'/><video><model type='vga'/></video>"
    "<controller type='pci' index='0' model='pcie-root'/>"
    "<controller type='pci' model='pcie-root-port'/>"
    "<controller type='pci' model='pcie-to-pci-bridge'/>")
both_sides = pytest.mark.parametrize("side", ["primary", "standby"])


class DesktopVM(ProtectedVM):
    """Has each device for which cockpit-machines has a button."""

    def create(self, command):
        disks.prepare(self.kind)
        # The page hides a VM whose machine type Debian's QEMU lacks.
        configure.domain("'q35'", "'pc-q35-7.2'")
        configure.domain("serial type='file'", "serial type='pty'")
        configure.domain("source path='/var/log", "log file='/var/log")
        configure.domain("</devices>", f"{DEVICES}&")
        for node in base.nodes():
            pair.on(node, "truncate", "--size=1M", ISO, f"{ISO}.spare")
        self.create_resource(command)

    def start_client(self):
        """Few requests leave the processor to the browser."""
        super().start_client(connections=2, interval_ms=200)


@pytest.fixture
def vm_class():
    return DesktopVM


@pytest.fixture
def page(lab, vm, browser):
    return Machines(lab, browser)


@pytest.fixture
def leftover(vm):
    """Each node's libvirt has a persistent definition of the VM."""
    for node in base.nodes():
        pair.on(node, "virsh", "define", configure.DOMAIN)
    yield
    for node in base.nodes():
        pair.on(node, "virsh", "undefine", "--snapshots-metadata", "vm0")


def count_on_console(node, text):
    return pair.on(node, "cat",
                   "/var/log/libvirt/qemu/vm0-console.log").count(text)


def assert_undisturbed(vm):
    vm.client.wait_for_answers()
    assert not pair.disturbances(vm.since_us)
    assert pair.roles() == (vm.primary, vm.standby)


def assert_fails_over(vm):
    """Only a takeover shows that the standby is still of use."""
    assert_undisturbed(vm)
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)


def test_pause_lasts_through_a_takeover(vm, page):
    page.open_vm(vm.primary)
    page.choose("pause")
    page.wait_state("Paused")
    page.choose("resume")
    assert_undisturbed(vm)
    page.choose("pause")
    page.wait_state("Paused")
    page.open_vm(vm.standby)
    faults.signal_qemu(vm.primary)
    pair.wait_protected_again(vm.since_us)
    assert not pair.qmp(vm.standby, "query-status")["running"]
    page.choose("resume")
    vm.assert_recovers(on=vm.standby)


def test_standby_ignores_the_power_buttons(vm, page):
    nmis = count_on_console(vm.standby, "NMI received")
    page.open_vm(vm.standby)
    for action in "resume", "sendNMI", "reboot", "forceReboot":
        page.choose(action)
    page.assert_failed("this is the standby")
    page.press("system-shutdown-button")
    page.browser.wait_gone(DIALOG)
    page.assert_failed("failed to shutdown")
    assert pair.qmp(vm.standby, "query-status")["status"] == "inmigrate"
    assert_fails_over(vm)
    assert count_on_console(vm.standby, "NMI received") == nmis


def test_nmi_and_consoles(vm, page, browser):
    nmis = count_on_console(vm.primary, "NMI received")
    page.open_vm(vm.primary)
    page.choose("sendNMI")
    wait_for("the NMI",
             lambda: count_on_console(vm.primary, "NMI received") > nmis, 60)
    browser.wait(".pf-c-console__vnc canvas")
    browser.click("#vm0-system-vnc-sendkey button")
    browser.click("#ctrl-alt-F1")
    browser.click("#pf-c-console__type-selector")
    browser.click("button", "Serial console")
    browser.click("#vm0-serialconsole-disconnect")
    assert_undisturbed(vm)


def test_force_reboot_keeps_the_standby(vm, page):
    boots = count_on_console(vm.primary, "ready on port")
    page.open_vm(vm.primary)
    vm.verify()
    page.choose("forceReboot")
    wait_for("the guest to boot",
             lambda: count_on_console(vm.primary, "ready on port") > boots,
             180, 1)
    assert not pair.disturbances(vm.since_us)
    vm.start_client()


@pytest.mark.parametrize("action", ["reboot", "off"])
def test_guest_boots_again(vm, page, action):
    """The next client finds all that the last one has written."""
    page.open_vm(vm.primary)
    vm.verify()
    page.choose(action)
    admin.wait_for_phase(vm.since_us, "BOOTING")
    admin.assert_never_entered(vm.since_us, "TAKING_OVER")
    vm.start_client()
    assert not disks.difference(vm.client, pair.sides())
    assert not pair.failed_actions()
    pacemaker.settle()


@both_sides
def test_force_off_snapshot_and_migration(vm, page, browser, side):
    # The lab has no SSH, but each node sees the others' sockets in here.
    socket = f"{base.SHARED}/libvirt-{vm.since_us}"
    pair.shell(vm.third, f"systemd-socket-activate -l {socket} --accept --inetd"
               " virt-ssh-helper qemu:///system >/dev/null 2>&1 &")
    # A later error of the closed connection can replace the hook's message.
    log = disks.live_path(vm.third, "/var/log/libvirt/libvirtd.log")
    refusals = log.read_text().count("kemarictl handover")
    page.open_vm(getattr(vm, side))
    page.press("add-snapshot-button")
    page.confirm("Create")
    page.assert_refused(DENIED)
    page.choose("migrate")
    browser.type("#dest-uri-input", f"qemu+unix:///system?socket={socket}")
    browser.click("#copy")
    page.confirm("Migrate")
    page.assert_refused("Migration failed")
    assert log.read_text().count("kemarictl handover") > refusals
    page.choose("forceOff")
    page.assert_failed(DENIED)
    assert_fails_over(vm)


@both_sides
def test_disks_stay(vm, page, browser, side):
    page.open_vm(getattr(vm, side))
    page.press("disks-adddisk")
    browser.type("#vm-vm0-disks-adddisk-new-name", side)
    page.confirm("Add")
    page.assert_refused(DENIED)
    page.press("disks-sda-eject-button")
    page.confirm("Eject")
    page.assert_refused(DENIED)
    page.press("disks-vda-action-kebab > button")
    if side == "primary":
        browser.click("#delete-vm-vm0-disks-vda")
        page.confirm("Remove and delete file")
        page.assert_refused(DENIED)
    else:
        assert page.is_disabled("#delete-vm-vm0-disks-vda > *")
    for each in ("memory-count button", "vcpus-count button",
                 "cpu-model button", "boot-order button",
                 "network-1-edit-dialog", "filesystems-add"):
        assert page.is_disabled(f"#vm-vm0-{each}")
    assert_undisturbed(vm)


def add_devices(page):
    """Yields after each dialog that runs virt-xml, which bypasses D-Bus."""
    page.press("disks-sdb-insert",
               "disks-sdb-insert-dialog-adddisk-useexisting")
    yield page.confirm("Insert")
    page.press("add-iface-button")
    page.select("add-iface-type", "bridge")
    page.select("add-iface-source", "br-guest")
    page.select("add-iface-model", "e1000")  # The PCI bridge has free slots.
    yield page.confirm("Add")
    page.press("watchdog-button")
    page.browser.click("#reset")
    yield page.browser.click("#watchdog-dialog-apply")


def test_primary_refuses_hotplug(vm, page, browser):
    page.open_vm(vm.primary)
    for _ in add_devices(page):
        page.assert_refused("QEMU command")
    browser.click("#delete-vm-vm0-iface-1")
    page.confirm("Remove")
    page.assert_refused("QEMU command")
    page.press("iface-1-unplug", "iface-1-plug")
    assert_fails_over(vm)


def test_devices_are_added_while_unprotected(lab, vm, page, browser):
    lab.discard()
    page.open_vm(vm.primary)
    # The page names a CD by its pool, so each node needs that.
    for node in vm.standby, vm.third:
        pair.shell(node, "virsh pool-info default || virsh pool-create-as "
                   f"default dir --target {disks.IMAGE_DIR}")
    admin.run("kemarictl unprotect vm0 --for=10m")
    for _ in add_devices(page):
        browser.wait_gone(DIALOG)
    admin.run("kemarictl protect vm0")
    primary, standby = pair.sides()
    for device in "e1000", "<watchdog":
        assert device in admin.run("virsh dumpxml vm0", standby)
    faults.signal_qemu(primary)
    vm.assert_recovers(on=standby)


def test_standby_only_gets_a_definition(vm, page, browser):
    """cockpit-machines changes only the definition of a paused domain."""
    page.open_vm(vm.standby)
    page.press("iface-1-unplug")
    for _ in add_devices(page):
        browser.wait_gone(DIALOG)
    assert plain.domains(vm.standby, "--persistent") == ["vm0"]
    assert_fails_over(vm)
    admin.run("virsh undefine vm0", vm.standby)


def test_leftover_definition_does_not_run(vm, page, browser, leftover):
    page.open_vm(vm.third)
    page.press("autostart-switch + *", "system-run")
    page.assert_failed(OWNED)
    page.open_vm(vm.third)
    page.choose("rename")
    browser.type("#rename-dialog-new-name", "other")
    page.confirm("Rename")
    page.assert_refused(DENIED)
    page.press("add-snapshot-button")
    page.confirm("Create")
    page.assert_refused(DENIED)
    page.choose("clone")
    page.confirm("Clone")
    browser.wait_gone(DIALOG)
    # The clone has its own disk, but this guest's address is in its XML.
    admin.run("virsh start --paused vm0-clone; virsh destroy vm0-clone",
              vm.third)
    page.open_vm(vm.third, "vm0-clone")
    page.choose("delete")
    page.confirm("Delete")
    pair.wait_for_output(vm.third, f"ls {disks.IMAGE_DIR}/*clone*", "No such")
    assert plain.domains(vm.third, "--all") == ["vm0"]
    assert_undisturbed(vm)


@pytest.mark.parametrize("side", ["primary", "standby", "third"])
def test_leftover_definition_is_edited_and_deleted(vm, page, browser, leftover,
                                                   side):
    node = getattr(vm, side)
    page.open_vm(node)
    for button, label in (("memory-count button", "Save"),
                          ("vcpus-count button", "Apply"),
                          ("cpu-model button", "Apply"),
                          ("disks-vda-edit", "Save"),
                          ("network-1-edit-dialog", "Save")):
        page.press(button)
        page.confirm(label)
        browser.wait_gone(DIALOG)
    page.choose("delete")
    page.confirm("Delete")
    page.assert_refused(DENIED)
    assert_undisturbed(vm)
    assert disks.live_path(node, IMAGE).exists()


def test_disks_of_a_stopped_vm_stay(vm, page, browser):
    """No domain uses them then, as on the third node at any time."""
    vm.verify()
    pacemaker.disable()
    for node in base.nodes():
        page.assert_volume_stays(node, "default", "vm0.qcow2")
    browser.click(f"#{POOL}-action-kebab > button")
    browser.click(f"#delete-{POOL}")
    browser.click("#storage-pool-delete-volumes")
    page.confirm("Delete")
    page.assert_refused(DENIED)
    pacemaker.enable()
    vm.start_client()


def test_shared_disk_is_not_added_to_another_vm(vm, page):
    attach = ("dbus-send --system --print-reply --dest=org.libvirt "
              "/org/libvirt/QEMU/domain/_other org.libvirt.Domain.AttachDevice")
    page.open_pool(vm.third)
    # The call has no arguments, so it fails even if it is allowed.
    answer = pair.output(vm.third, attach)
    assert answer.startswith("Error org.") and DENIED not in answer
    admin.pcs("resource create vm1 ocf:kemari:vm config=/etc/kemari/vm1.xml "
              "--disabled")
    pair.wait_for_output(vm.third, attach, DENIED)
    admin.pcs("resource delete vm1")


def test_old_snapshot_is_not_reverted(vm, page, browser, leftover):
    admin.run("virsh snapshot-create-as vm0 'old one'", vm.third)
    browser.driver.get("about:blank")  # libvirt has no event for a snapshot.
    page.open_vm(vm.third)
    pair.wait_for_output(vm.third, "cat /var/lib/kemari-dbus/*", "Revert")
    page.press("snapshot-0-revert")
    page.confirm("Revert")
    page.assert_refused(DENIED)
    browser.click("#delete-vm-vm0-snapshot-0")
    page.confirm("Delete")
    page.assert_refused(DENIED)
    page.lab.discard()  # The snapshot has changed that node's replica.


@pytest.mark.disks("shared")
def test_shared_disk_stays(vm, page, browser):
    page.open_vm(vm.primary)
    page.press("disks-vda-action-kebab > button")
    browser.click("#delete-vm-vm0-disks-vda")
    page.confirm("Remove")
    page.assert_refused(DENIED)
    page.choose("forceOff")
    page.assert_failed(DENIED)
    assert_fails_over(vm)
