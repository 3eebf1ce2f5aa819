# SPDX-License-Identifier: GPL-2.0-or-later
"""A guest keeps its TPM, whichever way it enters or leaves the cluster."""

import base64
import contextlib
import json

import pytest

from kmrtest.engine import tpm
from kmrtest.lab import (admin, backups, base, cluster, configure, faults,
                         intruder, kemarid, ledger, pacemaker, pair, spares)
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.lab.tpm_vm import TpmVM
from kmrtest.wait import now_us

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

NBD_DISK = """<disk type='network'><source protocol='nbd' name='{}'>
<host name='10.77.3.100' port='10809'/></source>
<target dev='{}' bus='virtio'/></disk>"""


@pytest.fixture
def machine(guest):
    return TpmVM(guest)


def test_drain(machine, guest):
    guest.create_image("node3")
    machine.deploy()
    primary, standby = guest.wait_protected()
    since_us = now_us()
    assert_kemarictl(primary, f"drain {standby}", 0, "is drained")
    spares.assert_one_switch(since_us, guest.name)
    assert_kemarictl(primary, f"drain {standby} --cancel", 0)
    _, former_spare = guest.wait_protected()
    guest.kill(primary)
    machine.step(former_spare)
    machine.run("protect")
    machine.run("verify")


def test_standby_with_a_stopped_swtpm_is_replaced(machine, guest):
    machine.deploy()
    primary, standby = guest.wait_protected()
    since_us = now_us()
    pair.on(standby, "kill", "-STOP", *machine.swtpms(standby))
    guest.wait("to name swtpm", lambda: "swtpm" in guest.status()["reason"])
    machine.run("status", 1, f"swtpm on {standby} is stopped")
    guest.wait("to get a new standby",
               lambda: pair.transitions(since_us, "PROTECTED", vm=guest.name))
    machine.run("protect")
    machine.step(primary)
    guest.write()
    guest.kill(primary)
    machine.step(standby)


def test_stopped_swtpm_does_not_outlive_its_qemu(machine, guest):
    """libvirtd would wait for it, and serve no other domain meanwhile."""
    machine.deploy()
    guest.write()
    primary, standby = guest.wait_protected()
    swtpm, = machine.swtpms(primary)
    pair.on(primary, "kill", "-STOP", swtpm)
    guest.kill(primary)
    machine.step(standby)
    guest.wait("to lose that swtpm",
               lambda: swtpm not in machine.swtpms(primary))
    assert f"killed swtpm (pid {swtpm})" in kemarid.log(primary)


def test_no_move_to_a_hung_file_system_of_swtpm(machine, guest):
    machine.deploy()
    primary, standby = guest.wait_protected()
    with faults.hung(standby, machine.cache):
        guest.wait("to name the directory",
                   lambda: machine.cache in guest.status()["reason"])
        for command in "handover", "takeover --dry-run", "takeover", "protect":
            assert "anyway" not in machine.run(command, 1, "cannot reach")
        assert_kemarictl(primary, f"drain {primary}", 1, "cannot reach")
        machine.step(primary)
    guest.wait("to recover", lambda: not guest.status()["reason"])
    machine.run("handover")
    machine.step(standby)


@contextlib.contextmanager
def blocked_load(machine, node):
    """swtpm blocks in open() when it gets the guest's state."""
    swtpms = " ".join(machine.swtpms(node))
    fifo = f"{machine.cache}/tpm2/TMP2-00.permall"
    pair.on(node, "mkfifo", "-m", "666", fifo)
    yield
    pair.output(node, f"rm {fifo}; kill -KILL {swtpms}")


def test_guest_outlives_a_handover_to_a_hung_swtpm(machine, guest):
    machine.deploy()
    primary, standby = guest.wait_protected()
    with blocked_load(machine, standby):
        machine.run("handover", 1, "not moved in time")
        machine.step(primary)
    assert guest.wait_protected()[0] == primary
    machine.run("handover")
    machine.step(standby)


