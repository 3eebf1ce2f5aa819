# SPDX-License-Identifier: GPL-2.0-or-later
"""The `tls` setting of kemari.conf, judged by the bytes on the link."""

import shutil
import struct
from pathlib import Path

import pytest

from kmrtest.engine import tls
from kmrtest.lab import base, cluster, configure, faults, net, pacemaker, pair
from kmrtest.lab.disks import live_path
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import now_us, wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.reuse_lab,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

TLS_DIR = "/etc/kemari/tls"
SERVER_FILES = ["server-cert.pem", "server-key.pem"]
ALL_FILES = [*SERVER_FILES, "client-cert.pem", "client-key.pem", "ca-cert.pem"]
PORTS = range(49300, 49364)
MIGRATION_MAGIC = b"QEVM"
TLS_HANDSHAKE = b"\x16\x03"
SYNC_MIB_S = 100


class LoadedVM(ProtectedVM):
    def create(self, command):
        configure.memory_load(20)
        super().create(command)


@pytest.fixture
def vm_class():
    return LoadedVM


def capture_file(node):
    return Path(base.RECORDS, f"stream-{node}.pcap")


@pytest.fixture(autouse=True)
def capture(vm, pinned):
    """Records what each node sends on its replication link."""
    for node in base.nodes():
        capture_file(node).unlink(missing_ok=True)
        base.start(f"stream-{node}", [
            *net.namespace("switch"), base.DATA + "/bin/record",
            net.port_name(node, "repl"), capture_file(node)])
    yield
    for node in base.nodes():
        base.end(f"stream-{node}")


def tcp_segments(node):
    """Yields (us, sender, receiver, sequence number, SYN, first bytes)."""
    with capture_file(node).open("rb") as file:
        file.read(24)
        while len(header := file.read(16)) == 16:
            sec, nsec, kept, length = struct.unpack("<IIII", header)
            data = file.read(kept)
            if len(data) < kept or data[12:14] != b"\x08\x00" or data[23] != 6:
                continue
            tcp = 14 + (data[14] & 15) * 4
            source, target, sequence = struct.unpack_from(">HHI", data, tcp)
            payload = tcp + (data[tcp + 12] >> 4) * 4
            syn = data[tcp + 13] & 2 != 0
            if syn or length > payload:
                yield (sec * 1000000 + nsec // 1000, (data[26:30], source),
                       (data[30:34], target), sequence, syn,
                       data[payload:payload + 8])


def streams(since_us):
    """Returns the client's and the server's first bytes of each new stream.

    A stream is left out if the capture has dropped those bytes.
    """
    initial, first = {}, {}
    for node in base.nodes():
        for time, sender, receiver, sequence, syn, data in tcp_segments(node):
            if syn and time > since_us:
                initial[sender, receiver] = (sequence + 1) % (1 << 32)
            elif sequence == initial.get((sender, receiver)):
                first.setdefault((sender, receiver), data)
    return [(data, first[receiver, sender])
            for (sender, receiver), data in first.items()
            if receiver[1] in PORTS and (receiver, sender) in first]


def assert_protected_over_tls(since_us):
    pair.wait_protected_again(since_us)
    first_bytes = {data[:2] for sides in streams(since_us) for data in sides}
    assert first_bytes == {TLS_HANDSHAKE}


def set_replication(*lines):
    """Restarts each kemarid with these settings. The pair goes on."""
    for node in base.nodes():
        configure.kemarid(node, "[replication]", *lines, action="restart")
    pacemaker.wait_promoted(pair.wait_protected()["primary"]["node"])


def kill_qemu(node):
    """Returns the time. The pair is pinned to its nodes."""
    killed_us = now_us()
    faults.signal_qemu(node)
    return killed_us


@pytest.fixture
def install_certificates(vm, workdir):
    """Sets up x509. Returns a function that replaces a node's files."""
    def install(node, authority="trusted", address=None, files=ALL_FILES):
        address = address or base.address("repl", 10 + base.number_of(node))
        tls.make_x509(workdir, address, workdir / authority)
        shutil.copy(workdir / authority / "ca-cert.pem", workdir)
        live_path(node, TLS_DIR).mkdir(exist_ok=True)
        for name in files:
            shutil.copy(workdir / name, live_path(node, TLS_DIR))

    for authority in "trusted", "untrusted":
        (workdir / authority).mkdir()
        tls.make_authority(workdir / authority)
    for node in base.nodes():
        install(node)
    set_replication("tls = x509", f"tls_dir = {TLS_DIR}",
                    f"sync_rate_mib_s = {SYNC_MIB_S}", "max_in_flight = 4",
                    "checkpoint_interval_ms = 5000")
    return install


def test_default_is_tls_without_any_key_file(vm):
    set_replication()
    assert_protected_over_tls(kill_qemu(vm.standby))


def test_tls_can_be_disabled(vm):
    set_replication("tls = no")
    killed_us = kill_qemu(vm.standby)
    pair.wait_protected_again(killed_us)
    assert {data[:4] for data, _ in streams(killed_us)} == {MIGRATION_MAGIC}


def test_x509_works_in_both_directions(vm, install_certificates):
    assert_protected_over_tls(kill_qemu(vm.standby))
    parameters = pair.shell(vm.primary, "virsh qemu-monitor-command --hmp vm0 "
                            "info migrate_parameters")
    assert "tls-creds: 'kemari-primary-keys'" in parameters
    assert f"max-bandwidth: {SYNC_MIB_S << 20} " in parameters

    killed_us = kill_qemu(vm.primary)
    vm.client.wait_for_answers()
    assert_protected_over_tls(killed_us)
    assert pair.sides() == (vm.standby, vm.primary)


@pytest.mark.parametrize("wrong, reason", [
    pytest.param({"authority": "untrusted", "files": SERVER_FILES},
                 "Our own certificate", id="untrusted_certificate"),
    pytest.param({"authority": "untrusted"}, "known issuer",
                 id="untrusted_authority"),
    pytest.param({"address": "10.77.2.99", "files": SERVER_FILES},
                 "does not match the hostname", id="wrong_address")])
def test_standby_is_refused_until_certificate_is_fixed(
        vm, install_certificates, wrong, reason):
    install_certificates(vm.standby, **wrong)
    killed_us = kill_qemu(vm.standby)
    wait_for(f"an event with {reason!r}", lambda: any(
        reason in event["reason"]
        for event in pair.transitions(killed_us, "DEGRADED")), 60, 0.5)
    wait_for(f"a status with {reason!r}",
             lambda: reason in (pair.status() or {}).get("reason", ""), 30, 0.2)
    vm.client.wait_for_answers(timeout=30)
    assert not pair.transitions(killed_us, "IN_SYNC", "PROTECTED",
                                "TAKING_OVER")

    fixed_us = now_us()
    install_certificates(vm.standby)
    assert_protected_over_tls(fixed_us)
    assert pair.sides() == (vm.primary, vm.standby)
