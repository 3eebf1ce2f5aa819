# SPDX-License-Identifier: GPL-2.0-or-later
"""Replicas on logical volumes; sites/test_small_site.py has whole commands.

Only node1 has a kernel with the device mapper. Its peer uses an image file.
"""

import base64
import json
import re
import shlex
import uuid
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.lab import admin, faults, ledger, lvm, nested, pair, vm
from kmrtest.lab.disks import live_path

NODE, PEER = "node1", "node2"
# QEMU itself submits the writes. Those of another process would end the pair.
KEEP_WRITING = r"""(
    disk=/machine/peripheral/virtio-disk0/virtio-backend
    for ((kib = 49152; ; kib += 4)); do
        virsh qemu-monitor-command hung --hmp \
            "qemu-io -d $disk \"aio_write -q ${kib}k 4k\"" || :
        [ ! -e /run/answers ] || break
        sleep 1
    done) </dev/null &>/dev/null &"""

pytestmark = [
    pytest.mark.reuse_lab, pytest.mark.timeout(1200),
    pytest.mark.lab(why="LVM needs a VM node, which has no CPU time to spare "
                        "for TLS, heartbeats or kemari-mced",
                    vm_nodes=(NODE,), mced=False, token_ms=10000,
                    settings=nested.SETTINGS)]


def shell(script):
    return pair.shell(NODE, script)


def set_up():
    # The fence agent's monitor would take much of the VM node's time.
    admin.run(f"crm_resource --ban --resource fence-lab --node {NODE}", PEER)
    faults.install_wrapper(NODE, "attrd_updater", nested.SERIAL_ATTRD_UPDATER)
    lvm.set_up(NODE, pool_mib=16)
    ledger.assemble()
    shell("lvcreate -L 96m -n deleted vg; "
          "qemu-io -f raw -c 'write 0 96M' /dev/vg/deleted; "
          "lvremove -y vg/deleted")


@pytest.fixture(autouse=True)
def volume_group(lab):
    lab.once(set_up)


def domain(name, path=None):
    disk = (ledger.DISK if path else ledger.DEVICE).format(
        form="raw", target="vda", path=path or f"/dev/vg/{name}")
    return ledger.DOMAIN.format(
        name=name, uuid=uuid.uuid5(uuid.NAMESPACE_DNS, name),
        disks=disk.replace("cache=", "discard='unmap' cache="))


def kemarictl(command, request, prefix=""):
    return json.loads(shell(f"echo {shlex.quote(json.dumps(request))} | "
                            f"{prefix} kemarictl {command}"))


def provision(name, mib, pool="", prefix="", **flags):
    """Returns the errors and actions of node1's part of a command."""
    size = {"bytes": mib << 20, "room": 0 if pool else mib << 20,
            "group": "vg", "name": name, "pool": pool}
    result = kemarictl(f"node-task {NODE}", {"task": "provision", "request": {
        "xml": domain(name), "source": PEER, "hosts": {NODE: True},
        "replicated": True, "apply": True, "sizes": {"vda": size}, **flags}},
        prefix)
    return "\n".join(result["errors"] + result["actions"])


