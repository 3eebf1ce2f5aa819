# SPDX-License-Identifier: GPL-2.0-or-later
"""define --start, undefine, domrename and clones, also when they are killed."""

import re

import pytest

from kmrtest.lab import (admin, base, configure, disks, faults, ledger,
                         leftovers, pacemaker, pair)
from kmrtest.lab.backups import intercept
from kmrtest.lab.disks import live_path
from kmrtest.lab.pair import assert_kemarictl
from kmrtest.lab.tpm_vm import TpmVM

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**ledger.LAB_OPTIONS)]

DELETE = "--remove-all-storage --accept-data-loss"
NIC = ("<interface type='bridge'><source bridge='br-guest'/>"
       "<model type='virtio'/></interface></devices>")
UEFI = ("<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd"
        "</loader></os>")


def edit(guest, old, new):
    path = live_path("node1", guest.xml)
    path.write_text(path.read_text().replace(old, new))


def create(guest):
    guest.define()
    guest.install("node1")
    assert "is protected" in pair.shell(
        "node1", f"cat {guest.xml} | kemarictl define - --start")
    guest.write()


def remove(guest, node="node2"):
    guest.kemarictl(node, "stop")
    assert_kemarictl(node, f"undefine {guest.name} {DELETE}", 0)


def kill(command, program, word, condition="true"):
    done = intercept("node1", command, program, word,
                     f"{condition} && kill -9 $KEMARICTL")
    assert done.returncode in (-9, 137), done.stdout + done.stderr


def outdate_origin(guest):
    """Stops the guest after a write that the replica on node1 lacks."""
    pacemaker.ban(guest.resource, "node1")
    guest.wait("to leave node1",
               lambda: "node1" not in (pair.roles(guest.name) or ["node1"]))
    guest.write()
    guest.kemarictl("node1", "stop")
    pacemaker.clear(guest.resource)


def test_removal_refuses_what_others_use(guest):
    create(guest)
    name, image = guest.name, guest.image("node3")
    undefine = f"undefine {name} {DELETE}"
    assert_kemarictl("node3", undefine, 1, f"first run: kemarictl stop {name}")
    guest.kemarictl("node3", "stop")
    other = ledger.DOMAIN.format(
        name="guest2", uuid="6b656d61-0000-4000-8000-000000000001",
        disks=ledger.DISK.format(form="qcow2", target="vda",
                                 path="/var/tmp/top.qcow2"))
    live_path("node3", "/run/other.xml").write_text(other)
    live_path("node3", "/run/link.xml").write_text(
        other.replace("/var/tmp/top.qcow2", "/var/tmp/link"))
    overlay = f"qemu-img create -q -f qcow2 -F qcow2 -b {image}"
    for begin, end, text in (
            (f"ln -s {image} /var/tmp/link; virsh define /run/link.xml",
             "virsh undefine guest2", "is used by the libvirt domain guest2"),
            # `define` would refuse the link, so that comes later.
            ("cd /var/tmp; mv link later; kemarictl define /run/link.xml; "
             "mv later link", "kemarictl undefine guest2",
             "is used by the VM guest2"),
            (f"{overlay} /var/tmp/top.qcow2; virsh define /run/other.xml",
             "virsh undefine guest2", "used by the overlay /var/tmp/top.qcow2"),
            (f"{overlay} {guest.directory}/template",
             f"rm {guest.directory}/template", "is used by the overlay"),
            (f"cd {guest.directory}; touch SHA256SUMS domain.xml",
             f"cd {guest.directory}; rm SHA256SUMS domain.xml",
             "is part of a backup")):
        pair.shell("node3", begin)
        assert text in assert_kemarictl("node1", undefine, 1, f"node3: {image}")
        pair.shell("node3", end)

    preview = assert_kemarictl("node1", f"undefine {name} --remove-all-storage",
                               2, "add --accept-data-loss")
    assert all(f"{node}: {image} is deleted" in preview
               and guest.file(node).exists() for node in ledger.NODES)
    pair.on("node2", "touch", f"{image}.before-restore-20270105T095609.1Z")
    assert_kemarictl("node1", undefine, 2, "did not list all of this")
    kill(undefine, "cibadmin", "delete*resources/clone")
    assert_kemarictl("node2", f"start {name}", 1, "undefine of")
    assert_kemarictl("node2", undefine, 0, "Its images are deleted")
    assert not leftovers.find(name, "guest2")

    # Its successor has another UUID, and must not depend on the old record.
    create(guest)
    assert guest.status()["generation"] < 5
    remove(guest)


