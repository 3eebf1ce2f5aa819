# SPDX-License-Identifier: GPL-2.0-or-later
"""The fixtures and the checks of all tests on complete hosts."""

import contextlib
import os
import subprocess
from pathlib import Path

import pytest

from kmrtest import debian
from kmrtest.hosts import install, machines, ssh, state
from kmrtest.hosts.machines import HOSTS
from kmrtest.lab import base, cluster, detector
from kmrtest.lab.client import Client
from kmrtest.plugin.failures import log_directory
from kmrtest.wait import now_us

QEMU_PID = "$(sed -n s/^pid=//p /run/kemari/vm0.pid)"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


def start_client():
    # Each request causes checkpoints, which are expensive here.
    client = Client(
        host=install.GUEST_ADDRESS, exec_prefix=machines.in_switch(),
        connections=2, interval_ms=1000, first_s=900, last_s=120)
    client.start()
    return client


@contextlib.contextmanager
def awaiting_reboot(host):
    """Pacemaker may list a dead host as online until after the takeover."""
    old_boot = ssh.run(host, BOOT_ID)
    yield
    state.wait_for(f"{host} to reboot",
                   lambda: ssh.query(host, BOOT_ID) not in ("", old_boot))


class VM:
    """The protected VM under a client. The roles are those before the fault.

    `disks` is "replicated", "shared" for the NBD server, or None for any other
    storage. `nodes` are those of the VM's cluster.
    """

    def __init__(self, disks, nodes=HOSTS):
        self.disks, self.nodes = disks, nodes
        self.primary, self.standby = state.wait_protected(nodes[0])
        self.third = min(set(nodes) - {self.primary, self.standby},
                         default=None)
        self.since_us = now_us()
        self.client = start_client()

    def wait_for_takeover(self):
        state.wait_for(f"{self.standby} to become the primary",
                       lambda: state.primary(self.standby) == self.standby)
        self.client.wait_for_answers(timeout=state.timeout())

    def reboot_primary(self):
        with awaiting_reboot(self.primary):
            # The reboot may close the session.
            ssh.query(self.primary, "systemctl reboot")
            ssh.disconnect(self.primary)
            self.wait_for_takeover()

    def assert_survives_kill(self):
        ssh.run(self.primary, f"kill -KILL {QEMU_PID}")
        self.wait_for_takeover()
        self.assert_recovers(on=self.standby)

    def assert_survives_power_cut(self):
        with awaiting_reboot(self.primary):
            machines.power_off(self.primary)  # Fencing powers it on again.
            self.wait_for_takeover()
        self.assert_recovers(on=self.standby)

    def assert_survives_unplugging(self):
        """The host cannot be fenced."""
        machines.unplug(self.primary)
        try:
            self.client.wait_for_answers(timeout=state.timeout())
            assert state.primary(self.standby) == self.standby
            state.wait_for(
                f"Pacemaker to call {self.primary} unclean",
                lambda: state.count_nodes(self.standby, name=self.primary,
                                          unclean="true"))
        finally:
            machines.plug(self.primary)
        self.assert_recovers(on=self.standby)

    def assert_updated(self, newer):
        """Asserts that all hosts use these results of debian.newer()."""
        for listing in ssh.on_each(HOSTS, ssh.run, "dpkg-query -W 'kemari*'"):
            assert listing.count("+newer") == len(newer)
        hosts = state.wait_protected()
        assert ssh.on_each(hosts, running_emulator) == [install.EMULATOR] * 2
        self.assert_recovers(on=hosts[0])

    def assert_recovers(self, on):
        """Asserts a whole cluster, a VM protected `on` a host, and no loss."""
        state.wait_all_online(on, len(self.nodes))
        primary, standby = state.wait_protected(on)
        assert primary == on
        self.client.wait_for_answers(timeout=state.timeout())
        self.client.verify()
        if self.disks == "replicated":
            assert_equal_replicas(primary, standby)
        elif self.disks == "shared":
            owners = [on] if on == self.primary else [self.primary, on]
            detector.assert_no_double_run(detector.all_writes("vm0"), owners,
                                          self.since_us)


def assert_equal_replicas(*hosts):
    """The guest must have no client, so that it does not write."""
    def download(host):
        with open(f"{base.DATA}/{host}-replica.qcow2", "wb") as file:
            subprocess.run(ssh.command(host, f"cat {install.REPLICA}"),
                           stdin=subprocess.DEVNULL, stdout=file, check=True)
        return file.name

    done = base.run(["qemu-img", "compare", *ssh.on_each(hosts, download)],
                    check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def running_emulator(host):
    return ssh.run(host, f"readlink /proc/{QEMU_PID}/exe")


def assert_confined():
    for host in state.wait_protected():
        profile = ssh.run(host, f"cat /proc/{QEMU_PID}/attr/current")
        assert profile.startswith("libvirt-") and "(enforce)" in profile
        pid = ssh.run(host, "systemctl show -P MainPID kemarid")
        assert "Seccomp:\t2" in ssh.run(host, f"cat /proc/{pid}/status")


def assert_no_apparmor_denial():
    # journalctl exits with 1 if nothing matches.
    denials = ssh.on_each(
        HOSTS, ssh.run, "journalctl -q _TRANSPORT=audit _TRANSPORT=kernel "
        "--grep 'apparmor=.DENIED' 2>&1 || [ $? = 1 ]")
    # Any QEMU asks whether a block device is zoned, and assumes that it is not.
    ours = [line for line in "\n".join(denials).splitlines()
            if line and '/queue/zoned"' not in line]
    assert not ours, "\n".join(ours)


# The first test of a class also builds the packages, and installs them.
@pytest.mark.timeout(7200)
class Suite:
    """The tests of a subclass share hosts, which its install() sets up."""

    release = "trixie"
    disks = "replicated"
    saved_hosts = None
    containers = 0

    @pytest.fixture(scope="class")
    def packages(self):
        return debian.packages(self.release)

    @pytest.fixture(scope="class")
    def installation(self, request):
        if not os.environ.get("KEMARI_KEEP_HOSTS"):
            cluster.check_free()
            request.addfinalizer(machines.down)
        try:
            if not cluster.is_up():
                machines.up(self.release, request.getfixturevalue("packages"),
                            self.saved_hosts, self.containers)
            assert base.settings()["release"] == self.release
            self.install(request)
        except Exception:
            logs = log_directory(request.config, request.node.nodeid)
            print(state.save_logs(logs), f"\nlogs of the hosts: {logs}")
            raise

    @pytest.fixture
    def hosts(self, installation, on_failure, final_check):
        on_failure(state.save_logs)
        if not self.containers:
            final_check(assert_no_apparmor_denial)
        yield
        base.end("client-vm0")

    @pytest.fixture
    def own_vm(self, hosts):
        """Removes the VM that the test creates."""
        yield
        base.end("client-vm0")
        Path(base.RECORDS, "client-vm0.ledger").unlink(missing_ok=True)
        ssh.run("node1", "kemarictl stop vm0 && pcs resource delete vm0 && "
                "if kemarictl dumpxml vm0; then kemarictl undefine vm0; fi")
        # Its ownership record would keep the next VM from booting other disks.
        ssh.on_each(HOSTS, ssh.run, "systemctl stop kemarid && rm -f "
                    + install.REPLICA + " /{etc,run,var/lib}/kemari/vm0.*")
        ssh.on_each(HOSTS, ssh.run, "systemctl start kemarid")

    @pytest.fixture
    def vm(self, hosts):
        return VM(self.disks)