def test_failed_takeover_is_no_success(machine, guest):
    """swtpm hangs after the trial load, while the standby awaits the votes."""
    machine.deploy()
    primary, standby = guest.wait_protected()
    with contextlib.ExitStack() as stack:
        with (faults.hung(standby, "/var/lib/kemari"),
              faults.hung("node3", "/var/lib/kemari")):
            handover = cluster.spawn(primary, "kemarictl", "handover",
                                     guest.name)
            guest.wait("to freeze", lambda: "-> HANDED_OVER"
                       in guest.output(primary, "events", "--verbose"))
            stack.enter_context(blocked_load(machine, standby))
        output = handover.communicate(timeout=ledger.TIMEOUT_S)[0]
    assert handover.returncode == 1 and "has not resumed" in output, output
    machine.step(guest.wait_protected()[0])


def test_live_adoption_and_release(machine, guest):
    machine.edit("cache='none'", "cache='writeback'")
    machine.start_in_libvirt()
    devices = machine.pci_devices()
    machine.run("adopt", 0, "after a live migration")
    assert machine.pci_devices() == devices
    machine.step("node1")
    primary, standby = guest.wait_protected()
    for node in primary, standby:
        assert live_path(node, machine.image).stat().st_mode & 0o777 == 0o600
    machine.run("detach vdtpm", 1, "is the TPM state image")
    machine.run("grow vdtpm 2M", 1, "is the TPM state image")
    machine.run("detach vda", 1, "only writable disk")
    machine.run("verify")

    guest.write()
    guest.kill(primary)
    machine.step(standby)
    pacemaker.wait_promoted(standby, guest.resource)
    guest.wait_protected()
    machine.run("release", node=standby)
    machine.step(standby)
    assert "writeback" in pair.on(standby, "virsh", "dumpxml", guest.name)
    assert "vdtpm" not in pair.shell(standby, f"""
        virsh dumpxml {guest.name}; virsh destroy {guest.name}
        virsh start {guest.name}; virsh dumpxml {guest.name}""")
    machine.step(standby)
    assert not machine.swtpms(primary)
    pair.on(standby, "virsh", "destroy", guest.name)


def test_stopped_vm_is_adopted_and_released(machine, guest):
    """The standby's node gets the state from its replica alone."""
    machine.edit("q35", "pc")
    machine.edit("crb'><backend", "tis'><backend version='2.0'")
    machine.driver = tpm.Tis
    machine.start_in_libvirt()
    pair.on("node1", "virsh", "destroy", guest.name)
    machine.run("adopt")
    machine.step("node1")
    _, node = guest.wait_protected()
    guest.stop()
    pair.shell(node, f"rm -r {machine.cache}; cp {machine.image} /run/old")
    machine.run("release", node=node)
    pair.on(node, "virsh", "start", guest.name)
    machine.step(node)

    pair.on(node, "mv", "/run/old", machine.image)
    machine.run("adopt", 1, "would replace the guest's", node)
    assert_kemarictl(node, f"define {guest.xml} --disks=replicated", 1,
                     "would replace the guest's")
    pair.on(node, "virsh", "destroy", guest.name)


@pytest.mark.parametrize("command, memory", [
    ("adopt", "lost"), ("release", "lost"), ("release", "kept")])
def test_interrupted_adoption(machine, guest, command, memory):
    """libvirt deletes the TPM of the undefined domain when it is saved."""
    machine.start_in_libvirt()
    backups.intercept("node1", f"adopt {guest.name}", "virsh", "destroy",
                      'virsh "$@"; kill -9 $KEMARICTL; exit')
    assert not live_path("node1", machine.cache).exists()
    if memory == "lost":
        pair.on("node1", "rm", f"/var/lib/kemari/{guest.name}.save")
    machine.run(command)
    machine.step("node1")
    assert not live_path("node1", machine.cache + ".kemari-spare").exists()