def test_kept_stale_replica_does_not_boot(guest):
    create(guest)
    outdate_origin(guest)
    assert_kemarictl("node1", f"undefine {guest.name}", 0,
                     "the images on node1 are stale")
    assert {line.rpartition(".")[2] for line in leftovers.find(guest.name)} <= {
        "qcow2", "replica", "mismatches"}
    pair.shell("node1", f"sed 's|<uuid>.*</uuid>||' {guest.xml} >/run/new.xml")
    assert_kemarictl("node1", "define /run/new.xml --start", 1, "has data")
    pair.shell("node1", f"sed 's|<name>|&new|' {guest.xml} >/run/new.xml")
    assert_kemarictl("node1", "define /run/new.xml --dry-run", 0,
                     "its newest replica boots")
    assert_kemarictl("node1", f"define {guest.xml} --start", 0, "is protected")
    guest.write()

    # The history that stays must not keep the image from a later adoption.
    node = guest.wait_running()
    guest.kemarictl(node, "stop")
    guest.kemarictl(node, "undefine")
    guest.qemu_io(node, "write 32M 4k")
    for other in pair.others(node):
        guest.file(other).unlink()
    pair.on(node, "virsh", "define", guest.xml)
    guest.kemarictl(node, "adopt")
    guest.write()
    remove(guest)
    assert not leftovers.find(guest.name)


def test_host_without_a_history_does_not_replace_the_replicas(guest):
    """As after a canceled move-disk, whose image the history has described."""
    create(guest)
    outdate_origin(guest)
    guest.kemarictl("node1", "undefine")
    pair.shell("node1",
               f"rm $(find /var/lib/kemari -name {guest.name}.replica)")
    refusal = assert_kemarictl("node1", f"define {guest.xml} --start", 1,
                               "may be the newest")
    node = re.search(r"run this command on (\w+)", refusal)[1]
    assert_kemarictl(node, f"define {guest.xml} --start", 0, "is protected")
    assert guest.ledger_on(guest.wait_running()) == guest.ledger
    remove(guest)


def test_adoption_names_a_newer_replica(guest):
    create(guest)
    outdate_origin(guest)
    guest.kemarictl("node1", "undefine")
    pair.on("node1", "virsh", "define", guest.xml)
    assert_kemarictl("node1", f"adopt {guest.name}", 1,
                     "may be newer than the image on node1")
    pair.on("node1", "virsh", "undefine", guest.name)
    assert_kemarictl("node1", f"define {guest.xml} --start", 0, "is protected")
    assert guest.ledger_on(guest.wait_running()) == guest.ledger
    remove(guest)


def test_only_the_origin_boots_a_changed_replica(guest):
    create(guest)
    origin = guest.wait_running()
    guest.kemarictl(origin, "stop")
    guest.kemarictl(origin, "undefine")
    guest.qemu_io(origin, "write 32M 4k")
    standby = next(node for node in pair.others(origin) if pair.shell(
        node, f"find /var/lib/kemari -name {guest.name}.replica"))
    for other in pair.others(origin):
        guest.file(other).unlink()
    command = f"define {guest.xml} --start --origin={origin}"
    assert_kemarictl(standby, command, 1, f"run this command on {origin}")
    assert_kemarictl(origin, command, 0, "is protected")
    remove(guest)


