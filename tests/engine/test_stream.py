# SPDX-License-Identifier: GPL-2.0-or-later
"""The replication stream: its handshake, TLS, and a peer that stalls.

The guest is the BIOS. After each refusal the primary must keep running.
"""

import contextlib
import re
import socket
import struct
import threading
import time
import uuid
import zlib

import pytest

from kmrtest.engine import image, tls
from kmrtest.engine.machine import PAGE, assert_same_memory
from kmrtest.engine.qtest import BIOS_TICKS, FIRMWARE, INCOMING, QTEST, poll
from kmrtest.engine.replicated import (BUFFERS, IN, MIB, OUT, SIZE, Vm, fill,
                                       two_nodes)

pytestmark = pytest.mark.parallel

MEMORY_MIB = 16
STALL_MS = 2000  # the stream's timeout in the tests that wait for it
OLD, NEW = 21, 99  # protocol versions
UPGRADE_STEP = "upgrade it to Kemari 0.3 first"
# The magic numbers of the handshake messages, and the offsets of their fields
HELLO, READY, REFUSED = b"KMRH", b"KMRY", b"KMRN"
VERSION, RELEASE, RESERVED, OLDEST, EXTRA_LEN, HELLO_END = 4, 8, 60, 68, 72, 76
FRAGMENT = 11  # fewer bytes than a message header or a TLS record


class Proxy:
    """Forwards a stream to the standby's `port`, and tampers with it.

    An edit is (magic, offset, value). An integer replaces the word at that
    offset from the magic number, and bytes are inserted there. Once `stalled`
    is set, or at the magic number `stall_at`, the proxy stops in the middle of
    a message and keeps both connections open. Setting the event `resume` ends
    a stall at `stall_at`.
    """

    def __init__(self, port, edits, stall_at):
        self.stalled = False
        self.insert = b""  # This goes before the primary's next bytes.
        self.resume = threading.Event()
        self._edits = edits
        self._stall_at = stall_at
        self._ends = ()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, args=(port,), daemon=True).start()

    def _accept(self, port):
        with self._listener:
            self._ends = (self._listener.accept()[0],
                          socket.create_connection(("127.0.0.1", port)))
        for ends in self._ends, self._ends[::-1]:
            threading.Thread(target=self._run, args=ends, daemon=True).start()

    def _run(self, source, sink):
        with contextlib.suppress(OSError):
            self._forward(source, sink)
        if not self.stalled:
            for end in self._ends:
                with contextlib.suppress(OSError):
                    end.shutdown(socket.SHUT_RDWR)

    def _forward(self, source, sink):
        while data := source.recv(1 << 20):
            # An edit needs the whole message that follows its magic number.
            while (any(edit[0] in data[1 - HELLO_END:] for edit in self._edits)
                   and (more := source.recv(1 << 16))):
                data += more
            if self._stall_at and self._stall_at in data:
                self.stalled = True
                at = data.find(self._stall_at)
                sink.sendall(data[:at])
                self.resume.wait()
                self.stalled, self._stall_at, data = False, None, data[at:]
            if self.stalled:
                sink.sendall(data[:FRAGMENT])
                return
            if self.insert and source is self._ends[0]:
                data, self.insert = self.insert + data, b""
            sink.sendall(self._edit(data))

    def _edit(self, data):
        for magic, offset, value in self._edits:
            if magic not in data:
                continue
            at = data.find(magic) + offset
            if isinstance(value, bytes):
                data = data[:at] + value + data[at:]
            else:
                data = data[:at] + struct.pack(">I", value) + data[at + 4:]
        return data