def test_haclient_reads_no_secret(machine, guest):
    """The first boot is on node1, and only node3 has the TPM's state."""
    def task(**request):
        request["uuid"] = machine.cache.rpartition("/")[2]
        words = ["task", json.dumps({"task": "read-tpm", "request": request})]
        live_path("node1", "/run/request").write_text(json.dumps(words))
        reply = pair.shell("node1", "kemarictl request </run/request")
        return {node for node, result in json.loads(reply)["nodes"].items()
                if "state" in result}

    machine.start_in_libvirt()
    machine.leave_libvirt()
    cache = live_path("node3", machine.cache)
    cache.parent.mkdir(exist_ok=True)
    base.run(["mv", live_path("node1", machine.cache), cache])
    state = (cache / "tpm2/tpm2-00.permall").read_bytes()
    with intruder.listen("node3") as messages:
        machine.deploy()
    traffic = b"".join(message.data for message in messages)
    assert guest.name.encode() in traffic
    secrets = {"state": base64.b64encode(state), "XML": b"<domain",
               "task": b"read-tpm"}
    assert not [name for name, text in secrets.items() if text in traffic]
    assert not task() and task(holder="node3") == {"node3"}


def test_first_boot_on_another_node_with_shared_disks(machine, guest):
    volume = f"{guest.name}-tpm"
    base.run(["qemu-img", "convert", guest.file("node1"),
              f"{base.DATA}/disks/{guest.name}"])
    machine.edit("(?s)<disk.*</disk>", NBD_DISK.format(guest.name, "vda"))
    machine.start_in_libvirt()
    assert_kemarictl("node1", f"define {guest.xml}", 1, "needs a volume")
    machine.edit("<devices>", "<devices>" + NBD_DISK.format(volume, "vdtpm"))
    assert_kemarictl("node1", f"define {guest.xml}", 0)
    machine.step("node1")
    machine.leave_libvirt()
    admin.pcs(f"resource create {guest.name} ocf:kemari:vm promotable "
              "--disabled")
    pacemaker.ban(guest.resource, "node1")
    admin.pcs(f"resource enable {guest.resource}")
    primary, standby = guest.wait_protected()
    machine.step(primary)

    guest.stop()
    path = f"{base.DATA}/disks/{volume}"
    base.run(["mv", path, path + ".aside"])
    xml = f"kemarictl dumpxml {guest.name}"
    assert "have different states" in pair.output(
        standby, f"{xml} | kemarictl prepare-tpm {standby}")
    base.run(["mv", path + ".aside", path])
    pacemaker.ban(guest.resource, primary)
    guest.start()
    machine.step(standby)
    machine.run("release --reboot", node=standby)
    machine.step(standby)
    base.run(["cmp", "-n", str(tpm.IMAGE_BYTES), path, "/dev/zero"])
    pair.on(standby, "virsh", "destroy", guest.name)


def assert_survives_takeover_and_boot(machine, guest):
    def committed():
        return pair.qmp(standby, "query-kemari", guest.name)["checkpoint"]

    primary, standby = guest.wait_protected()
    machine.step(primary)
    # qtest sees the response as the guest does, before any checkpoint has it.
    last = pair.qmp(primary, "query-kemari", guest.name)["checkpoint"]
    guest.wait("to commit that", lambda: committed() > last + 5)
    guest.kill(primary)
    machine.step(standby)
    guest.wait_protected()
    guest.stop()
    pacemaker.ban(guest.resource, standby)
    guest.start()
    machine.step(guest.wait_protected()[0])


def test_shared_files(machine, guest):
    image = f"{base.SHARED}/{guest.name}.qcow2"
    base.run(["cp", guest.file("node1"), backups.outside(image)])
    machine.edit(guest.image("node1"), image)
    machine.start_in_libvirt()
    machine.leave_libvirt()
    # `adopt` and `define` would take the lab's directory for a local one.
    admin.pcs(f"resource create {guest.name} ocf:kemari:vm config={guest.xml} "
              "promotable")
    assert_survives_takeover_and_boot(machine, guest)
    assert backups.outside(image).with_suffix(".tpm").exists()