def test_no_boot_is_promised_from_a_released_replica(guest):
    """The ownership record outlives the resource, and knows the change."""
    create(guest)
    node = guest.wait_running()
    guest.kemarictl(node, "release")
    pair.shell(node, f"virsh destroy {guest.name}; virsh undefine {guest.name}")
    guest.qemu_io(node, "write 32M 4k")
    advice = f"run on {node}: kemarictl force-boot {guest.name}"
    define = f"define {guest.xml} --disks=replicated"
    pair.wait_for_output(
        node, f"kemarictl {define} --start --dry-run 2>&1 || :", advice)
    assert_kemarictl(node, define, 0)
    assert_kemarictl(node, f"start {guest.name}", 1, advice)
    guest.kemarictl(node, "force-boot", "--accept-data-loss")
    guest.kemarictl(node, "start")
    assert guest.ledger_on(guest.wait_running()) == guest.ledger
    remove(guest)


def test_no_boot_is_promised_from_replicas_that_contradict(guest):
    """No ownership record is left, and the newest replica was changed."""
    create(guest)
    node = guest.wait_running()
    guest.kemarictl(node, "stop")
    guest.kemarictl(node, "undefine")
    for each in ledger.NODES:
        guest.qemu_io(each, "write 32M 4k")
    define = f"define {guest.xml} --disks=replicated"
    assert_kemarictl(node, f"{define} --start", 1, "define it without --start")
    assert_kemarictl(node, define, 0)
    assert "waits until you run" in pair.output(
        node, f"timeout 20 kemarictl start {guest.name}")
    guest.wait("to wait for a choice", lambda: guest.status()["waits_for"])
    guest.kemarictl(node, "force-boot", "--accept-data-loss")
    assert guest.ledger_on(guest.wait_running()) == guest.ledger
    remove(guest)


def test_no_first_boot_is_promised_without_the_origin(guest):
    guest.define()
    guest.install("node1")
    assert_kemarictl("node1", f"define {guest.xml} --disks=replicated", 0)
    guest.kemarictl("node1", "provision")
    pair.on("node1", "kemarictl", "drain", "node1")
    assert_kemarictl("node2", f"start {guest.name}", 1,
                     "the first boot must be on the origin, node1")
    pair.on("node1", "kemarictl", "drain", "node1", "--cancel")
    guest.kemarictl("node2", "start")
    remove(guest)


def test_no_boot_is_promised_from_emptied_replicas(guest):
    create(guest)
    guest.kemarictl("node1", "stop")
    for node in ledger.NODES:
        guest.file(node).unlink()
        guest.create_image(node)
    assert_kemarictl("node1", f"start {guest.name}", 1, "no host is ready")
    assert_kemarictl("node1", f"undefine {guest.name} {DELETE}", 0)


def test_stale_replica_does_not_boot_after_its_name_was_reused(guest):
    create(guest)
    outdate_origin(guest)
    guest.kemarictl("node1", "undefine")
    pair.shell("node1", "sed 's|<uuid>.*</uuid>||; s|disk0|other|' "
               f"{guest.xml} | kemarictl define - --start --size=1M")
    guest.kemarictl("node1", "stop", "--force")
    assert_kemarictl("node1", f"undefine {guest.name} {DELETE}", 0)
    pair.shell("node1", f"kemarictl define {guest.xml}")
    guest.kemarictl("node1", "start")
    assert guest.ledger_on(guest.wait_running()) == guest.ledger
    remove(guest)


def test_offline_host_keeps_the_records(guest):
    create(guest)
    name = guest.name
    outdate_origin(guest)
    faults.vanish("node3")
    pacemaker.confirm_fenced("node3")
    offline = "node3 or its kemarid is offline"
    pair.wait_for_output("node1", f"kemarictl undefine {name} --dry-run",
                         offline)
    assert_kemarictl("node1", f"undefine {name} {DELETE}", 1, offline)
    assert_kemarictl("node1", f"domrename {name} new", 1, "needs node3")
    assert_kemarictl("node1", f"undefine {name}", 0, "Its records stay")
    faults.repair()
    for node in ledger.NODES:
        guest.file(node).unlink()
    assert_kemarictl("node3", f"undefine {name}", 0)
    assert not leftovers.find(name)
    assert_kemarictl("node3", f"undefine {name}", 1, "is not defined")


