# SPDX-License-Identifier: GPL-2.0-or-later
"""A standby takes over from streams that earlier builds have sent.

Each file in streams/ has all bytes that a primary has sent in one scenario. If
a file no longer loads, the format has changed for a version that is in use.
qemu-patches/README.md explains how to raise the version and record it.
"""

import lzma
import os
import random
import struct
from pathlib import Path

import pytest

from kmrtest.engine import balloon, recording, series
from kmrtest.engine.qtest import (INCOMING, PORT_QUEUE, QTEST, TIMEOUT_S,
                                  SerialPort, submit, synchronize)
from kmrtest.engine.replicated import (BLOCK, BUFFERS, IN, MIB, OUT, ZEROES,
                                       Node, Vm)

pytestmark = [pytest.mark.parallel, pytest.mark.ci]

STREAMS = Path(__file__).with_name("streams")
OLDEST, NEWEST = series.stream_versions()
RECORDINGS = sorted(os.listdir(STREAMS))
TOO_OLD = ["devices.v26.xz", "replicated-disk.v26.xz"]  # of release 0.2.0
DATA = random.Random(0).randbytes(BLOCK)


def board(qemu):
    """Returns arguments for a machine that no package update changes."""
    firmware = Path(qemu.path("blank.rom"))
    firmware.write_bytes(bytes(64 << 10))
    return ["-M", "pc-i440fx-10.0", "-bios", firmware,
            "-global", "apic-common.vapic=off"]


class Devices:
    """Each device with a checkpoint format, a page delta, and held output."""

    settings = {}
    DEVICES = ("e1000,romfile=", "e1000e,romfile=", "virtio-scsi-pci",
               "scsi-cd", "ide-cd")

    def __init__(self, qemu):
        self.qemu = qemu
        self.port = None

    def _start(self, *more):
        return SerialPort(self.qemu, *board(self.qemu), *more, *(
            word for device in self.DEVICES for word in ("-device", device)))

    def record(self, recorder):
        primary, standby = self._start(), self._start(*INCOMING)
        primary.connect()
        synchronize(self.qemu, primary.machine, standby.machine,
                    connect=recorder.connect)
        for data in DATA, b"delta":
            primary.bus.write(BUFFERS, data)
            primary.machine.wait_committed()
        submit(primary.bus, PORT_QUEUE, (BUFFERS, 5, 0, 0))
        primary.machine.wait_committed()

    def start_standby(self):
        self.port = self._start(*INCOMING)
        self.port.connect()
        return self.port.machine

    def check(self):
        assert self.port.machine.memory(BLOCK, BUFFERS) == b"delta" + DATA[5:]
        self.port.run()
        assert self.port.take_output(TIMEOUT_S) == b"delta"


class ReplicatedDisk:
    """A resync, and journal records for writes, zeroes and a flush."""

    settings = {"data_id": "0fae3b10-8a53-4a1c-9a0e-77c1f1a0a102"}

    def __init__(self, qemu):
        self.qemu = qemu
        self.node = None

    def _node(self, name):
        node = Node(self.qemu, name, MIB)
        node.arguments = board(self.qemu)
        return node

    def record(self, recorder):
        vm = Vm(self._node("primary"))
        vm.primary.bus.write(BUFFERS, DATA)
        vm.complete((OUT, 0, BLOCK), (OUT, BLOCK, BLOCK), source=BUFFERS)
        vm.prepare(self._node("standby"), interval_ms=100)
        recorder.connect(vm.primary.machine, vm.standby.machine)
        vm.confirm()
        vm.complete((ZEROES, BLOCK, BLOCK))
        vm.complete((OUT, 2 * BLOCK, BLOCK), source=BUFFERS)
        vm.assert_in_sync()

    def start_standby(self):
        self.node = self._node("replay")
        return self.node.start(*INCOMING)

    def check(self):
        expected = DATA + bytes(BLOCK) + DATA
        assert self.node.content() == expected.ljust(MIB, b"\0")


class Balloon:
    """A discarded range, one of whose pages is used again."""

    settings = {}

    def __init__(self, qemu):
        self.qemu = qemu
        self.standby = None

    def _start(self, *more):
        return self.qemu.start("-m", "16", *board(self.qemu), *balloon.DEVICE,
                               *more)

    def record(self, recorder):
        bus = self.qemu.bus()
        primary = self._start(*bus.arguments)
        bus.write(BUFFERS, 3 * DATA)
        synchronize(self.qemu, primary, self._start(*QTEST, *INCOMING),
                    connect=recorder.connect)
        balloon.inflate(bus, [BUFFERS, BUFFERS + BLOCK])
        primary.wait_checkpoints(2)
        bus.write(BUFFERS, b"again")
        primary.wait_checkpoints(2)

    def start_standby(self):
        self.standby = self._start(*QTEST, *INCOMING)
        return self.standby

    def check(self):
        expected = b"again".ljust(2 * BLOCK, b"\0") + DATA
        assert self.standby.memory(3 * BLOCK, BUFFERS) == expected