class Guest(ledger.LedgerVM):
    """By default, boots on node2, and has its standby on node1's volume."""

    def image(self, node, disk=0):
        return f"/{'dev/vg' if node == NODE else 'var'}/{self.name}"

    def qemu_io(self, node, command, *options):
        if node == PEER:
            return super().qemu_io(node, command, *options)
        return pair.on(node, "qemu-io", "-f", "raw", "-t", "none", *options,
                       "-c", command, self.image(node))

    def status(self):
        return pair.status(self.name, [PEER]) or {}

    def wait_protected(self):
        now = pair.wait_protected(300, self.name, [PEER])
        return now["primary"]["node"], now["standby"]["node"]

    def deploy(self, primary=PEER, standby=NODE):
        self.formats[PEER] = "raw"
        if primary == PEER:
            self.install(PEER)
        else:
            self.create_image(PEER)
            sector = base64.b64encode(Path(ledger.BOOT_SECTOR).read_bytes())
            shell(f"echo {sector.decode()} | base64 -d >/run/sector")
            self.qemu_io(NODE, "write -z 0 64M")  # It has stale data.
            self.qemu_io(NODE, "write -s /run/sector 0 512")
        shell(f'echo "{domain(self.name)}" >{self.xml}')
        live_path(PEER, self.xml).write_text(
            domain(self.name, self.image(PEER)))
        admin.pcs(f"resource create {self.name} ocf:kemari:vm "
                  f"config={self.xml} disks=replicated origin={primary} "
                  "op promote timeout=300s op notify timeout=90s "
                  "op start timeout=300s op monitor interval=0s timeout=90s "
                  "promotable notify=true --disabled", PEER)
        admin.pcs(f"constraint location {self.resource} avoids node3", PEER)
        admin.pcs(f"resource enable {self.resource}", PEER)
        assert self.wait_protected() == (primary, standby)

    def assert_identical(self):
        assert self.digest(PEER) in shell(
            f"dd if={self.image(NODE)} bs=1M iflag=direct | sha256sum")


def test_obstacles_are_named():
    assert "there is no thin pool vg/other" in provision("new", 8, "other")
    assert "it needs 1024 MiB" in provision("new", 1024)
    assert "extents of 4096 KiB" in provision("new", 9)
    shell("lvchange --zero n vg/pool; lvcreate -an -V 8m -n off vg/pool")
    assert "lvchange --zero y vg/pool" in provision("new", 8, "pool")
    shell("lvchange --zero y vg/pool")
    assert "is not active" in provision("off", 8, "pool")
    assert "will get" in provision("new", 8, apply=False)
    assert "new" not in shell("lvs")


def test_large_volume_is_empty_until_it_is_written():
    def is_empty():
        return kemarictl("replica large", {
            "op": "inspect", "config": "/run/large.xml"})["replica"]["empty"]

    shell(f'echo "{domain("large")}" >/run/large.xml; '
          "lvcreate -V 8m -n large.kemari-new vg/pool")  # as after a crash
    assert "created the thin volume" in provision("large", 1 << 20, "pool")
    assert not provision("large", 1 << 20, "pool")
    assert is_empty()
    shell("qemu-io -f raw -c 'write 0 4k' /dev/vg/large")
    assert not is_empty()
    assert "has data" in provision("large", 1 << 20, "pool")


def test_lvm_runs_outside_of_kemarids_unit():
    """A real systemd runs in a PID namespace of the VM node."""
    unit = (build.TOP / "cluster-configs/kemarid.service.in").read_text()
    limits = re.findall(r"^\w+=.*", unit[unit.index("CapabilityBoundingSet"):
                                         unit.index("[Install]")], re.M)
    pid = shell("""
        mkdir /tmp/units
        cd /tmp/units
        cp /lib/systemd/system/dbus.{service,socket} .
        echo [Unit] >sysinit.target
        export SYSTEMD_{UNIT,GENERATOR,ENVIRONMENT_GENERATOR}_PATH=$PWD
        container=lab setsid unshare --pid --kill-child \\
            --mount-proc --net sh -c 'mount -t tmpfs none /run
            exec /lib/systemd/systemd --unit=dbus.service' </dev/null &>log &
        until pgrep -P $!; do sleep 1; done""").strip()
    run = f"nsenter -t {pid} -m -p systemd-run -q --pipe "
    pair.wait_for_output(NODE, run + "expr 111 + 222 || cat /tmp/units/log",
                         "333")
    run += " ".join("-p " + shlex.quote(limit) for limit in limits)
    assert "created" not in provision("unit", 8, "pool",
                                      run + " env -u INVOCATION_ID")
    assert "created" in provision("unit", 8, "pool", run)
    assert not provision("unit", 16, "pool", run, grow=True, source=NODE)
    assert lvm.size_mib(NODE, "unit") == (16, 0)
    shell(f"kill -9 {pid}")


