# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs commands on the hosts."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

from kmrtest.lab import base, net


def address(host):
    """The hosts use the lab's storage subnet, so that its detector works."""
    return base.address("storage", 10 + base.number_of(host))


def _control_path(host):
    return f"{base.RUN}/{host}.ssh"


def _options(host):
    return ["-F", "none", "-i", base.settings()["image"] + "/key",
            "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=no",
            "-o", "UserKnownHostsFile=/dev/null", "-o", "LogLevel=ERROR",
            "-o", "ConnectTimeout=60", "-o", "ServerAliveInterval=20",
            # A login takes seconds under emulation, so there is only one.
            "-o", "KexAlgorithms=curve25519-sha256",
            "-o", "ControlMaster=auto", "-o", "ControlPersist=yes",
            "-o", f"ControlPath={_control_path(host)}"]


def command(host, script):
    """Returns the command that runs a script in root's shell and home."""
    return [*net.namespace("switch"), "ssh", *_options(host),
            f"root@{address(host)}", script]


def run(host, script, text="", timeout=1500):
    """Returns the output of a script that must succeed. `text` is its input."""
    done = base.run(command(host, script), check=False, text=text,
                    timeout=timeout)
    if done.returncode != 0:
        raise base.LabError(f"{host}: exit status {done.returncode}: {script}\n"
                            f"{done.stdout}{done.stderr}")
    return done.stdout.strip()


def query(host, script):
    """Returns the output of a script, which is empty if the host is down."""
    try:
        return base.run(command(host, script), check=False, text="",
                        timeout=300).stdout.strip()
    except subprocess.TimeoutExpired:
        return ""


def copy(host, files, directory):
    """Copies files to a host."""
    base.run([*net.namespace("switch"), "scp", "-q", *_options(host), *files,
              f"root@{address(host)}:{directory}"])


def forward(local_port, host, port):
    """Connects a loopback port of the switch with one of a host."""
    base.run(["ssh", "-S", _control_path(host), "-O", "forward",
              "-L", f"127.0.0.1:{local_port}:127.0.0.1:{port}", host])


def on_each(hosts, function, *arguments):
    """Calls function(host, *arguments) for all hosts at the same time."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(lambda host: function(host, *arguments), hosts))


def disconnect(host):
    if os.path.exists(_control_path(host)):
        base.run(["ssh", "-S", _control_path(host), "-O", "exit", host],
                 check=False, text="")
