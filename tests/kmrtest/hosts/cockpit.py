# SPDX-License-Identifier: GPL-2.0-or-later
"""Opens the Cockpit of a host with Debian 13 in a browser."""

import contextlib
from types import SimpleNamespace

from kmrtest.browser import Browser
from kmrtest.engine import network
from kmrtest.hosts import ssh, state
from kmrtest.lab import base, machines
from kmrtest.lab.cockpit import ADMIN, VIEWER

PASSWORD = "SECRET"


def serve(host):
    """Returns the server for Browser.log_in()."""
    port = 9090 + base.number_of(host)
    ssh.run(host, f"useradd -m {VIEWER}; useradd -mG sudo {ADMIN}; chpasswd",
            f"{VIEWER}:{PASSWORD}\n{ADMIN}:{PASSWORD}\n")
    ssh.forward(port, host, 9090)
    return SimpleNamespace(url=f"http://127.0.0.1:{port}", password=PASSWORD)


@contextlib.contextmanager
def browser():
    with network.namespace(base.pid_of("switch")):
        result = Browser()
        result.timeout_s = state.timeout()
        with result.driver:
            try:
                yield result
            finally:
                result.driver.save_screenshot(f"{base.LOGS}/browser.png")


class Machines(machines.Machines):
    """The host needs the package cockpit-machines."""

    def __init__(self, browser):
        super().__init__(None, browser)

    def server(self, host):
        state.wait_for("the D-Bus policy", lambda: "storagevol" in ssh.query(
            host, "cat /var/lib/kemari-dbus/*"))
        return serve(host)

    def choose(self, action):
        self.press("system-action-kebab", f"system-{action}")
