# SPDX-License-Identifier: GPL-2.0-or-later
"""A TCP proxy that is slow, because not every kernel has tc-netem."""

import contextlib
import queue
import socket
import threading
import time

SLICE = 32 << 10  # A shaped link carries so many bytes at a time.


def _in_thread(function, *arguments):
    def run():
        with contextlib.suppress(OSError):  # One of the QEMUs was killed.
            function(*arguments)
    threading.Thread(target=run, daemon=True).start()


def _forward(source, sink, delay_s):
    """Copies one direction. Without a delay, backpressure is preserved."""
    in_flight = queue.SimpleQueue()

    def deliver():
        while item := in_flight.get():
            time.sleep(max(item[0] - time.monotonic(), 0))
            sink.sendall(item[1])
        sink.shutdown(socket.SHUT_WR)

    _in_thread(deliver)
    try:
        while data := source.recv(1 << 20):
            if delay_s:
                in_flight.put((time.monotonic() + delay_s, data))
            else:
                sink.sendall(data)
    finally:
        in_flight.put(None)


def _trickle(source, sink, mbit):
    """Copies one direction at a limited rate."""
    due = 0
    try:
        while data := source.recv(SLICE):
            due = max(due, time.monotonic()) + len(data) * 8 / mbit / 1e6
            time.sleep(max(due - time.monotonic(), 0))
            sink.sendall(data)
    finally:
        sink.shutdown(socket.SHUT_WR)


def relay(primary, port, round_trip_ms=0, mbit=0):
    """Forwards the connected socket `primary` to the standby's `port`."""
    standby = socket.create_connection(("127.0.0.1", port))
    for end in primary, standby:
        end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    _in_thread(_forward, standby, primary, round_trip_ms / 1000)
    _in_thread(_trickle if mbit else _forward, primary, standby, mbit)


def _start_proxy(port, **properties):
    """Starts a proxy to the standby's `port`, and returns the proxy's port."""
    listener = socket.create_server(("127.0.0.1", 0))

    def accept():
        with listener:
            primary = listener.accept()[0]
        relay(primary, port, **properties)

    proxy_port = listener.getsockname()[1]
    _in_thread(accept)
    return proxy_port


def delay(port, round_trip_ms):
    """Returns the port of a proxy that delays the acknowledgements."""
    return _start_proxy(port, round_trip_ms=round_trip_ms)


def shape(port, mbit):
    """Returns the port of a proxy that limits the stream to `mbit` Mbit/s."""
    return _start_proxy(port, mbit=mbit)
