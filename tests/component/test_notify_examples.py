# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the examples for notify_command against servers on the loopback."""

import contextlib
import email
import email.policy
import http.server
import json
import socketserver
import threading

import pytest

from kmrtest import build
from kmrtest.component import cases, run

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

EXAMPLES = build.TOP / "cluster-configs"
EVENT = {"id": "0123456789abcdef", "type": "takeover", "severity": "warning",
         "time": "2027-01-31T12:00:00Z", "vm": "db", "node": "node2",
         "text": "$(id) `id` '\" <b>ü</b>\n.\nQUIT\nBcc: x@example.org"}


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
def serve(handler, code):
    """Yields the address of a server that answers `code`, and its input."""
    with socketserver.TCPServer(("127.0.0.1", 0), handler) as server:
        server.code, server.received = code, []
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}", server.received
        finally:
            server.shutdown()


@cases("code, status", accepted=(250, 0), refused=(451, 1))
def test_email(code, status):
    with serve(MailServer, code) as (address, received):
        output = run(EXAMPLES / "notify-email", "ops@example.org", address,
                     input=json.dumps(EVENT), status=status)
    assert "Traceback" not in output
    recipient, data = received
    mail = email.message_from_bytes(data, policy=email.policy.default)
    assert b"<ops@example.org>" in recipient and not mail["Bcc"]
    assert mail["Subject"] == "Kemari warning: takeover: db"
    assert EVENT["id"] in mail["Message-ID"]
    assert mail.get_content_type() == "text/plain"
    assert EVENT["text"] in mail.get_content().replace("\r\n", "\n")


@cases("code, status", accepted=(204, 0), refused=(500, 1), moved=(302, 1))
def test_webhook(code, status, tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    with serve(WebServer, code) as (address, received):
        (tmp_path / "url").write_text(f"http://{address}/secret\n")
        output = run(EXAMPLES / "notify-webhook", tmp_path / "url",
                     input=json.dumps(EVENT), status=status)
    assert "Traceback" not in output and "secret" not in output
    (headers, body), = received
    assert json.loads(body) == EVENT
    assert headers["Idempotency-Key"] == EVENT["id"]
    assert headers["Content-Type"] == "application/json"
