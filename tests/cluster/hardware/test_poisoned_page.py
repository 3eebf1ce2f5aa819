# SPDX-License-Identifier: GPL-2.0-or-later
"""A host's kernel loses a page of a guest that runs under nested KVM."""

import pytest

from kmrtest.lab import cluster, health, kemarid, nested, pair
from kmrtest.wait import now_us

# This poisons a random page of the guest's RAM, given QEMU's PID and the RAM's
# address. The kernel refuses a page that it is busy with.
POISON = """
import errno, os, random, sys
pagemap = open(f"/proc/{sys.argv[1]}/pagemap", "rb", 0)
first = int(sys.argv[2], 16) // 4096
target = os.open("/sys/kernel/debug/hwpoison/corrupt-pfn", os.O_WRONLY)
for _ in range(5):
    entry = 0
    while not entry >> 63:
        pagemap.seek((first + random.randrange((128 << 20) // 4096)) * 8)
        entry = int.from_bytes(pagemap.read(8), "little")
    try:
        os.write(target, b"%#x" % (entry & ((1 << 55) - 1)))
        break
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
else:
    sys.exit("the kernel is busy with each page")
"""


def hmp(node, command):
    return pair.on(node, "virsh", "qemu-monitor-command", "--hmp", "vm0",
                   command)


@pytest.mark.timeout(1800)
@pytest.mark.lab(**nested.KVM_HOSTS)
def test_standby_takes_over_from_the_last_checkpoint(lab, record_property):
    for node in nested.HOSTS:
        health.wait_status(node, nested.QUORUM_NODE, 120, health="green")
    nested.use_kvm()
    nested.create()
    guest = nested.Guest()
    old, new = guest.primary, guest.standby
    assert "kvm support: enabled" in hmp(old, "info kvm")
    pid = str(pair.qemu_pid(old))
    ram = hmp(old, "gpa2hva 0").split()[-1]
    pair.on(old, "modprobe", "hwpoison-inject")
    logs = kemarid.Logs()

    at_us = now_us()
    pair.on(old, "/usr/bin/python3", "-ISc", POISON, pid, ram)
    record_property("blackout_ms", guest.wait_resumed(new, at_us))

    assert "engine: memory-lost" in logs.of(old)
    assert "engine: running (took over from checkpoint" in logs.of(new)
    health.wait_status(old, nested.QUORUM_NODE, health="red")
    assert cluster.in_node(old, "kill", "-0", pid).returncode != 0, \
        "the QEMU with the poisoned page still runs"
    assert f"kept memory on {old} discarded" in logs.of(old)
    guest.verify()
