# SPDX-License-Identifier: GPL-2.0-or-later
"""Replicates over SMC-R on soft-RoCE; see docs/experimental.md."""

import pytest

from kmrtest import build
from kmrtest.lab import configure, faults, kemarid, ledger, nested, net, pair

pytestmark = [pytest.mark.timeout(2400), pytest.mark.reuse_lab, pytest.mark.lab(
    why="soft-RoCE needs hosts with their own kernel, which have no CPU time "
        "to spare for heartbeats, idle checkpoints or kemari-mced",
    vm_nodes=nested.HOSTS, vm_kernel="linux-image-6.12-amd64", token_ms=10000,
    mced=False,
    settings=nested.SETTINGS.replace("tls = no",
                                     "checkpoint_interval_ms = 1000"))]

TAKEOVERS = 10
SMC_R = "[replication]", "transport = smc-r"
ADD_DEVICE = "rdma link add rxe0 type rxe netdev repl"


def rdma_packets(node):
    return int(pair.on(
        node, "cat",
        "/sys/class/infiniband/rxe0/ports/1/hw_counters/sent_pkts"))


def assert_shown(command, text):
    pair.assert_kemarictl(nested.QUORUM_NODE, command, None, text)


def assert_missing_modules_are_refused(node):
    """This needs a kernel that has not used SMC yet."""
    for module in "smc", "smc_diag":
        printed = pair.shell(node, f"""
            echo /bin/false >/proc/sys/kernel/modprobe
            printf '[replication]\\ntransport = smc-r\\n' >/run/smc.conf
            kemarid -t -c /run/smc.conf 2>&1 && exit 1
            echo /sbin/modprobe >/proc/sys/kernel/modprobe
            modprobe {module}""")
        assert f"smc-r needs the module {module} of Linux" in printed


class Guest(ledger.VMNodeLedgerVM):
    """Sets the hosts up as the manual does, and protects the VM."""

    def __init__(self):
        super().__init__("vm0")
        assert_missing_modules_are_refused("node1")
        nested.on_hosts(f"""
            modprobe -a crc32_generic rdma_rxe smc smc_diag
            {ADD_DEVICE}
            {build.TOP}/cluster-configs/smc-eid""")
        for node in nested.HOSTS:
            configure.kemarid(node, *SMC_R)
        nested.on_hosts(f'echo "{self.install_on(nested.HOSTS)}" >{self.xml}')
        nested.create("disks=replicated origin=node1")
        nested.wait_primary("node1", nested.TIMEOUT_S)
        # Pacemaker can be a minute behind on these nodes, and would move the
        # guest back. kemarid needs no help with a takeover.
        pair.on(nested.QUORUM_NODE, "crm_attribute", "--name",
                "maintenance-mode", "--update", "true")

    def status(self):
        return nested.status()

    def wait(self, what, condition):
        return nested.wait(f"{self.name} {what}", condition)

    def wait_protected(self):
        now = pair.wait_protected(nested.TIMEOUT_S, nodes=[nested.QUORUM_NODE])
        return now["primary"]["node"], now["standby"]["node"]

    def transport(self):
        self.wait_protected()
        return self.wait("to show its transport",
                         lambda: self.status()["transport"])

    def write_over_rdma(self):
        """The device's counter confirms what the status says."""
        assert self.transport() == {"used": "smc-r", "fallback": None}
        primary, _ = self.wait_protected()
        before = rdma_packets(primary)
        self.write()
        assert rdma_packets(primary) > before

    def take_over(self):
        primary, standby = self.wait_protected()
        pid = pair.qemu_pid(standby)
        self.kill(primary)
        nested.wait_primary(standby)
        assert self.wait_running() == standby
        assert self.written(standby) == len(self.ledger)
        assert pair.qemu_pid(standby) == pid, "the guest was booted again"

    def replace_standby(self, then=":"):
        """Kills its QEMU, and runs the command `then` on its node."""
        _, standby = self.wait_protected()
        pair.shell(standby, f"kill -9 {pair.qemu_pid(standby)}; {then}")
        self.wait("to drop its standby",
                  lambda: self.status()["state"] != "protected")


@pytest.fixture
def guest(lab):
    return lab.once(Guest)


def test_takeovers_over_rdma(guest):
    for number in range(1, TAKEOVERS + 1):
        guest.write_over_rdma()
        guest.take_over()
        print(f"takeover {number}: the ledger is {guest.ledger}")
    guest.write_over_rdma()
    assert_shown("status vm0", "transport smc-r (RDMA, experimental)")


def test_fallback_to_tcp_is_shown(guest):
    primary, standby = guest.wait_protected()
    logs = kemarid.Logs()
    guest.replace_standby(then="rdma link delete rxe0")
    reason = "a node has no usable RDMA device"
    logs.wait(primary, f"TCP instead of SMC-R: {reason}", nested.TIMEOUT_S)

    transport = guest.transport()
    assert transport["used"] == "tcp" and reason in transport["fallback"]
    assert_shown("status vm0", f"tcp instead of smc-r: {reason}")
    assert_shown("status", "tcp instead of smc-r")
    guest.write()

    pair.shell(standby, ADD_DEVICE)
    guest.take_over()
    guest.write_over_rdma()


def test_link_cut_during_the_first_copy(guest):
    def copies_memory():
        now = pair.qmp(primary, "query-migrate")
        return now["status"] == "active" and now["ram"]["transferred"] > 1 << 20

    primary, standby = guest.wait_protected()
    pid = pair.qemu_pid(primary)
    for node in nested.HOSTS:
        configure.kemarid(node, *SMC_R, "sync_rate_mib_s = 1", "[timeouts]",
                          "kept_memory_ms = 0")
    # The guest does not use this memory, and zeros would take no time to copy.
    pair.shell(primary, "dd if=/dev/urandom bs=1M seek=2 count=12 conv=notrunc "
               f"of=$(find /proc/{pid}/fd -lname '*kemari-ram*' -print -quit)")
    guest.replace_standby()
    logs, packets = kemarid.Logs(), rdma_packets(primary)
    guest.wait("to copy its memory", copies_memory)

    net.cut(standby, "repl")

    logs.wait(primary, "SYNCING -> DEGRADED", 120)
    assert "memory received" not in logs.of(standby), "the cut came too late"
    assert rdma_packets(primary) - packets > 256, "the copy did not use RDMA"
    guest.write(protected=False)
    for node in nested.HOSTS:
        configure.kemarid(node, *SMC_R)
    faults.heal_links()
    guest.write_over_rdma()
    assert pair.qemu_pid(primary) == pid


def test_link_cut_while_protected(lab, guest):
    """Either QEMU may win the vote."""
    guest.write_over_rdma()
    before = guest.status()
    lab.discard()

    net.cut(before["standby"]["node"], "repl")

    guest.wait("to invite a new standby",
               lambda: guest.status().get("state") == "syncing")
    guest.write(protected=False)
    assert guest.status()["primary"] in (before["primary"], before["standby"])
