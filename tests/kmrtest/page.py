# SPDX-License-Identifier: GPL-2.0-or-later
"""Serves the Cockpit page without Cockpit, and without a cluster.

The page's programs run in the namespaces of the test, with its PATH.
"""

import contextlib
import functools
import http.server
import json
import os
import shutil
import subprocess
import threading
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.browser import Browser
from kmrtest.component import run


class Handler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_POST(self):
        request = json.loads(
            self.rfile.read(int(self.headers["Content-Length"])))
        program, *arguments = request["argv"]
        done = subprocess.run(
            [self.directory + program if "/" in program else program,
             *arguments],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True,
            stderr=subprocess.STDOUT if request["err"] == "out"
            else subprocess.PIPE)
        with contextlib.suppress(ConnectionError):  # The tab has closed.
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps({
                "status": done.returncode, "output": done.stdout,
                "message": done.stderr or f"{program} exited with code "
                                          f"{done.returncode}"}).encode())


class LocalPage(Browser):
    timeout_s = 60

    def __init__(self, port):
        super().__init__()
        self.url = f"http://127.0.0.1:{port}/usr/share/cockpit/kemari/"

    def open(self, group=None):
        """With a `group`, the user has no administrative access."""
        self.driver.get(self.url + (f"?group={group}" if group else ""))
        self.wait("h1")


@pytest.fixture(scope="module")
def built_page(tmp_path_factory):
    """Returns a directory with the package's files."""
    stage = tmp_path_factory.mktemp("page")
    run(build.TOP / "cockpit/build", stage)
    library = stage / "usr/share/cockpit/base1"
    library.mkdir()
    shutil.copy(Path(__file__).with_suffix(".js"), library / "cockpit.js")
    return stage


@pytest.fixture
def local_page(built_page, isolated, on_failure, monkeypatch):
    """A LocalPage that is not open yet. No script of it may fail."""
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{build.directory()}")
    handler = functools.partial(Handler, directory=str(built_page))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        server.daemon_threads = False  # So its programs end with the test.
        page = LocalPage(server.server_port)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        on_failure(page.keep_evidence)
        with page.driver:
            yield page
            errors = [line for line in page.console() if "index.js" in line]
        server.shutdown()
    assert not errors
