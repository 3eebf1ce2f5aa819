# SPDX-License-Identifier: GPL-2.0-or-later
"""Compares DRBD, set up as in cluster-configs/, with replicated disks."""

import re
import shlex
import time
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.lab import base, faults, nested, net, pair, timeline, vm
from kmrtest.wait import assert_stays, now_us

DEVICES = {"drbd": "/dev/drbd0", "replicated": "/dev/vdb"}
FENCE_HANDLER = "/usr/lib/drbd/crm-fence-peer.sh"
SAMPLE_S = 30
UNFENCED_S = 110  # crm-fence-peer.sh gives up after 90 s.
DRBD_SETTINGS = """
global { usage-count no; }
common { net { ping-timeout 30; } }
"""

pytestmark = [pytest.mark.timeout(2400), pytest.mark.reuse_lab,
              pytest.mark.lab(**nested.KVM_HOSTS)]


def quoted_config(name):
    return shlex.quote((build.TOP / "cluster-configs" / name).read_text())


def create_drbd_vm():
    """Runs the commands of "DRBD" in docs/storage.md."""
    nested.on_hosts(f"""
        echo '{DRBD_SETTINGS}' >/etc/drbd.d/global_common.conf
        echo {quoted_config('drbd-vm0.res')} >/etc/drbd.d/vm0.res
        modprobe drbd
        drbdadm create-md vm0
        drbdadm up vm0""")
    pair.shell("node1", "drbdadm primary --force vm0")
    nested.wait("DRBD's initial sync", lambda: "UpToDate/UpToDate" in
                pair.on("node1", "cat", "/proc/drbd"))
    pair.shell("node1", "drbdadm secondary vm0")
    nested.on_hosts("drbdadm down vm0")
    nested.configure("bash -c " + quoted_config("pcs-drbd"))


def create_vm(storage):
    nested.use_kvm()
    nested.use_block_device(DEVICES[storage])
    if storage == "drbd":
        create_drbd_vm()
    else:
        nested.create("disks=replicated origin=node1")


@pytest.fixture(scope="module", params=[
    "drbd", pytest.param("replicated", marks=pytest.mark.disks("replicated"))])
def storage(request):
    """The `disks` marker gives each kind of storage a cluster of its own."""
    return request.param


@pytest.fixture
def guest(lab, storage, final_check, on_failure):
    if storage == "drbd":
        on_failure(lambda logs: "".join(
            pair.on(node, "cat", "/proc/drbd")
            for node in nested.HOSTS if base.pid_of(node)))
    lab.once(create_vm, storage)
    guest = nested.Guest()
    final_check(guest.verify)
    return guest


def link_bytes(node, link):
    table = Path(f"/proc/{base.pid_of('switch')}/net/dev").read_text()
    counts = re.search(net.port_name(node, link) + ":(.*)", table)[1].split()
    return int(counts[0]) + int(counts[8])


def counters(guest):
    text = pair.on(guest.primary, "virsh", "domblkstat", "vm0", "vda")
    return [time.monotonic(), guest.client.answers(),
            *(int(re.search(name + r" (\d+)", text)[1])
              for name in ("wr_req", "wr_bytes")),
            *(link_bytes(guest.primary, link) for link in ("repl", "storage"))]


def wait_fenced(node, since_us):
    return nested.wait(f"{node} to be fenced", lambda: timeline.power_time(
        f"{node} reboot confirmed", since_us))


def test_guest_writes(guest, runs, record_property):
    for sample in range(runs or 1):
        before = counters(guest)
        time.sleep(SAMPLE_S)
        seconds, answers, writes, size, kemari, drbd = (
            new - old for new, old in zip(counters(guest), before))
        assert writes > 0
        record_property(f"sample{sample + 1}", {
            "writes_per_s": round(writes / seconds, 1),
            "answers_per_s": round(answers / seconds, 1),
            "bytes_per_write": size // writes,
            "kemari_link_bytes_per_byte": round(kemari / size, 2),
            "drbd_link_bytes_per_byte": round(drbd / size, 2)})


def test_qemu_is_killed(guest, record_property):
    at_us = now_us()
    faults.signal_qemu(guest.primary)
    record_property("blackout_ms", guest.wait_resumed(guest.standby, at_us))
    guest.wait_protected(on=guest.standby)