class Peers:
    """Two unconnected QEMUs. `primary` and `standby` are extra arguments."""

    def __init__(self, qemu, primary=(), standby=(), **settings):
        common = ("-M", "pc", "-accel", "tcg", "-m", str(MEMORY_MIB), *FIRMWARE)
        self.primary = qemu.start(*common, *primary)
        self.standby = qemu.start(*common, *standby, *INCOMING)
        self.proxy = None
        self.compress = False
        self._generation = 0
        self._settings = {"timeout_ms": 10000, **settings}

    def command(self, machine, name, **arguments):
        self._generation += 1
        machine.command(name, instance=machine.instance,
                        generation=self._generation, **arguments)

    def _prepare(self, machine, peer):
        machine.clear_events()
        self.command(machine, "x-kemari-prepare", peer=peer, **self._settings)
        machine.enable_kemari()

    def use_tls(self, keys):
        keys.use(self.standby, "server")
        keys.use(self.primary, "client")

    def listen(self, peer=None):
        """Makes the standby listen, and returns its port."""
        self._prepare(self.standby, peer or self.primary.instance)
        self.standby.command("migrate-incoming", uri="tcp:127.0.0.1:0")
        address = self.standby.command("query-migrate")["socket-address"][0]
        return int(address["port"])

    def listen_behind_proxy(self, *edits, stall_at=None):
        self.proxy = Proxy(self.listen(), edits, stall_at)
        return self.proxy.port

    def connect(self, port):
        self._prepare(self.primary, self.standby.instance)
        if self.compress:
            self.primary.command("x-kemari-compress")
        self.primary.command("migrate", uri=f"tcp:127.0.0.1:{port}")

    def protect(self, port):
        self.connect(port)
        self.primary.wait_state("protected")
        self.primary.wait_checkpoints(3)

    def assert_primary_gives_up(self, pattern):
        self.primary.wait_state("syncing")
        reason = self.primary.wait_state("none")["reason"]
        assert re.search(pattern, reason)
        assert self.primary.run_state() == "running"

    def assert_standby_fails(self, pattern):
        reason = self.standby.wait_state("failed")["reason"]
        assert re.search(pattern, reason)

    def assert_refused(self, port, pattern):
        self.connect(port)
        self.assert_primary_gives_up("refused: " + pattern)
        self.assert_standby_fails(pattern)

    def assert_standby_keeps_listening(self, pattern):
        def refusal():
            info = self.standby.kemari()
            assert info["state"] == "preparing", info["reason"]
            return "refused" in info["reason"] and info["reason"]

        reason = poll("the standby to refuse the peer", refusal, 10)
        assert re.search("refused a peer: " + pattern, reason)


@pytest.fixture
def peers(qemu):
    return Peers(qemu)


@pytest.fixture(params=tls.KINDS)
def keys(request, workdir):
    return tls.Keys(request.param, workdir / "keys")


