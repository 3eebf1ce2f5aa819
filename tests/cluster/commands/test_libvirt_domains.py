# SPDX-License-Identifier: GPL-2.0-or-later
"""Kemari coexists with what an administrator has done in libvirt."""

import re

import pytest

from kmrtest.lab import admin, base, cluster, disks, faults, pair
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import assert_stays, now_us, wait_for

pytestmark = [pytest.mark.parallel,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

# A domain that arrives by "virsh migrate" has kemarid's monitor argument.
MIGRATED = ("<qemu:commandline "
            "xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>"
            "<qemu:arg value='-chardev'/><qemu:arg value='socket,id=kemari,"
            "path=/run/kemari/monitor/00000000-0000-4000-8000-000000000001,"
            "server=on,wait=off'/></qemu:commandline>")


def on_each_node(script):
    return {node: pair.shell(node, script) for node in base.nodes()}


def create_resource(config, clone_options):
    admin.pcs(f"resource create vm1 ocf:kemari:vm config={config} promotable "
              f"promoted-max=1 notify=true interleave=true {clone_options}")


def delete_resource():
    admin.pcs("resource delete vm1 --force")
    wait_for("vm1 to stop", lambda: not pair.status("vm1"), 120, 0.5)


@pytest.mark.parametrize("extra_xml", [
    pytest.param("", id="started"), pytest.param(MIGRATED, id="migrated")])
def test_unmanaged_domain_is_left_alone(lab, extra_xml):
    """Kemari neither kills the domain nor boots a second one beside it."""
    def qemu_pids():
        return on_each_node("cat /run/libvirt/qemu/vm1.pid || :")

    pair.shell("node3", f"""
        sed "s|</domain>|{extra_xml}&|" /etc/kemari/vm1.xml >/run/vm1.xml
        virsh create /run/vm1.xml""")
    before = qemu_pids()
    create_resource("/etc/kemari/vm1.xml", "clone-max=3")
    assert_stays("the domain on node3 is the only one",
                 lambda: qemu_pids() == before, 20, 1)
    status, = pair.kemarictl("node3", "status", "vm1")["pairs"]
    assert "node3" in status["reason"]
    admin.run("virsh destroy vm1", "node3")
    pair.wait_protected(vm="vm1")
    delete_resource()


def test_persistent_definition_is_unchanged(lab):
    """The resource's config parameter names libvirt's own file."""
    path = "/etc/libvirt/qemu/vm1.xml"
    dump = f"cat {path}; virsh dumpxml --inactive --security-info vm1"
    on_each_node("virsh define /etc/kemari/vm1.xml")
    before = on_each_node(dump)
    create_resource(path, "clone-max=2 failure-timeout=60s "
                    "resource-stickiness=INFINITY")
    pair.wait_protected(vm="vm1")
    admin.pcs("resource disable vm1-clone")
    admin.wait_stopped("vm1")
    admin.pcs("resource enable vm1-clone")
    pair.wait_protected(vm="vm1")
    delete_resource()
    assert on_each_node(dump) == before


def test_takeover_with_virtlockd(vm1_on_image_file):
    """The lock on the image blocks neither a standby nor a takeover."""
    on_each_node("""
        echo 'lock_manager = "lockd"' >>/etc/libvirt/qemu.conf
        setsid virtlockd -d
        systemctl restart libvirtd""")
    pair.assert_kemarictl("node1", "define /etc/kemari/vm2.xml", 1,
                          "[lock-manager]")
    # A VM that exists keeps its protection.
    ProtectedVM("shared", name="vm1", config_file=True)
    primary, standby = pair.sides("vm1")
    began = now_us()
    faults.signal_qemu(primary, vm="vm1")
    admin.wait_for_phase(began, "TAKING_OVER", "vm1")
    assert pair.wait_protected(vm="vm1")["primary"]["node"] == standby
    admin.run("kemarictl drill vm1", primary)
    assert pair.sides("vm1")[0] == primary
    delete_resource()


def test_second_copy_is_refused(guest):
    """On node3, no lock of QEMU and no running domain is in the way."""
    def start(xml):
        disks.live_path("node3", "/run/copy.xml").write_text(xml)
        name = re.search("<name>(.*?)<", xml)[1]
        return pair.output("node3", "virsh define /run/copy.xml; "
                           f"virsh start --paused {name} && "
                           f"virsh destroy {name}; virsh undefine {name}")

    guest.deploy()
    guest.create_image("node3")
    admin.run(f"virsh pool-create-as p dir --target {guest.directory}", "node3")
    own = pair.on("node3", "cat", guest.xml)
    renamed = own.replace("<name>", "<name>x")
    imported = re.sub("<uuid>.*</uuid>", "", renamed)
    as_volume = re.sub("<source file='[^']*.qcow2'",
                       "<source pool='p' volume='disk0.qcow2'",
                       imported.replace("disk type='file", "disk type='volume"))
    live = pair.on("node1", "virsh", "dumpxml", "--migratable", guest.name)
    for xml, what in ((own, "name"), (live, "name"), (renamed, "UUID"),
                      (imported, "image"), (as_volume, "image")):
        assert re.search(f"the {what} .* belongs to the VM", start(xml))
    assert "started" in start(re.sub("(?s)<disk .*</disk>", "", imported))

    # A killed release can leave this file behind.
    pair.on("node3", "touch", f"/var/lib/kemari/{guest.name}.transfer")
    assert "belongs to the VM" in start(own)
    pair.on("node3", "rm", f"/var/lib/kemari/{guest.name}.transfer")

    # At a boot of the host, libvirt autostarts its domains before Pacemaker.
    faults.systemctl("node3", "stop", "corosync")
    assert "belongs to the VM" in start(own)
    guest.write()
