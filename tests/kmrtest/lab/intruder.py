# SPDX-License-Identifier: GPL-2.0-or-later
"""A user in haclient who records and sends messages in kemarid's CPG."""

import collections
import contextlib
from pathlib import Path

from kmrtest.lab import base, pair
from kmrtest.lab.disks import live_path
from kmrtest.wait import wait_for

PROGRAM = "/usr/local/bin/intruder"
RUN = f"setpriv --reuid=nobody --regid=haclient --clear-groups {PROGRAM}"
UNUSED_PID = 5000000

Message = collections.namedtuple("Message", "node pid data")


def send(node, messages, pid=UNUSED_PID + 1):
    """Returns when corosync has delivered them. Needs an earlier listen()."""
    live_path(node, "/run/to-send").write_text(
        "".join(data.hex() + "\n" for data in [*messages, b"end"]))
    pair.shell(node, f"{RUN} {pid} </run/to-send")


@contextlib.contextmanager
def listen(node):
    """Yields a list, which has all Messages when the block has ended."""
    base.run(["gcc", "-o", live_path(node, PROGRAM),
              Path(__file__).with_suffix(".c"), "-lcpg"])
    traffic, messages = live_path(node, "/run/traffic"), []
    traffic.write_text("")
    pair.shell(node, f"({RUN} {UNUSED_PID}; echo $?) </dev/null "
               ">/run/traffic 2>&1 &")
    wait_for("the intruder to join", traffic.read_text, 30)
    yield messages
    send(node, [])
    wait_for("the intruder to leave",
             lambda: traffic.read_text().endswith("\n0\n"), 30)
    for line in traffic.read_text().splitlines()[:-1]:
        nodeid, pid, data = line.split()
        messages.append(Message(f"node{nodeid}", pid, bytes.fromhex(data)))
