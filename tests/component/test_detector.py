# SPDX-License-Identifier: GPL-2.0-or-later
"""Shows that the lab's double-run detector finds doctored records."""

import struct

import pytest

from kmrtest.component import cases
from kmrtest.lab import detector
from kmrtest.lab.base import LabError

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

MAC, OTHER_MAC = "52:54:00:4b:6d:00", "52:54:00:00:00:01"
NODES = ["node1", "node2", "node3"]
OWNERS = ["node1", "node2", "node1"]
PCAP_HEADER = struct.pack("<IHHiIII", 0xa1b23c4d, 2, 4, 0, 0, 256, 1)


def busy(node, start_ms, end_ms):
    """Returns the events of a node that writes and sends all the time.

    An event is (ms, node, a frame's source MAC or a request to the storage).
    """
    return [(ms, node, what) for ms in range(start_ms, end_ms, 200)
            for what in (MAC, "vm0 write")]


GOOD = (busy("node1", 10000, 20000) + busy("node2", 20009, 30000)
        + busy("node1", 33000, 40000))


def pcap_record(ms, mac):
    frame = b"\xff" * 6 + bytes.fromhex(mac.replace(":", "")) + bytes(52)
    return struct.pack("<IIII", ms // 1000, ms % 1000 * 10**6, 64, 64) + frame


@pytest.fixture(autouse=True)
def record(workdir, monkeypatch):
    """Writes events as the lab does. Each file ends in a partial record."""
    monkeypatch.setattr(detector, "RECORDS", str(workdir))
    monkeypatch.setattr(detector, "LOGS", str(workdir))
    monkeypatch.setattr(detector, "nodes", lambda: NODES)

    def write(events):
        requests, frames = "", dict.fromkeys(NODES, PCAP_HEADER)
        for ms, node, what in sorted(events):
            if what in (MAC, OTHER_MAC):
                frames[node] += pcap_record(ms, what)
            else:
                requests += f"{ms * 1000} 10.77.3.1{node[-1]} {what} 0 4096\n"
        (workdir / "storage.log").write_text(requests + "123 10.77.3")
        for node, data in frames.items():
            (workdir / f"guest-{node}.pcap").write_bytes(data + bytes(7))

    return write


def double_runs(owners=OWNERS):
    return sum(detector.count_double_runs(outputs, owners)[0] for outputs
               in (detector.all_frames(MAC), detector.all_writes("vm0")))


def test_owners_in_turn_are_no_double_run(record):
    record(GOOD)
    assert double_runs() == 0


def test_only_output_of_this_vm_counts(record):
    record(GOOD + [(20050, "node1", what) for what in (
        "vm0 open", "vm0 read", "vm0 flush", "vm0 close", "vm1 write",
        OTHER_MAC)])
    assert double_runs() == 0


@cases("events",
       late_write=[(20010, "node1", "vm0 write")],
       late_fua_write=[(20010, "node1", "vm0 write-fua")],
       late_trim=[(21000, "node1", "vm0 trim")],
       late_frame=[(25000, "node1", MAC)],
       early_frame=[(19000, "node2", MAC)],
       third_node=[(26000, "node3", "vm0 write")],
       both_for_a_second=busy("node1", 20000, 21000))
def test_double_run_is_found(record, events):
    record(GOOD + events)
    assert double_runs() > 0


def test_only_an_exact_copy_may_be_late(record, workdir):
    record([(1, "node2", MAC)])
    (workdir / "guest-node1.pcap").write_bytes(
        PCAP_HEADER + pcap_record(2, MAC) + pcap_record(3, MAC)[:-1] + b"x")
    assert detector.distinct_frames(MAC) == [(1000, "node2"), (3000, "node1")]


def test_last_output_of_all_counts(record):
    record(GOOD + [(41000, "node2", MAC)])
    assert double_runs() == 1


def test_unexpected_takeover_counts(record):
    record(GOOD)
    assert double_runs(OWNERS[:2]) > 0


@cases("events", last_owner=GOOD, all_owners=[(1, "node1", OTHER_MAC)])
def test_silent_owner_is_an_error(record, events):
    record(events)
    with pytest.raises(LabError, match="every owner"):
        double_runs(OWNERS + ["node2"])


def test_missing_records_are_an_error():
    with pytest.raises(FileNotFoundError):
        double_runs()
