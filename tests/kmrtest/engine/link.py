# SPDX-License-Identifier: GPL-2.0-or-later
"""A link with a long round trip. Not every kernel has tc-netem."""

import contextlib
import queue
import socket
import threading
import time


def _in_thread(function, *arguments):
    def run():
        with contextlib.suppress(OSError):  # one of the QEMUs was killed
            function(*arguments)
    threading.Thread(target=run, daemon=True).start()


def _pass(source, sink, delay_s):
    """Only what is delayed is kept here. All else slows its sender down."""
    under_way = queue.SimpleQueue()

    def deliver():
        while item := under_way.get():
            time.sleep(max(item[0] - time.monotonic(), 0))
            sink.sendall(item[1])
        sink.shutdown(socket.SHUT_WR)

    _in_thread(deliver)
    try:
        while data := source.recv(1 << 20):
            if delay_s:
                under_way.put((time.monotonic() + delay_s, data))
            else:
                sink.sendall(data)
    finally:
        under_way.put(None)


def delay(port, round_trip_ms):
    """Returns the port for the primary. Its stream goes on to the standby's
    PORT at once, and the answers come back ROUND_TRIP_MS later."""
    listener = socket.create_server(("127.0.0.1", 0))

    def relay():
        with listener:
            primary = listener.accept()[0]
        standby = socket.create_connection(("127.0.0.1", port))
        for end in primary, standby:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        _in_thread(_pass, standby, primary, round_trip_ms / 1000)
        _pass(primary, standby, 0)

    own_port = listener.getsockname()[1]
    _in_thread(relay)
    return own_port