def test_primary_loses_power(guest, record_property):
    at_us = now_us()
    net.silence(guest.primary)
    faults.power_off(guest.primary)
    record_property("blackout_ms", guest.wait_resumed(guest.standby, at_us))
    fenced_us = wait_fenced(guest.primary, at_us)
    record_property("fenced_ms", (fenced_us - at_us) // 1000)
    guest.wait_protected(on=guest.standby)


def test_primary_vanishes_with_its_fence_device(guest, storage,
                                                record_property):
    at_us = now_us()
    faults.vanish(guest.primary)
    if storage == "drbd":
        off_us = now_us()
        assert_stays("the guest waits for the fencing",
                     lambda: not guest.client.answers_since(off_us),
                     UNFENCED_S, 2)
        pair.on(nested.QUORUM_NODE, "pcs", "stonith", "confirm", guest.primary,
                "--force")
    record_property("blackout_ms", guest.wait_resumed(guest.standby, at_us))
    faults.power_on(guest.primary)
    guest.wait_protected(on=guest.standby)


def test_standby_vanishes_with_its_fence_device(guest, record_property):
    at_us = now_us()
    faults.vanish(guest.standby)
    record_property("blackout_ms", guest.wait_resumed(guest.primary, at_us))
    faults.power_on(guest.standby)
    guest.wait_protected(on=guest.primary)


def cut_drbd_link(guest, loser):
    """Both hosts run the fence handler. The loser's disk stays suspended."""
    # The delayed handler restores itself, because its host will be fenced.
    pair.shell(loser, f"cp {FENCE_HANDLER} /run/handler; "
               f"sed -i '1a cp --remove-destination /run/handler $0; sync; "
               f"sleep 45' {FENCE_HANDLER}")
    at_us = now_us()
    net.cut(guest.standby, "storage")
    return at_us


@pytest.mark.parametrize("storage", ["drbd"], indirect=True)
def test_standby_wins_after_drbds_link_fails(guest, record_property):
    at_us = cut_drbd_link(guest, loser=guest.primary)
    nested.wait("the status to name the suspended disk", lambda:
                "cannot reach /dev/drbd0" in nested.status().get("reason", ""))
    record_property("blackout_ms", guest.wait_resumed(guest.standby, at_us))
    net.heal(guest.standby, "storage")
    guest.wait_protected(on=guest.standby)


@pytest.mark.parametrize("storage", ["drbd"], indirect=True)
def test_primary_wins_after_drbds_link_fails(guest, record_property):
    """Pacemaker fences the loser, because it cannot stop DRBD there."""
    def set_timeouts(value):
        for action in "demote", "stop":
            pair.on(nested.QUORUM_NODE, "cibadmin", "--modify", "--xml-text",
                    f"<op id='vm0-drbd-{action}-interval-0s' "
                    f"timeout='{value}'/>")

    set_timeouts("45s")
    at_us = cut_drbd_link(guest, loser=guest.standby)
    nested.wait("the loser's handler to fail", lambda: "helper broken" in
                pair.on(guest.standby, "dmesg"))
    net.heal(guest.standby, "storage")
    wait_fenced(guest.standby, at_us)
    record_property("blackout_ms", guest.wait_resumed(guest.primary, at_us))
    set_timeouts("300s")
    guest.wait_protected(on=guest.primary)


def test_backing_disks_are_equal_after_a_stop(lab, guest, storage):
    """As the last test of its cluster, this also judges the faults above."""
    def disable(resource):
        pair.on(nested.QUORUM_NODE, "pcs", "resource", "disable", resource,
                f"--wait={nested.TIMEOUT_S}")

    lab.discard()
    guest.verify()
    size = pair.on(guest.primary, "blockdev", "--getsize64", DEVICES[storage])
    disable("vm0-clone")
    images = [vm.spare_disk(node) for node in nested.HOSTS]
    done = base.run(["cmp", f"--bytes={int(size)}", *images], check=False)
    assert done.returncode == 0, done.stdout
    written = any(Path(images[0]).read_bytes()[:int(size)])
    assert written, "the backing disks are empty"
    if storage == "drbd":
        disable("vm0-drbd-clone")