def test_killed_creation_is_finished_or_canceled(guest):
    guest.define()
    name, define = guest.name, f"define {guest.xml} --start"
    assert_kemarictl("node1", define, 1, "add --size")
    assert_kemarictl("node1", f"{define} --size=64", 2, "invalid size")
    assert_kemarictl("node1", f"{define} --size=64M --dry-run", 0, "will get")
    assert not leftovers.find(name)

    # Without a definition, only the same command can go on.
    kill(f"{define} --size=64M", "qemu-img", "create")
    assert_kemarictl("node2", "status", None, f"kemarictl {define} --size=64M")
    kill(f"{define} --size=64M", "cibadmin", "patch*promotable")
    assert_kemarictl("node2", "status", None, f"kemarictl start {name}")
    assert_kemarictl("node2", f"cancel {name}", 0, "--remove-all-storage")
    assert_kemarictl("node2", f"undefine {name} {DELETE}", 0)
    assert not leftovers.find(name)

    # A second run of virt-install chooses another UUID.
    guest.install("node1")
    kill(define, "cibadmin", "patch*promotable")
    guest.define()
    kill(define, "cibadmin", "patch*kemarictl?start")
    guest.file("node3").unlink()
    guest.kemarictl("node2", "start")
    assert guest.file("node3").exists()
    guest.write()
    pid = pair.qemu_pid("node1", name)
    assert "is protected" in pair.shell(
        "node1", f"kemarictl define /dev/stdin --start <{guest.xml}")
    assert pair.qemu_pid("node1", name) == pid
    remove(guest)


def test_rename_keeps_the_replicas_state(guest):
    create(guest)
    old = guest.name
    guest.kemarictl("node1", "backup", base.SHARED)
    assert_kemarictl("node1", f"domrename {old} www", 1, "is running")
    outdate_origin(guest)
    admin.pcs("resource create service ocf:pacemaker:Dummy")
    admin.pcs(f"constraint order promote {old}-clone then service id=after")
    pacemaker.ban(guest.resource, "node2", promoted=True)
    before = guest.status()
    assert_kemarictl("node1", f"domrename {old} a/b", 1, "does not allow")
    pair.on("node3", "virsh", "define", guest.xml.replace(old, "vm0"))
    assert_kemarictl("node1", f"domrename {old} vm0", 1, "node3: libvirt has")
    pair.on("node3", "virsh", "undefine", "vm0")
    preview = f"kemarictl domrename {old} www --dry-run"
    for lines in ((f"[replication {old}]", "spare = yes"),
                  ("[health]", f"move_priority = db {old}")):
        configure.kemarid("node2", *lines)
        pair.wait_for_output("node1", preview, "in kemari.conf on node2")
        configure.kemarid("node2", *lines, *(line.replace(old, "www")
                                             for line in lines))
        pair.wait_for_output("node1", preview, "gets the name www")
    configure.kemarid("node2")

    # Each kill is a step later. Meanwhile the origin's replica must not boot.
    rename = f"domrename {old} www"
    kill(rename, "cibadmin", "patch*kemari-rename")
    kill(rename, "cibadmin", "query", "cibadmin -Q | grep -q kemari-rename")
    for command in "start www", "cancel www", f"cancel {old}", "undefine www":
        assert_kemarictl("node2", command, 1, f"kemarictl {rename}")
    pacemaker.enable("www-clone")
    pacemaker.settle()
    assert not any(pair.output(node, "pgrep -f [g]uest=www,")
                   for node in ledger.NODES)
    pacemaker.disable("www-clone")
    kill(rename, "cibadmin", "/cib/status/")
    faults.systemctl("node3", "restart", "kemarid")
    pair.wait_for_output("node2", f"kemarictl {rename}", f"{old} is now www")

    guest.name, guest.resource = "www", "www-clone"
    assert all("disk0.qcow2" in line for line in leftovers.find(old)
               if "nvpair id=\"kemari-domain-www" not in line)
    after = guest.status()
    for key in "generation", "voters":
        assert after[key] == before[key]
    assert (after["replicated_disks"]["current"]
            == before["replicated_disks"]["current"])
    constraints = admin.run("cibadmin --query --scope constraints")
    assert 'first="www-clone"' in constraints
    assert "cli-ban-www-clone-on-node2" in constraints
    guest.kemarictl("node1", "start")
    guest.write()
    assert guest.wait_running() == "node3"
    admin.run(f"mv {base.SHARED}/{old} {base.SHARED}/www")
    assert "-inc" in guest.kemarictl("node3", "backup", base.SHARED)

    admin.pcs("resource disable service")
    guest.kemarictl("node1", "stop")
    pair.on("node1", "kemarictl", "domrename", "www", "101 web $(db)")
    assert "runs on node3" in pair.on("node1", "kemarictl", "start",
                                      "101 web $(db)")
    pair.on("node1", "kemarictl", "stop", "101 web $(db)")
    assert "constraint after is removed" in pair.on(
        "node1", "kemarictl", "undefine", "101 web $(db)", *DELETE.split())
    admin.pcs("resource delete service")
    assert not leftovers.find(old, "www", "101_")


