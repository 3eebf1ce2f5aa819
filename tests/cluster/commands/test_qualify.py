# SPDX-License-Identifier: GPL-2.0-or-later
"""kemari-qualify gives the right verdict, and leaves everything as it was.

Most tests run beside another protected VM, which has a client.
"""

import json
import re
import struct
import subprocess
from collections import Counter

import pytest

from kmrtest import build
from kmrtest.lab import base, cluster, configure, disks, faults, pair
from kmrtest.plugin.failures import log_directory

pytestmark = [pytest.mark.lab(**cluster.RELAXED_TIMEOUTS),
              pytest.mark.disks("replicated"),  # vm0 then runs on node1.
              pytest.mark.reuse_lab, pytest.mark.timeout(1200)]

WITH_VOTER = pytest.mark.lab(why="node3 has no hypervisor", vote_only="node3")
OUTPUT = "/var/tmp/report"
PID_FILE = "/var/tmp/qualify.pid"
SHORT = "--memory=192 --rounds=1 --seconds=1"
TWO_HOSTS = "--hosts node1 node2"
STATE = r"""
find /etc/kemari /etc/libvirt /var/lib/kemari /var/lib/libvirt/images \
    /run/kemari /var/log/libvirt ! -name '*vm0*' ! -name definitions \
    ! -name monitor ! -path '/var/lib/kemari/history*'
find /run /var/lib/libvirt /var/cache/libvirt -name '*kemari-qual*'
virsh list --all --name
ip -oneline link | cut -d: -f2 | cut -d@ -f1; hostname -I; ip route
cat /sys/class/net/br-guest/{address,mtu}
kemarictl status --all --output-as=json | jq '.pairs[].name'
cibadmin --query --scope configuration | grep -v no-quorum-policy
cibadmin --query | grep qualify
ps -eo comm | grep -E 'qemu|workload|qualify'
"""


def install_kernel():
    """The nodes have no kernel. node3 gets none, so it must be sent there."""
    package = max(build.guest().parent.glob("linux-image-*.deb"))
    root = f"{base.SHARED}/kernel"
    unpacked = disks.live_path("node1", root)
    subprocess.run(["bash", "-ec", '. "$0"; unpack_kernel "$1" "$2"',
                    build.TESTS / "guest/kernel.sh", package, unpacked],
                   check=True)
    release = next(unpacked.glob("lib/modules/*")).name
    pair.shell("node1", f"""busybox depmod -b {root} {release}
        mkdir -p /lib/modules; mount --bind {root}/lib/modules /lib/modules""")
    for node in "node1", "node2":
        pair.on(node, "mount", "--bind", f"{root}/boot", "/boot")
    return release


def state():
    return Counter(f"{node}: {line}" for node in base.nodes()
                   for line in pair.output(node, STATE).splitlines())


def assert_state(before):
    after = state()
    assert after == before, f"new: {after - before}, gone: {before - after}"


class Run:
    """Runs the command on node1."""

    def __init__(self, release, options, logs, size=SHORT):
        self.output = ""
        self._logs = logs
        self._process = cluster.spawn(
            "node1", "sh", "-c", f"rm -rf {OUTPUT}; echo $$ >{PID_FILE}; exec "
            f"env --default-signal kemari-qualify --emulate {size} "
            f"--kernel={release} --output={OUTPUT} {options}")

    def read_until(self, text=None):
        for line in self._process.stdout:
            print(line, end="")
            self.output += line
            if text and text in line:
                return
        assert not text, self.output

    def vm_name(self):
        return re.search(r"kemari-qualify-\d+", self.output)[0]

    def signal(self, name):
        pair.shell("node1", f"kill -{name} $(cat {PID_FILE})")

    def wait(self):
        """Returns the exit status, and keeps the report among the logs."""
        self.read_until()
        for file in disks.live_path("node1", OUTPUT).glob("*"):
            (self._logs / file.name).write_bytes(file.read_bytes())
        return self._process.wait()

    def report(self):
        return json.loads((self._logs / "report.json").read_text())


@pytest.fixture
def qualify(request, lab, vm, final_check):
    def assert_unchanged():
        assert_state(before)
        assert [event for event in pair.disturbances(vm.since_us)
                if event["node"] != vm.third] == []  # That one may be fenced.
        assert pair.failed_actions() == []

    release = lab.once(install_kernel)
    logs = log_directory(request.config, request.node.nodeid)
    logs.mkdir(parents=True, exist_ok=True)
    before = state()
    final_check(assert_unchanged)
    return lambda options="": Run(release, options, logs)


def test_passes(qualify, vm, record_property):
    run = qualify(f"--fence={vm.third}")
    assert run.wait() == 0
    assert "PASSED (emulated, without KVM)" in run.output
    report = run.report()
    record_property("duration_s", report["duration_s"])
    for kind in ("output-commit", "kill-standby", "kill-primary", "handover",
                 "memory", "reboot"):
        assert {step["primary"] for step in report["steps"]
                if step["kind"] == kind} == set(base.nodes())
    assert all(step["unprotected_ms"] > 0 for step in report["steps"]
               if step["kind"] in ("kill-primary", "fence"))
    assert len([row for row in report["overhead"] if row["ratio"] > 0
                and row["protected"]["frozen_percent"] > 0]) == 6
    faults.wait_fenced(vm.third, vm.since_us)


