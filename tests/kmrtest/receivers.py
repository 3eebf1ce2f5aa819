# SPDX-License-Identifier: GPL-2.0-or-later
"""A mail server and a web server, which keep the notifications they get."""

import contextlib
import http.server
import socketserver
import threading


class MailServer(socketserver.StreamRequestHandler):
    def handle(self):
        self.wfile.write(b"220 ready\r\n")
        for line in self.rfile:
            code = 221 if line.upper().startswith(b"QUIT") else 250
            if line.upper().startswith(b"RCPT"):
                self.server.received.append(line)
            elif line.upper().startswith(b"DATA"):
                self.wfile.write(b"354 go on\r\n")
                self.server.received.append(b"".join(
                    each.removeprefix(b".")
                    for each in iter(self.rfile.readline, b".\r\n")))
                code = self.server.code
            self.wfile.write(b"%d x\r\n" % code)


class WebServer(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.received.append((self.headers, body))
        self.send_response(self.server.code)
        self.send_header("Location", "/elsewhere")
        self.end_headers()

    def do_GET(self):
        self.send_response(200)
        self.end_headers()


@contextlib.contextmanager
def serve(handler, code, address="127.0.0.1"):
    """Yields the address of a server that answers `code`, and its input."""
    with socketserver.TCPServer((address, 0), handler) as server:
        server.code, server.received = code, []
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"{address}:{server.server_address[1]}", server.received
        finally:
            server.shutdown()