def test_replicated_block_devices(guest):
    guest.formats = dict.fromkeys(ledger.NODES, "raw")
    machine = TpmVM(guest)
    with guest.block_devices():
        machine.start_in_libvirt()
        machine.run("adopt")
        assert_survives_takeover_and_boot(machine, guest)


def test_restore_brings_the_tpm_back(machine, guest):
    """Before that, the VM is imported, and loses its TPM state images."""
    machine.start_in_libvirt()
    machine.run(f"import --disks=replicated --output=/run/{guest.name}.xml")
    xml = pair.on("node1", "cat", f"/run/{guest.name}.xml")
    machine.edit("(?s).+", xml)
    machine.leave_libvirt()
    machine.deploy()
    backups.Backup("node1", guest.name)
    saved = machine.counter
    machine.step("node1")
    guest.stop()
    for node in "node1", "node2":
        pair.on(node, "rm", "-r", machine.image, machine.cache)
    guest.start()
    guest.assert_stays_down("node1", "outside Kemari")

    backups.restore("node1", guest.name)
    machine.counter = saved
    machine.step(guest.wait_protected()[0])


def test_state_of_libvirt_is_kept_and_not_sent_in_the_clear(machine, guest):
    """Plain libvirt has run the VM: only before Kemari, or also after it."""
    machine.deploy()
    guest.stop()
    pacemaker.settle()
    pair.shell("node1", f"rm -r {machine.cache}")
    for node in "node1", "node2":
        pair.shell(node, f"mkdir -p {machine.cache}/tpm2; "
                   f"echo {node} >{machine.cache}/tpm2/tpm2-00.permall")
    guest.start()
    machine.step(guest.wait_protected()[0])
    for node in "node1", "node2":
        assert pair.shell(node, f"cat {machine.cache}.before-*") == f"{node}\n"
        assert f"is kept in {machine.cache}" in kemarid.log(node)

    # In another network namespace, the task finds no encrypting corosync.
    task = {"task": "read-tpm", "request": {"uuid": machine.cache[-36:]}}
    reply = pair.shell("node1", f"echo '{json.dumps(task)}' | "
                       "unshare -n kemarictl node-task node1")
    assert list(json.loads(reply)) == ["digest"]


def test_killed_swtpm_causes_a_takeover(machine, guest):
    """The next standby also copes with the damaged file that it leaves."""
    machine.deploy()
    guest.write()
    pair.on("node1", "truncate", "-s", "100",
            f"{machine.cache}/tpm2/tpm2-00.permall")
    pair.on("node1", "kill", "-9", *machine.swtpms("node1"))
    with machine.device("node1") as device:
        device.send(tpm.READ_COUNTER)
    machine.step("node2")
    pacemaker.wait_promoted("node2", guest.resource)
    guest.write()
    since_us = now_us()
    pair.on("node1", "kill", "-9", *machine.swtpms("node1"))
    guest.wait("to get a new standby",
               lambda: pair.transitions(since_us, "PROTECTED", vm=guest.name))
    guest.kill("node2")
    machine.step("node1")


def test_torn_first_write_keeps_the_tpm(machine):
    machine.start_in_libvirt()
    machine.leave_libvirt()
    live_path("node1", machine.image).write_bytes(tpm.TORN_IMAGE)
    machine.deploy()


def test_no_standby_without_tls(lab, machine, guest):
    lab.discard()
    for node in ledger.NODES:
        configure.kemarid(node, "[replication]", "tls = no", action="restart")
    guest.create_image("node2")
    guest.create()
    guest.wait_for_output("node1", "status", "only over TLS")
    assert guest.qemu_nodes() == ["node1"]