def test_tpm_and_uefi_variables_follow_and_go(guest):
    vm = TpmVM(guest)
    old = guest.name
    assert_kemarictl("node1", f"define {guest.xml} --start", 0)
    vm.step(guest.wait_protected()[0])
    guest.kemarictl("node1", "stop")
    guest.kemarictl("node1", "domrename", "secure")
    guest.name, guest.resource = "secure", "secure-clone"
    guest.kemarictl("node1", "start")
    node = guest.wait_protected()[0]
    guest.wait("to run", lambda: guest.written(node) >= 0)
    with vm.device(node) as device:
        device.create_counter()
        assert device.counter() == vm.counter + 1
    remove(guest)
    assert not leftovers.find(old, "secure", vm.cache)

    guest.name, guest.resource = old, f"{old}-clone"
    guest.define()
    guest.install("node1")
    edit(guest, "</os>", UEFI)
    variables = f"/var/lib/libvirt/qemu/nvram/{old}_VARS.fd"
    live_path("node1", variables).parent.mkdir(exist_ok=True)
    live_path("node1", variables).write_text("the boot entries")
    assert_kemarictl("node1", f"define {guest.xml}", 0)
    guest.kemarictl("node1", "domrename", "uefi")
    assert variables in pair.on("node1", "kemarictl", "dumpxml", "uefi")
    guest.define()
    edit(guest, "</os>", UEFI)
    edit(guest, "disk0", "disk1")
    assert_kemarictl("node1", f"define {guest.xml}", 1,
                     f"{variables} belongs to the VM uefi")
    assert_kemarictl("node1", f"undefine uefi {DELETE}", 0, variables)
    assert not leftovers.find(old, "uefi")


def test_clone_has_new_addresses(guest):
    def addresses(name):
        return re.findall('mac address="(.*?)"',
                          pair.on("node1", "kemarictl", "dumpxml", name))

    guest.define()
    guest.install("node1")
    edit(guest, "</devices>", NIC)
    assert_kemarictl("node1", f"define {guest.xml} --start", 0)
    guest.write()
    guest.kemarictl("node1", "backup", base.SHARED)
    recover = f"recover {guest.name} {base.SHARED} --new-macs"
    assert_kemarictl("node2", recover, 2, "needs --as")
    assert_kemarictl("node2", f"{recover} --as=twin", 0, "new MAC addresses")
    (ours,), (theirs,) = addresses(guest.name), addresses("twin")
    assert ours != theirs
    twin = ledger.LedgerVM("twin")
    twin.image = lambda node, disk=0: f"{disks.IMAGE_DIR}/twin-vda.qcow2"
    twin.ledger = guest.ledger
    twin.kemarictl("node2", "start")
    twin.write()
    remove(twin)
    assert not leftovers.find("twin")
    guest.write()
    remove(guest)


def test_reserved_disk_is_kept_and_released(lab):
    """The storage would refuse the first generations of a new record."""
    lab.discard()
    disks.prepare("reserved")
    define = "define /etc/kemari/vm0.xml --disks=reserved --start"
    for _ in range(2):
        assert_kemarictl("node1", define, 0, "is protected")
        pair.on("node1", "kemarictl", "handover", "vm0")
        assert_kemarictl("node1", "stop vm0 --force", 0)
        assert_kemarictl("node2", f"undefine vm0 {DELETE}", 0, "vda is kept")
        assert not leftovers.find("vm0")
