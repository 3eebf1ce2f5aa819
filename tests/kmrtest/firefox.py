# SPDX-License-Identifier: GPL-2.0-or-later
"""Drives Debian's Firefox, which is headless here.

Debian has no geckodriver. Firefox's own protocol, Marionette, has WebDriver's
commands under other names, so this file passes Selenium's commands on.
"""

import contextlib
import json
import socket
from pathlib import Path

from selenium import webdriver
from selenium.webdriver.remote.command import Command

from kmrtest.browser import Browser
from kmrtest.component import Process, unpacked_packages
from kmrtest.wait import wait_for

COMMANDS = {
    Command.NEW_SESSION: "NewSession", Command.GET: "Navigate",
    Command.W3C_EXECUTE_SCRIPT: "ExecuteScript",
    Command.CLICK_ELEMENT: "ElementClick",
    Command.SEND_KEYS_TO_ELEMENT: "ElementSendKeys",
    Command.GET_ELEMENT_TEXT: "GetElementText",
    Command.SWITCH_TO_FRAME: "SwitchToFrame"}
# Firefox chooses a port, and sends all requests but local ones to a dead proxy.
PREFERENCES = {"marionette.port": 0, "network.proxy.type": 1,
               "network.proxy.socks": "127.0.0.1", "ui.prefersReducedMotion": 1,
               "network.proxy.socks_port": 9,
               "network.proxy.socks_remote_dns": True}


class Marionette:
    """Acts as Selenium's RemoteConnection. A message is "LENGTH:JSON"."""

    def __init__(self, stream):
        self._stream = stream
        self._receive()

    def _receive(self):
        length = b""
        while (byte := self._stream.read(1)) not in b":":
            length += byte
        return json.loads(self._stream.read(int(length)))

    def execute(self, command, parameters):
        if command == Command.SWITCH_TO_FRAME and parameters["id"]:
            parameters = {"element": next(iter(parameters["id"].values()))}
        message = json.dumps([0, 0, f"WebDriver:{COMMANDS[command]}",
                              parameters])
        self._stream.write(f"{len(message)}:{message}".encode())
        self._stream.flush()
        _, _, error, result = self._receive()
        if error:
            return {"status": 500, "value": json.dumps({"value": error})}
        return result if result and "value" in result else {"value": result}


class Firefox(Browser):
    def __init__(self, stream):
        self.driver = webdriver.Remote(Marionette(stream),
                                       options=webdriver.FirefoxOptions())

    def forget_sessions(self):
        """The profile is new."""


@contextlib.contextmanager
def running(profile):
    """Yields a Firefox for one login. `profile` is an empty directory."""
    root = unpacked_packages("firefox-esr", "libevent-2.1-7", "libvpx7")
    (profile / "user.js").write_text("".join(
        f'user_pref("{name}", {json.dumps(value)});\n'
        for name, value in PREFERENCES.items()))
    port = Path(profile, "MarionetteActivePort")
    with Process(["env", f"HOME={profile}",
                  f"LD_LIBRARY_PATH={root}/usr/lib/x86_64-linux-gnu",
                  root / "usr/lib/firefox-esr/firefox-esr", "--headless",
                  "--marionette", "--profile", profile], profile / "log"):
        number = wait_for("Firefox", lambda: port.exists() and port.read_text(),
                          Browser.timeout_s)
        with socket.create_connection(("127.0.0.1", int(number))) as link, \
                link.makefile("rwb") as stream:
            browser = Firefox(stream)
            try:
                yield browser
            except Exception:
                print(browser.wait("body").text)
                raise