@pytest.fixture
def silent_port():
    """A port that accepts a connection, and then sends nothing."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener.getsockname()[1]


@pytest.fixture
def blackhole_port():
    """A port that drops each SYN, because its backlog is full."""
    with contextlib.ExitStack() as stack:
        address = stack.enter_context(
            socket.create_server(("127.0.0.1", 0), backlog=0)).getsockname()
        for _ in range(8):
            client = stack.enter_context(socket.socket())
            client.setblocking(False)
            client.connect_ex(address)
        time.sleep(0.1)  # Some of these handshakes still complete.
        yield address[1]


@pytest.mark.parametrize("edits, message", [
    pytest.param([(HELLO, VERSION, OLD), (REFUSED, VERSION, NEW)],
                 f"the peer speaks version {OLD} .*, not", id="protocol"),
    pytest.param([(HELLO, RESERVED, 1)], "the peer's hello is not valid",
                 id="reserved_field"),
    pytest.param([(HELLO, RELEASE, 7 << 16 | 2)],
                 r"the peer is QEMU 7\.2, not 10\.\d", id="qemu_release"),
    pytest.param([(HELLO, RELEASE, 10 << 16 | 9)],
                 r"the peer is QEMU 10\.9, not 10\.\d", id="newer_release")])
@pytest.mark.ci
def test_refuses_an_incompatible_primary(peers, edits, message):
    peers.assert_refused(peers.listen_behind_proxy(*edits), message)


def test_refuses_a_standby_that_is_too_new(peers):
    peers.connect(peers.listen_behind_proxy((READY, VERSION, NEW),
                                            (READY, OLDEST, NEW)))
    peers.assert_primary_gives_up(
        rf"the peer speaks versions {NEW} to .*, not \d+$")
    peers.assert_standby_fails("closed the stream")


def test_accepts_a_newer_peer_that_supports_our_version(peers):
    extra = b"fields of a later version"
    edits = ((VERSION, NEW), (RESERVED, 1), (EXTRA_LEN, len(extra)),
             (HELLO_END, extra))
    peers.protect(peers.listen_behind_proxy(
        *((magic, *edit) for edit in edits for magic in (HELLO, READY))))


@pytest.mark.ci
@pytest.mark.parametrize("edits", [
    pytest.param([(HELLO, VERSION, 26), (HELLO, OLDEST, 26)], id="primary"),
    # Such a standby refuses first, and does not know the upgrade step.
    pytest.param([(HELLO, OLDEST, NEW), (REFUSED, VERSION, 26)], id="standby")])
def test_refuses_release_0_2_0(peers, edits):
    peers.connect(peers.listen_behind_proxy(*edits))
    peers.assert_primary_gives_up(f"speaks version 26 .*{UPGRADE_STEP}$")
    peers.assert_standby_fails("the peer speaks")


@pytest.mark.ci
def test_refuses_postcopy_from_release_0_1_0(peers):
    """That stream has no version, and lacks the CPU's properties."""
    def begin(machine, peer, port):
        peers.command(machine, "x-kemari-prepare", peer=peer.instance)
        machine.command("x-kemari-postcopy", uri=f"tcp:127.0.0.1:{port}",
                        hybrid=False)

    begin(peers.standby, peers.primary, 0)
    address = peers.standby.command("query-migrate")["socket-address"][0]
    proxy = Proxy(int(address["port"]),
                  [(b"cpu property vendor", 0, 0x78787878)], None)
    begin(peers.primary, peers.standby, proxy.port)
    assert peers.standby.process.wait(60) != 0
    assert UPGRADE_STEP in peers.standby.stderr_text()
    assert peers.primary.run_state() == "running"


@pytest.mark.ci
def test_compressed_stream(qemu):
    """The resync and the writes have random data, and the RAM has a pattern."""
    a, b = two_nodes(qemu)
    fill(a, 0, 4 * MIB)
    vm, keys = Vm(a), tls.Keys("psk", qemu.path("keys"))
    vm.prepare(b, heartbeat_ms=5, interval_ms=20)
    a.machine.command("x-kemari-compress")
    keys.use(b.machine, "server")
    keys.use(a.machine, "client")
    vm.migrate()
    vm.confirm()
    a.bus("memset", 8 * MIB, 8 * MIB, 1)
    vm.complete((IN, 0, MIB))
    vm.complete((OUT, 8 * MIB, MIB), source=BUFFERS)
    vm.assert_in_sync()
    assert 4 * MIB <= a.machine.kemari()["bytes"] < 6 * MIB
    assert_same_memory(a.machine, b.machine, MEMORY_MIB)


def chunk(data):
    return struct.pack(">II", len(data), zlib.crc32(data)) + data


@pytest.mark.ci
@pytest.mark.parametrize("data, reason", [
    pytest.param(chunk(b"ab")[:-1] + b"c", "CRC mismatch", id="checksum"),
    pytest.param(chunk(b"\x07\0\0"), "is damaged", id="block_type"),
    pytest.param(b"\xff" * 8, "too large", id="length"),
    # Each of these blocks repeats a byte for 128 KiB (RFC 8878).
    pytest.param(chunk(b"\x02\x00\x10x" * 999), "too large", id="bomb")])
def test_bad_compressed_stream_does_not_end_the_guest(peers, data, reason):
    peers.compress = True
    peers.protect(peers.listen_behind_proxy())
    peers.primary.command("stop")  # Each checkpoint is now one TCP segment.
    peers.primary.wait_committed()
    peers.proxy.insert = data
    assert reason in peers.standby.wait_state("primary-lost")["reason"]
    peers.primary.wait_state("holding")
    peers.command(peers.primary, "x-kemari-release")
    peers.primary.command("cont")
    assert peers.primary.run_state() == "running"


