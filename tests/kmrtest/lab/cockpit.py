# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs Debian's Cockpit in a lab node, for a browser on this machine.

The packages and the accounts exist only in the node's overlay.
"""

import hashlib
import re
import secrets
import socket
import subprocess
import tempfile
from pathlib import Path

from kmrtest import build
from kmrtest.lab import base, pair, power

ADMIN, VIEWER = "labadmin", "labviewer"  # Only the first may use sudo.
PACKAGES = "cockpit-ws", "cockpit-system", "dbus", "sudo"

# Without systemd, cockpit-ws has to start the sessions itself, and the pages
# about the system do not work.
CONFIGURE = r"""
printf '[basic]\nCommand = /usr/lib/cockpit/cockpit-session\n' \
    >/etc/cockpit/cockpit.conf
sed -i /pam_loginuid/d /etc/pam.d/cockpit
rm -rf /usr/share/cockpit/systemd
mkdir -p /run/dbus /var/home
[ -S /run/dbus/system_bus_socket ] || dbus-daemon --system >/dev/null 2>&1
"""
# This is socket activation: cockpit-ws exits when it is idle.
SERVE = """
exec 3<&0 </dev/null
while sh -c 'LISTEN_FDS=1 LISTEN_PID=$$ exec "$0" --no-tls' \
    /usr/lib/cockpit/cockpit-ws; do :; done
"""


@build.prepared
def archives(*packages):
    """Returns the files of Debian packages, and of what this machine lacks."""
    install = ["apt-get", "install", "--yes", "--no-install-recommends",
               "-qq", "-oDebug::NoLocking=1", *packages]
    # A simulation downloads nothing, but needs the methods that offline.py
    # hides. Its lines name each package with its version.
    plan = base.run(["env", "--unset=APT_CONFIG", *install, "--simulate"])
    wanted = re.findall(r"(?m)^Inst .*", plan.stdout)
    key = hashlib.sha256(str(wanted).encode()).hexdigest()[:16]
    directory = build.CACHE / "archives" / key
    if not directory.is_dir():
        with build.making(directory) as new:
            new.mkdir()
            base.run([*install, "--download-only",
                      f"-oDir::Cache::archives={new}"])
    return sorted(directory.glob("*.deb"))


def install(node, *packages):
    """Installs Debian packages in a node, which cannot reach the mirror."""
    if files := archives(*packages):
        pair.on(node, "env", "DEBIAN_FRONTEND=noninteractive", "dpkg",
                "--install", "--no-triggers", "--force-unsafe-io",
                "--force-depends", "--force-confold", *files)


def install_page(node):
    """Does what the package cockpit-kemari does. Returns npm's directory."""
    with tempfile.TemporaryDirectory(dir=build.CACHE) as stage:
        modules = base.run([build.TOP / "cockpit/build", stage]).stdout.strip()
        pair.on(node, "cp", "-r", f"{stage}/usr", "/")
    pair.shell(node, "setsid -f kemarictl overview --publish &>/dev/null")
    return Path(modules)


class Cockpit:
    """Serves `url` until the node loses its power, with further `packages`.

    ADMIN and VIEWER have the same random `password`.
    """

    def __init__(self, node, *packages):
        self.node = node
        self.password = secrets.token_urlsafe(12)
        install(node, *PACKAGES, *packages)
        pair.shell(node, CONFIGURE)
        self._add_user(ADMIN, "sudo")
        self._add_user(VIEWER, "users")
        # The socket stays in this machine's network namespace.
        with socket.create_server(("127.0.0.1", 0)) as listener, \
                open(f"{base.LOGS}/{node}-cockpit.log", "ab") as log:
            self.url = f"http://127.0.0.1:{listener.getsockname()[1]}"
            subprocess.Popen(
                [*power.exec_prefix(node), "sh", "-c", SERVE], stdin=listener,
                stdout=log, stderr=log, env=power.exec_environment(node),
                start_new_session=True)

    def _add_user(self, name, group):
        # The password must not appear in a command line.
        base.run([*power.exec_prefix(self.node), "sh", "-ec",
                  f"id {name} || useradd -m -b /var/home -s /bin/bash {name}; "
                  f"usermod -G {group} {name}; chpasswd"],
                 text=f"{name}:{self.password}\n")
