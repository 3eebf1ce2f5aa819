# SPDX-License-Identifier: GPL-2.0-or-later
"""Detects a guest that has run on two nodes at once.

The detector reads only the switch's packet captures and the storage server's
log. Output of an old primary after output of a new one is a double run.
"""

import os
import struct

from kmrtest.lab.base import LOGS, RECORDS, LabError, address, nodes, number_of


def _read_frames(node, mac):
    path = f"{RECORDS}/guest-{node}.pcap"
    wanted = bytes.fromhex(mac.replace(":", ""))
    frames = []
    with open(path, "rb") as file:
        header = file.read(24)
        if len(header) < 24 or header[:4] != b"\x4d\x3c\xb2\xa1":
            raise LabError(f"{path}: no record")
        while len(head := file.read(16)) == 16:
            sec, nsec, kept, _ = struct.unpack("<IIII", head)
            data = file.read(kept)
            if len(data) == kept and data[6:12] == wanted:
                frames.append((sec * 1000000 + nsec // 1000, data))
    log = f"{LOGS}/record-{node}.log"
    if os.path.exists(log):
        with open(log, encoding="utf-8") as file:
            if "frames lost" in file.read():
                raise LabError(f"{log}: the record has holes")
    return frames


def frames_of(node, mac):
    """Returns the times, in microseconds, of a node's frames from `mac`."""
    return [time for time, _ in _read_frames(node, mac)]


def all_frames(mac):
    """Returns (time, node) for each frame from `mac`, sorted by time."""
    return sorted((time, node) for node in nodes()
                  for time in frames_of(node, mac))


def distinct_frames(mac):
    """Returns all_frames(), without exact copies of earlier frames.

    A stalled primary that is not fenced may wake up, and release acknowledged
    frames. The new primary has sent the same ones from its checkpoint.
    """
    first = {}
    for time, data, node in sorted((*frame, node) for node in nodes()
                                   for frame in _read_frames(node, mac)):
        first.setdefault(data, (time, node))
    return list(first.values())


def all_writes(export):
    """Returns (time, node) for each write to an export, sorted by time."""
    names = {address("storage", 10 + number_of(node)): node
             for node in nodes()}
    found = []
    with open(f"{RECORDS}/storage.log", encoding="utf-8") as file:
        for line in file:
            if not line.endswith("\n"):
                break  # The server is still writing this line.
            time, peer, name, action, _, _ = line.split()
            if name == export and action.startswith(("write", "trim", "zero")):
                found.append((int(time), names.get(peer, peer)))
    return sorted(found)


def owners_seen(outputs):
    """Returns (node, first, last, count) for each series from one node."""
    runs = []
    for time, node in outputs:
        if runs and runs[-1][0] == node:
            runs[-1][2] = time
            runs[-1][3] += 1
        else:
            runs.append([node, time, time, 1])
    return [tuple(run) for run in runs]


def count_double_runs(outputs, owners):
    """Returns the number of double runs, and a description of the sources.

    `owners` lists the legitimate primaries in order. Records that lack one of
    them prove nothing, and raise LabError.
    """
    runs = owners_seen(outputs)
    seen = [run[0] for run in runs]
    text = ", ".join(f"{node}: {count}" for node, _, _, count in runs)
    if seen == list(owners):
        return 0, text
    doubles = max(0, len(seen) - len(owners)) + \
        len(set(seen) - set(owners))
    if doubles == 0:
        raise LabError('the records don\'t show every owner: expected '
                       f"{' '.join(owners)}, found {text}")
    return doubles, f"{text}; expected: {' '.join(owners)}"


def assert_no_double_run(outputs, owners, since_us):
    """Applies count_double_runs() to the outputs from `since_us` on."""
    double_runs, sources = count_double_runs(
        [output for output in outputs if output[0] >= since_us], owners)
    assert double_runs == 0, f"the guest ran twice; output came from {sources}"