@pytest.mark.ci
def test_shadows_grow_with_the_guest(qemu):
    a, b = two_nodes(qemu)
    a.memory_mib = b.memory_mib = 512
    vm = Vm(a)
    vm.protect(b)
    for _ in range(2):
        before = a.machine.kemari()["bytes"]
        for mib in range(16, 64):
            a.bus("memset", mib * MIB, MIB, mib)
        vm.wait_committed()
    assert a.machine.kemari()["bytes"] - before < 4 * MIB


@pytest.mark.quick
def test_memory_reaches_the_standby(peers, record_property):
    peers.protect(peers.listen_behind_proxy())
    before = peers.primary.kemari()
    peers.primary.command("system_reset")  # The BIOS writes the same again.
    peers.primary.wait_checkpoints(10)
    after = peers.primary.kemari()
    pages, size = (after[name] - before[name] for name in ("pages", "bytes"))
    assert pages > 0
    record_property("bytes_per_page", size // pages)
    assert size < pages * PAGE
    peers.primary.command("stop")
    peers.primary.wait_checkpoints(3)
    assert_same_memory(peers.primary, peers.standby, MEMORY_MIB)


@pytest.mark.quick
def test_refuses_an_unexpected_instance(peers):
    peers.assert_refused(
        peers.listen(peer=str(uuid.uuid4())),
        f"instance {peers.primary.instance} is not the expected peer")


@pytest.mark.ci
def test_refuses_a_different_device_property(qemu):
    device = "virtio-rng-pci,id=rng0,period=1000,max-bytes="
    peers = Peers(qemu, ["-device", device + "100"], ["-device", device + "99"])
    peers.assert_refused(peers.listen(), "'rng0/virtio-backend.max-bytes' is "
                         "'100' in the primary, and '99' here")


@pytest.mark.ci
def test_refuses_a_standby_that_lacks_a_cpu_feature(qemu):
    peers = Peers(qemu, ["-cpu", "qemu64"], ["-cpu", "qemu64,-sse2"])
    peers.assert_refused(peers.listen(), "the CPU has no feature 'sse2' here")


@pytest.mark.parametrize("primary, standby, reason", [
    pytest.param("vendor=GenuineIntel", "vendor=CentaurHauls",
                 "'vendor' is 'GenuineIntel'", id="vendor"),
    pytest.param("phys-bits=46", "phys-bits=39", "46 physical address bits",
                 id="phys_bits", marks=pytest.mark.ci),
    pytest.param("hv-stimer=on", "hv-stimer=off", "'hv-stimer' is 'true'",
                 id="hyperv"),
    pytest.param("pmu=on,model=1", "pmu=on,model=2", "'model' is '1'",
                 id="pmu")])
def test_refuses_a_different_cpu(qemu, primary, standby, reason):
    peers = Peers(qemu, ["-cpu", f"qemu64,{primary}"],
                  ["-cpu", f"qemu64,{standby}"])
    peers.assert_refused(peers.listen(), f"the CPU.* {reason}")


def test_accepts_a_standby_with_more_cpu_features(qemu):
    peers = Peers(qemu, ["-cpu", "qemu64,-sse2,phys-bits=39,model=1"],
                  ["-cpu", "qemu64,phys-bits=46,model=2"])
    peers.protect(peers.listen())


def test_refuses_a_checkpoint_that_does_not_load(peers):
    """The proxy renames a device in the first checkpoint.

    The two names differ by CRC-32's polynomial, so the batch stays valid.
    """
    peers.assert_refused(
        peers.listen_behind_proxy((b"/I440FX", 3, 0x32419d59),
                                  (b"0/I4", 0, 0x302f4975)),
        "checkpoint 1 can't be loaded here: .*unknown.*/Iu2A")


def shared_disk(path):
    return ["-blockdev", f"file,node-name=f,cache.direct=on,filename={path}",
            "-device", "virtio-blk-pci,id=vda,drive=f"]


@pytest.mark.quick
def test_refuses_a_copy_of_a_shared_disk(qemu):
    original, copy = (qemu.image(name, "1M") for name in ("original", "copy"))
    peers = Peers(qemu, shared_disk(original), shared_disk(copy))
    peers.assert_refused(
        peers.listen(),
        f"disk 'vda': {copy} is not the file that the primary has")


def test_accepts_the_same_shared_disk(qemu):
    disk = shared_disk(qemu.image("disk", "1M"))
    peers = Peers(qemu, disk, disk)
    peers.protect(peers.listen())


def read_only_copy(qemu, name, use, changed_at=None):
    """Returns the path of a new file, and the arguments that use it."""
    path = qemu.image(name, "9M")
    if changed_at is not None:
        with open(path, "r+b") as file:
            file.seek(changed_at)
            file.write(b"x")
    return path, [
        "-blockdev", "raw,node-name=copy,read-only=on,cache.direct=on,"
                     f"file.driver=file,file.filename={path}", *use]


@pytest.fixture(params=["cd", "disk", "backing"])
def use(request, workdir):
    if request.param == "disk":
        return ["-device", "virtio-blk-pci,drive=copy"]
    if request.param == "cd":
        return ["-device", "ide-cd,drive=copy"]
    image.run("qemu-img", "create", "-qf", "qcow2", f"{workdir}/top", "9M")
    return ["-blockdev", "qcow2,node-name=top,backing=copy,cache.direct=on,"
                         f"file.driver=file,file.filename={workdir}/top",
            "-device", "virtio-blk-pci,drive=top"]


@pytest.mark.ci
@pytest.mark.parametrize("offset", [1 << 20, (9 << 20) - 1, 9 << 20],
                         ids=["head", "end", "size"])
def test_refuses_another_read_only_image(qemu, use, offset):
    path, arguments = read_only_copy(qemu, "other", use, offset)
    peers = Peers(qemu, read_only_copy(qemu, "original", use)[1], arguments)
    peers.assert_refused(peers.listen(), f"disk .*{path} has other contents")


@pytest.mark.ci
def test_accepts_a_copy_of_a_read_only_image(qemu, use):
    peers = Peers(qemu, *(read_only_copy(qemu, name, use, 9 << 20)[1]
                          for name in ("original", "copy")))
    peers.protect(peers.listen())


@pytest.mark.parametrize("kind", ["plain", *tls.KINDS])
def test_stall_within_a_message_times_out_on_both_sides(qemu, kind):
    peers = Peers(qemu, timeout_ms=STALL_MS)
    if kind != "plain":
        peers.use_tls(tls.Keys(kind, qemu.path("keys")))
    peers.protect(peers.listen_behind_proxy())
    peers.proxy.stalled = True
    message = f"silent for {STALL_MS} ms"
    assert message in peers.primary.wait_state("holding")["reason"]
    assert message in peers.standby.wait_state("primary-lost")["reason"]
    peers.command(peers.standby, "x-kemari-takeover")
    peers.standby.wait_state("running")


def test_stall_between_memory_and_hello_times_out(qemu):
    peers = Peers(qemu, timeout_ms=STALL_MS // 2, busy_timeout_ms=STALL_MS)
    peers.connect(peers.listen_behind_proxy(stall_at=HELLO))
    peers.assert_standby_fails("before its hello")
    peers.assert_primary_gives_up(f"silent for {STALL_MS} ms")


def test_stall_before_the_join_stops_neither_sync_nor_guest(qemu):
    """Meanwhile the guest dirties more than the staging buffer holds."""
    bus, memory = qemu.bus(), ("-m", "128")
    peers = Peers(qemu, (*memory, *bus.arguments[len(QTEST):]), memory,
                  timeout_ms=STALL_MS, staging=64 << 20)
    poll("the BIOS to start", lambda: bus("readl", BIOS_TICKS))
    peers.connect(peers.listen_behind_proxy(stall_at=HELLO))
    poll("the hello", lambda: peers.proxy.stalled)
    bus("memset", 16 << 20, 80 << 20, 1)
    peers.primary.assert_state_stays("syncing", 2 * STALL_MS / 1000)
    ticks = bus("readl", BIOS_TICKS)
    poll("the guest to run", lambda: bus("readl", BIOS_TICKS) != ticks, 10)
    peers.proxy.resume.set()
    peers.primary.wait_state("protected")
    peers.primary.command("stop")
    peers.primary.wait_checkpoints(3)
    assert_same_memory(peers.primary, peers.standby, 128)


@pytest.mark.parametrize("stalled", ["primary", "standby"])
def test_resync_survives_a_stall(qemu, stalled):
    a, b = two_nodes(qemu)
    fill(a, 0, SIZE)
    vm = Vm(a)
    a.machine.command("migrate-set-parameters", max_bandwidth=1 << 20)
    vm.start_sync(b, timeout_ms=STALL_MS)
    poll("the resync to begin", lambda: a.disk()["done"])
    getattr(vm, stalled).machine.freeze()
    time.sleep(2 * STALL_MS / 1000)
    getattr(vm, stalled).machine.thaw()
    a.assert_state("syncing")
    a.machine.command("migrate-set-parameters", max_bandwidth=0)
    vm.confirm()
    vm.assert_in_sync()


def test_connect_times_out(peers, blackhole_port):
    peers.connect(blackhole_port)
    peers.assert_primary_gives_up(
        f"connect to 127.0.0.1:{blackhole_port}: no answer in")
    assert peers.primary.wait_state("none")["cause"] == "connect-timeout"
    peers.protect(peers.listen())
    assert peers.primary.kemari()["cause"] == "other"


def test_tls_handshake_times_out(peers, workdir, silent_port):
    peers.use_tls(tls.Keys("psk", workdir / "keys"))
    peers.connect(silent_port)
    peers.assert_primary_gives_up("TLS handshake failed")


@pytest.mark.parametrize("phase", ["connect", "tls_handshake"])
@pytest.mark.parametrize("command", ["x-kemari-release", "migrate_cancel"])
def test_connection_attempt_can_be_cancelled(peers, workdir, blackhole_port,
                                             silent_port, command, phase):
    if phase == "connect":
        peers.connect(blackhole_port)
    else:
        peers.use_tls(tls.Keys("psk", workdir / "keys"))
        peers.connect(silent_port)
        time.sleep(0.3)  # The handshake begins meanwhile.
    peers.primary.wait_state("syncing")
    began = time.monotonic()
    if command == "migrate_cancel":
        peers.primary.command(command)
    else:
        peers.command(peers.primary, command)
    peers.primary.wait_state("none")
    assert time.monotonic() - began < 4, "it waited for its timeout of 5 s"
    peers.protect(peers.listen())


def test_tls_protects(peers, keys):
    peers.use_tls(keys)
    peers.protect(peers.listen())


@pytest.mark.quick
def test_tls_refuses_a_wrong_key_then_accepts_the_right_one(peers, keys,
                                                            workdir):
    keys.use(peers.standby, "server")
    port = peers.listen()
    tls.Keys(keys.kind, workdir / "wrong").use(peers.primary, "client")
    peers.connect(port)
    peers.assert_primary_gives_up("TLS handshake failed|certificate")
    peers.assert_standby_keeps_listening("(TLS handshake failed|.*certificate)")
    keys.use(peers.primary, "client")
    peers.protect(port)


@pytest.mark.ci
def test_tls_refuses_a_plaintext_primary(peers, keys):
    keys.use(peers.standby, "server")
    port = peers.listen()
    peers.connect(port)
    peers.assert_primary_gives_up("synchronization failed: ")
    peers.assert_standby_keeps_listening("TLS handshake failed")
    keys.use(peers.primary, "client")
    peers.protect(port)


def test_tls_refuses_a_plaintext_standby(peers, keys):
    keys.use(peers.primary, "client")
    peers.connect(peers.listen())
    peers.assert_primary_gives_up("TLS handshake failed")


def test_plain_destination_does_not_start_the_guest(peers):
    plain = peers.standby
    plain.command("migrate-incoming", uri="tcp:127.0.0.1:0",
                  exit_on_error=False)
    peers.connect(plain.command("query-migrate")["socket-address"][0]["port"])
    peers.assert_primary_gives_up("synchronization failed")
    assert plain.command("query-migrate")["status"] == "failed"
    assert plain.run_state() == "inmigrate"