class Dictionary:
    """New pages, a shifted copy of them with omitted words, and zeroes."""

    settings = {}
    PAGES = random.Random(0).randbytes(8 * BLOCK)
    COPY = b"shift" + PAGES[:BLOCK] + bytes(64) + PAGES[BLOCK + 64:]

    def __init__(self, qemu):
        self.qemu = qemu
        self.standby = None

    def _start(self, *more):
        return self.qemu.start("-m", "16", *board(self.qemu), *more)

    def record(self, recorder):
        bus = self.qemu.bus()
        primary = self._start(*bus.arguments)
        synchronize(self.qemu, primary, self._start(*QTEST, *INCOMING),
                    connect=recorder.connect)
        for address, data in ((BUFFERS, self.PAGES), (BUFFERS + MIB, self.COPY),
                              (BUFFERS, bytes(BLOCK))):
            bus.write(address, data)
            primary.wait_checkpoints(2)

    def start_standby(self):
        self.standby = self._start(*QTEST, *INCOMING)
        return self.standby

    def check(self):
        assert self.standby.kemari()["dictionary"]["copied"] > 6 * BLOCK
        assert self.standby.memory(len(self.COPY), BUFFERS + MIB) == self.COPY
        assert self.standby.memory(len(self.PAGES), BUFFERS) == \
            bytes(BLOCK) + self.PAGES[BLOCK:]


class MirroredRead(ReplicatedDisk):
    """The resync brings some data, and the guest then reads it."""

    CONTENT = random.Random(0).randbytes(8 * BLOCK).ljust(MIB, b"\0")

    def record(self, recorder):
        node = self._node("primary")
        Path(node.path).write_bytes(self.CONTENT)
        vm = Vm(node)
        vm.prepare(self._node("standby"), interval_ms=1000)
        recorder.connect(vm.primary.machine, vm.standby.machine)
        vm.confirm()
        vm.wait_committed()
        vm.complete((IN, 0, MIB))
        vm.wait_committed()

    def check(self):
        assert self.node.machine.kemari()["dictionary"]["mirrored"] == MIB
        assert self.node.machine.memory(MIB, BUFFERS) == self.CONTENT


SCENARIOS = {"devices": Devices, "replicated-disk": ReplicatedDisk,
             "balloon": Balloon, "dictionary": Dictionary,
             "mirrored-read": MirroredRead}


def record(scenario):
    """Returns the stream that this build sends."""
    recorder = recording.Recorder()
    scenario.record(recorder)
    return recorder.finish()


def load(name):
    return lzma.decompress((STREAMS / name).read_bytes())


@pytest.mark.parametrize("name", SCENARIOS)
def test_current_version_is_recorded(qemu, name):
    path = STREAMS / f"{name}.v{NEWEST}.xz"
    if not path.exists() and (target := os.getenv("KEMARI_RECORD_STREAMS")):
        path = Path(target) / path.name
        path.write_bytes(lzma.compress(record(SCENARIOS[name](qemu))))
    assert path.exists(), "record the new version: see qemu-patches/README.md"
    assert recording.Hello(load(path)).version == NEWEST


@pytest.mark.parametrize("name", [
    *(name for name in RECORDINGS if name not in TOO_OLD), *SCENARIOS])
def test_takes_over_from_a_recorded_stream(qemu, name):
    scenario = SCENARIOS[name.split(".")[0]](qemu)
    stream = record(scenario) if name in SCENARIOS else load(name)
    standby = scenario.start_standby()

    event = recording.replay(stream, standby, **scenario.settings)

    assert event["state"] == "primary-lost", event["reason"]
    assert "closed the stream" in event["reason"]
    standby.command("x-kemari-takeover", instance=standby.instance,
                    generation=2)
    event = standby.wait_state("running", "failed", timeout=TIMEOUT_S)
    assert event["state"] == "running", event["reason"]
    scenario.check()


@pytest.mark.parametrize("name", TOO_OLD)
def test_refuses_a_recorded_stream_of_release_0_2_0(qemu, name):
    scenario = SCENARIOS[name.split(".")[0]](qemu)

    event = recording.replay(load(name), scenario.start_standby(),
                             **scenario.settings)

    assert event["state"] == "failed"
    assert "version 26" in event["reason"]
    assert event["reason"].endswith("upgrade it to Kemari 0.3 first")


@pytest.mark.parametrize("changes, reason", [
    pytest.param({"serial.x-removed": "on"}, "closed the stream",
                 id="removed_property"),
    pytest.param({"serial.vectors": None}, "closed the stream",
                 id="added_property"),
    pytest.param({"serial.vectors": "7"}, "'serial.vectors' is '7'",
                 id="different_property"),
    pytest.param({"pci.1": "pci-bridge"}, "'pci.1' is 'pci-bridge'",
                 id="missing_device"),
    pytest.param({"serial": None}, "missing in the primary",
                 id="extra_device")])
def test_ignores_only_properties_that_one_build_lacks(qemu, changes, reason):
    stream = recording.describe(load(f"devices.v{NEWEST}.xz"), changes)

    event = recording.replay(stream, Devices(qemu).start_standby())

    assert reason in event["reason"]


@pytest.mark.parametrize("version", [OLDEST - 1, NEWEST + 1],
                         ids=["too_old", "too_new"])
def test_refuses_an_unsupported_version(qemu, version):
    stream = bytearray(load(f"devices.v{NEWEST}.xz"))
    hello = recording.Hello(stream)
    for field in hello.VERSION, hello.OLDEST_VERSION:
        struct.pack_into(">I", stream, hello.offset + field, version)

    event = recording.replay(bytes(stream), Devices(qemu).start_standby())

    assert event["state"] == "failed"
    assert "version" in event["reason"] and f" {version}" in event["reason"]
