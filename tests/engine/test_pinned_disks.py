# SPDX-License-Identifier: GPL-2.0-or-later
"""Commands that would give a disk or a drive another image are refused."""

import pytest

from kmrtest.engine.qtest import poll
from kmrtest.engine.replicated import BLOCK, MIB, OUT, SIZE, Node, Vm
from kmrtest.qmp import QemuError

pytestmark = [pytest.mark.parallel, pytest.mark.quick]

PINNED = "pinned to their images"
ACPI_EJECT_PORT, DISK_SLOT = 0xae08, 5


def pinned_node(qemu, name):
    """Returns a Node that also has an empty CD drive and unused images."""
    node = Node(qemu, name, SIZE, "qcow2")
    node.arguments = [
        "-global", "migration.x-kemari-pin-disks=on", "-device", "ide-cd,id=cd",
        "-blockdev", "null-co,node-name=iso,read-only=on",
        "-blockdev", f"null-co,node-name=spare,size={SIZE}"]
    return node


def assert_refused(machine, message, commands):
    for command, arguments in commands.items():
        with pytest.raises(QemuError, match=message):
            machine.command(command, **arguments)
            pytest.fail(f"{machine.name} accepted {command}")


def assert_pinned(vm):
    node = vm.primary
    other = node.qemu.path("other")
    job = dict(job_id="j", device="d")
    assert_refused(node.machine, PINNED, {
        "blockdev-snapshot-sync": dict(node_name="d", snapshot_node_name="top",
                                       snapshot_file=other),
        "blockdev-snapshot-internal-sync": dict(device="d", name="s"),
        "blockdev-mirror": dict(job, target="spare", sync="full"),
        "drive-mirror": dict(job, target=other, sync="full"),
        "block-commit": job,
        "blockdev-reopen": dict(options=[
            {"driver": "qcow2", "node-name": "d", "file": "spare"}]),
        "qom-set": dict(path="vda", property="drive", value="spare"),
        "device_del": dict(id="vda"),
        "device_add": dict(driver="virtio-blk-pci", drive="spare")})
    assert PINNED in node.machine.hmp("loadvm s")
    # The guest can't eject the disk either.
    node.bus("outl", ACPI_EJECT_PORT, 1 << DISK_SLOT)
    vm.complete((OUT, 0, BLOCK))


def test_disk_is_pinned_before_between_and_after_pairs(qemu):
    vm, other = Vm(pinned_node(qemu, "a")), pinned_node(qemu, "b")
    assert_pinned(vm)
    vm.protect(other)
    vm.lose_standby()
    assert_pinned(vm)
    vm.protect(other)
    vm.assert_in_sync()
    vm.primary.kill()
    vm.take_over()
    vm.swap_roles()
    assert_pinned(vm)


def test_backup_resize_and_read_only_media_work_without_a_standby(qemu):
    machine = pinned_node(qemu, "a").start()
    machine.command("blockdev-backup", job_id="j", device="d", target="spare",
                    sync="full")
    poll("the backup to end", lambda: not machine.command("query-jobs"))
    machine.command("block_resize", node_name="d", size=2 * SIZE)
    machine.command("blockdev-open-tray", id="cd")
    machine.command("blockdev-insert-medium", id="cd", node_name="iso")
    machine.command("blockdev-remove-medium", id="cd")
    machine.command("device_add", driver="virtio-blk-pci", drive="iso")


def test_hotplug_is_allowed_only_until_the_next_pair(qemu):
    vm = Vm(pinned_node(qemu, "a"))
    allow = dict(path="/machine", property="x-kemari-disk-hotplug", value=True)
    vm.primary.machine.command("qom-set", **allow)
    vm.protect(pinned_node(qemu, "b"))
    vm.lose_standby()
    assert_pinned(vm)
    vm.primary.machine.command("qom-set", **allow)
    vm.wait_unpaired()
    vm.primary.machine.command("device_add", driver="virtio-blk-pci",
                               drive="spare")


def test_empty_drive_of_a_pair_takes_no_medium(qemu):
    vm = Vm(pinned_node(qemu, "a"))
    vm.protect(pinned_node(qemu, "b"))
    iso = qemu.image("iso", MIB)
    for node in vm.primary, vm.standby:
        node.machine.command("blockdev-open-tray", id="cd")
        assert_refused(node.machine, "the VM is protected", {
            "blockdev-insert-medium": dict(id="cd", node_name="iso"),
            "blockdev-change-medium": dict(id="cd", filename=iso),
            "qom-set": dict(path="cd", property="drive", value="iso")})
    vm.assert_in_sync()