def test_thick_volume_loses_its_stale_data_and_grows():
    def reserved_mib():
        return shell("lvs --noheadings --units=m --nosuffix -o lv_size "
                     "-S lv_name=thick.kemari-grow").split()

    guest = Guest("thick")
    assert "created the linear volume" in provision(guest.name, 64)
    guest.qemu_io(NODE, "read -P 0xcd 1M 8M", "-r")
    guest.deploy()
    guest.write()
    for mib in 72, 64, 80, 80:
        assert not provision(guest.name, mib, grow=True)
        assert reserved_mib() == ([f"{mib - 64}.00"] if mib > 64 else [])
    guest.kemarictl(PEER, "unprotect", "--for=10m")
    pair.shell(PEER, "virsh blockresize thick vda 80M")
    guest.kemarictl(PEER, "protect")
    guest.write()
    guest.assert_identical()
    assert not reserved_mib()
    guest.delete()


def test_hung_disk_below_a_volume_gives_way():
    """The volume accepts a write each second, and completes none."""
    def throttle(bytes_per_s):
        vm.qmp(NODE, "human-monitor-command", command_line=(
            f"block_set_io_throttle spare 0 0 {bytes_per_s} 0 0 0"))

    guest = Guest("hung")
    assert "created the linear volume" in provision(guest.name, 64)
    # A VM node publishes its score so late that Pacemaker may undo a handover.
    guest.deploy(NODE, PEER)
    guest.write()
    throttle(1)
    try:
        shell(KEEP_WRITING)  # The throttle lets only the first one pass.
        guest.wait("to move", lambda: PEER == guest.status().get(
            "primary", {}).get("node"))
        assert guest.ledger_on(PEER) == guest.ledger
    finally:
        shell("touch /run/answers")
        throttle(0)
    guest.delete()


def test_full_thin_pool():
    guest = Guest("thin")
    assert "created the thin volume" in provision(guest.name, 64, "pool")
    assert "discards are ignored" in pair.output(
        NODE, f'echo "{domain(guest.name)}" >/run/thin.xml; '
        "kemarictl check --disks=replicated /run/thin.xml")
    guest.deploy()
    assert lvm.size_mib(NODE, guest.name)[1] < 1
    guest.kemarictl(PEER, "handover")
    assert guest.wait_protected() == (NODE, PEER)
    shell("lvcreate -V 32m -n ballast vg/pool; "
          "! dd if=/dev/zero of=/dev/vg/ballast bs=1M oflag=direct")
    pair.assert_kemarictl(NODE, "doctor --here", None, "vg/pool has 0 MiB free")

    # The first entry of the ledger needs a new chunk.
    guest.wait_running()
    guest.ledger = "x"
    guest.monitor(NODE, "sendkey x 1")
    guest.wait("to move", lambda: guest.ledger_on(PEER) == "x")
    guest.wait("to name the cause",
               lambda: "no space" in guest.output(PEER, "status").lower())
    assert guest.status()["state"] != "protected"
    guest.write(protected=False)

    shell("lvextend --size +16m vg/pool")
    guest.output(PEER, "resync")
    guest.write()
    guest.assert_identical()


def test_volume_is_removed_unless_it_has_a_snapshot():
    def storage(name, **request):
        return kemarictl(f"node-task {NODE}",
                         {"task": f"{name}-storage", "request": request})

    def survey():
        return storage("survey", vm="old")

    assert "created" in provision("old", 8)
    live_path(PEER, "/run/old.xml").write_text(domain("old"))
    admin.run("kemarictl define /run/old.xml --disks=replicated", PEER)
    shell("modprobe dm-snapshot; lvcreate -s -L 4m -n snap vg/old; "
          "lvcreate -an -Zn -L 4m -n old.kemari-grow vg")
    assert list(survey()["errors"]) == ["/dev/vg/old has the snapshot snap"]
    shell("lvremove -y vg/snap")
    found = survey()
    assert found["storage"]["existing"]["/dev/vg/old"] and not found["errors"]
    for _ in range(2):
        assert not storage("delete", hosts=[found["storage"]])["errors"]
        assert "old" not in shell("lvs")
