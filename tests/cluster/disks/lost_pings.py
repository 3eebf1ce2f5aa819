# SPDX-License-Identifier: GPL-2.0-or-later
"""usage: lost_pings.py HOST

Sends a ping each 5 ms until stdin ends, and prints how many got no answer.
No ping is repeated, so each lost frame shows.
"""

import select
import socket
import struct
import sys
import time

ECHO, REPLY = 8, 0
link = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
waiting = set()


def listen(seconds):
    end = time.monotonic() + seconds
    while select.select([link], [], [], max(end - time.monotonic(), 0))[0]:
        kind, number = struct.unpack_from(">B5xH", link.recv(100), 20)
        if kind == REPLY:
            waiting.discard(number)


for sent in range(1, 0xf000):
    link.sendto(struct.pack(">BxH2xH", ECHO, 0xffff - (ECHO << 8) - sent, sent),
                (sys.argv[1], 0))
    waiting.add(sent)
    listen(0.005)
    if select.select([sys.stdin], [], [], 0)[0]:
        break
for _ in range(100):
    listen(0.1 * bool(waiting))
print(len(waiting))