def test_refusals(qualify, vm):
    configure.kemarid("node2", "[node]", "vm_memory_mib = 1500")
    for options, reason in {
            f"--fence={vm.standby}": "because it carries vm0",
            "--fence=node1": "other than this one",
            "--bridge=br7": "all hosts have: br-guest",
            "--memory=1024": "node2 has"}.items():
        run = qualify(options)
        assert run.wait() == 3 and reason in run.output
    configure.kemarid("node2")


def test_other_vm_is_out_of_reach(qualify, vm):
    done = cluster.in_node(vm.third, "kemarictl", "request",
                           text='["forget", "vm0"]')
    assert "not permitted" in done.stderr
    done = cluster.in_node(vm.primary, "kemari-qualify", "--node-step",
                           text='{"step": "kill", "arguments": {"vm": "vm0"}}')
    assert "not a VM of kemari-qualify" in done.stdout


def test_interrupt_cleans_up(qualify):
    run = qualify(TWO_HOSTS)
    run.read_until("Boot the guest")
    run.signal("INT")
    assert run.wait() == 3
    assert run.report()["verdict"] == "incomplete"


def test_cleanup_after_kill(qualify):
    run = qualify(TWO_HOSTS)
    run.read_until("Kill the standby")
    run.signal("KILL")
    run.wait()
    second = qualify()
    assert second.wait() == 3 and "--cleanup" in second.output
    # libvirt leaves such directories when a host fails.
    pair.shell("node3", "mkdir -p /var/lib/libvirt/qemu/{.,channel/target}/"
               f"domain-6-{run.vm_name()[:20]}")
    pair.on("node3", "kemari-qualify", "--cleanup")


def write_faulty_engine(path):
    """Makes packets leave when their checkpoint is taken, not acknowledged.

    They are early by only one round trip, which a kill rarely hits.
    """
    def offset(function):
        listing = subprocess.check_output(
            ["objdump", "--file-offsets", f"--disassemble={function}",
             build.emulator()], text=True)
        return int(re.search(rf"<{function}> \(File Offset: (\w+)\):",
                             listing)[1], 16)

    code = bytearray(build.emulator().read_bytes())
    at = offset("filter_kemari_begin_epoch")
    jump = struct.Struct("<Bi")
    jump.pack_into(code, at, 0xe9,
                   offset("filter_kemari_release") - at - jump.size)
    path.write_bytes(code)
    path.chmod(0o755)


def test_early_output_fails(qualify):
    engine = "/usr/libexec/kemari/faulty-qemu"
    write_faulty_engine(disks.live_path("node1", engine))
    write_faulty_engine(disks.live_path("node2", engine))
    for node in "node1", "node2":
        configure.kemarid(node, "[engine]", f"emulator = {engine}")
    run = qualify(TWO_HOSTS)
    assert run.wait() == 1
    assert "releases output early" in run.report()["reason"]
    for node in "node1", "node2":
        configure.kemarid(node)


def test_lost_write_fails(qualify):
    """The disk loses its data in a reboot, so only the ledger can know."""
    run = qualify(TWO_HOSTS)
    run.read_until("of memory on node2")
    name = run.vm_name()
    pair.shell("node2", f"""
        virsh event {name} reboot --timeout 300
        virsh qemu-monitor-command {name} --hmp \
            'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend \
            "write -z 0 4M"'""")
    assert run.wait() == 1
    assert "lost writes" in run.report()["reason"]


@pytest.mark.disks("shared")  # Other markers give the test a new cluster.
def test_new_cluster_with_unprivileged_qemu(lab, tmp_path):
    for node in "node1", "node2":
        pair.on(node, "sed", "-i", "/^user/d; /^group/d; /^dynamic_own/d",
                "/etc/libvirt/qemu.conf")
        # If only root can use KVM, libvirt probes QEMU again for each call.
        pair.shell(node, "[ ! -e /dev/kvm ] || mount --bind $(mktemp) /dev/kvm")
        faults.systemctl(node, "restart", "libvirtd")
    release = install_kernel()
    before = state()
    run = Run(release, TWO_HOSTS, tmp_path)
    run.read_until("Kill the standby")
    assert "qemu" in pair.on("node1", "ps", "-u", "libvirt-qemu")
    run.signal("TERM")
    assert run.wait() == 3
    assert_state(before)


def set_up_with_voter():
    pair.shell("node1", "pcs constraint location add vote-only 'regexp%.*' "
               "node3 -- -INFINITY resource-discovery=never")
    return install_kernel()


@WITH_VOTER
def test_vote_only_node_is_cleaned_up(lab, tmp_path):
    release = lab.once(set_up_with_voter)
    before = state()
    run = Run(release, "", tmp_path)
    run.read_until("Check that output waits")
    run.signal("TERM")
    assert run.wait() == 3
    assert_state(before)


@WITH_VOTER
@pytest.mark.timeout(3000)
def test_defaults_with_a_vote_only_node(lab, tmp_path, record_property):
    run = Run(lab.once(set_up_with_voter), "", tmp_path, size="")
    assert run.wait() == 0
    report = run.report()
    record_property("duration_s", report["duration_s"])
    assert {step["primary"] for step in report["steps"]
            if step["kind"] == "kill-primary"} == {"node1", "node2"}
