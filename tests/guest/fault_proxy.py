# SPDX-License-Identifier: GPL-2.0-or-later
"""A proxy between the client and the workload that injects one kind of fault.

test_client.py uses it to show that the client detects each kind.

usage: fault_proxy.py LISTEN_PORT WORKLOAD_PORT FAULT
"""

import os
import socket
import struct
import sys
import threading
import time

REQUEST = struct.Struct("<IHHQIIQII")  # struct workload_request
REPLY = struct.Struct("<IHHQ16sQQQII")  # struct workload_reply
HELLO, WRITE, VERIFY, GET_COUNTERS, HEARTBEAT = 1, 2, 3, 4, 5
EARLY = 1
FAULT_SEQ = 40  # The fault hits the request with this sequence number.


def read(link, count):
    data = b""
    while len(data) < count:
        more = link.recv(count - len(data))
        if not more:
            raise ConnectionError
        data += more
    return data


def forward_requests(client, server, fault):
    """Forwards requests from the client to the workload."""
    try:
        while True:
            head = read(client, REQUEST.size)
            fields = list(REQUEST.unpack(head))
            payload = read(client, fields[2])
            if fields[1] == WRITE:
                os.write(1, b"request %d\n" % fields[6])
            if fields[1] == WRITE and fields[6] == FAULT_SEQ:
                if fault == "twice":
                    server.sendall(head + payload)
                elif fault == "forget":
                    continue
            server.sendall(head + payload)
    except OSError:
        server.close()


class Replies:
    """Forwards replies from the workload to the client."""

    def __init__(self, client, server, fault):
        self.client = client
        self.server = server
        self.fault = fault

    def run(self):
        try:
            while self.forward_one():
                pass
        except OSError:
            pass
        self.client.close()
        self.server.close()

    def forward_one(self):
        head = list(REPLY.unpack(read(self.server, REPLY.size)))
        payload = bytearray(read(self.server, head[8]))
        at_request = head[1] == WRITE and head[3] == FAULT_SEQ
        late = head[1] == WRITE and head[3] > FAULT_SEQ
        fault = self.fault
        if fault == "reset" and at_request:
            self.client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER,
                                   struct.pack("ii", 1, 0))
            # Wake the other thread, whose recv() keeps the socket open.
            self.client.shutdown(socket.SHUT_RD)
            time.sleep(0.05)
            return False
        if fault == "silence" and late:
            return True
        if fault == "reboot" and (late or head[1] > WRITE):
            head[4] = bytes(16)
        if fault == "clock" and at_request:
            head[5] -= 2 * 10 ** 9
        if fault == "wall-clock" and at_request:
            head[6] -= 2 * 10 ** 9
        if fault == "early" and at_request:
            head[2] |= EARLY
        if fault == "lost-disk" and head[1] == VERIFY:
            payload[0:4] = bytes(4)
        if fault == "lost-memory" and head[1] == VERIFY:
            payload[4:8] = bytes(4)
        if fault == "wrong-value" and head[1] == VERIFY:
            payload[0] ^= 4
        if fault == "guest-lost" and head[1] == GET_COUNTERS:
            payload[0] = 1
        if fault == "guest-memory" and head[1] == GET_COUNTERS:
            payload[5 * 8] = 1
        message = REPLY.pack(*head) + payload
        self.client.sendall(message)
        if head[1] == WRITE:
            os.write(1, b"reply %d\n" % head[3])
        if fault == "reply-twice" and at_request:
            self.client.sendall(message)
        return True


def main():
    port, workload, fault = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
    listener = socket.create_server(("127.0.0.1", port))
    print("ready", flush=True)
    while True:
        client, _ = listener.accept()
        server = socket.create_connection(("127.0.0.1", workload))
        for link in (client, server):
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        threading.Thread(target=forward_requests, args=(client, server, fault),
                         daemon=True).start()
        threading.Thread(target=Replies(client, server, fault).run,
                         daemon=True).start()


if __name__ == "__main__":
    main()
