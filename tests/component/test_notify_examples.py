# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the examples for notify_command against servers on the loopback."""

import email
import email.policy
import json

import pytest

from kmrtest import build
from kmrtest.component import cases, run
from kmrtest.receivers import MailServer, WebServer, serve

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

EXAMPLES = build.TOP / "cluster-configs"
EVENT = {"id": "0123456789abcdef", "type": "takeover", "severity": "warning",
         "time": "2027-01-31T12:00:00Z", "vm": "db", "node": "node2",
         "text": "$(id) `id` '\" <b>ü</b>\n.\nQUIT\nBcc: x@example.org"}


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
