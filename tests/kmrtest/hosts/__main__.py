# SPDX-License-Identifier: GPL-2.0-or-later
"""Controls the complete Debian hosts by hand."""

import argparse
import os
import shlex
import subprocess
import sys

from kmrtest.hosts import machines, ssh
from kmrtest.lab import base
from kmrtest.wait import Timeout


def status():
    """Shows which hosts and BMCs have power."""
    print(f"release {base.settings()['release']}")
    for host in base.nodes():
        print(host, ssh.address(host), "on" if machines.is_on(host) else "off",
              "" if base.pid_of(f"{host}-bmc") else "(unplugged)")


def execute(host, words):
    """Runs a command or a shell on a host."""
    sys.exit(subprocess.call(ssh.command(host, shlex.join(words))))


def client(words):
    """Runs a command on the hosts' network."""
    sys.exit(subprocess.call(machines.in_switch(*words)))


def power(host, state):
    """Switches a host on or off. Its BMC keeps running."""
    (machines.power_on if state == "on" else machines.power_off)(host)


ARGUMENTS = {
    "--release": {"default": "bookworm"},
    "--containers": {"type": int, "default": 0, "metavar": "COUNT"},
    "packages": {"nargs": "+", "metavar": "PACKAGE.deb"},
    "host": {"type": base.check_node},
    "state": {"choices": ("on", "off")},
    "words": {"nargs": argparse.REMAINDER},
    "files": {"nargs": "+"},
    "directory": {},
}
COMMANDS = {
    "up": (machines.up, "--release", "--containers", "packages"),
    "down": (machines.down,),
    "status": (status,),
    "exec": (execute, "host", "words"),
    "copy": (ssh.copy, "host", "files", "directory"),
    "client": (client, "words"),
    "power": (power, "host", "state"),
    "unplug": (machines.unplug, "host"),
    "plug": (machines.plug, "host"),
    "bmc": (machines.chassis_control, "host", "words"),
}


def main():
    parser = argparse.ArgumentParser(prog="hosts", description=__doc__)
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    for name, (function, *arguments) in COMMANDS.items():
        command = commands.add_parser(name, help=function.__doc__)
        command.set_defaults(function=function)
        for argument in arguments:
            command.add_argument(argument, **ARGUMENTS[argument])
    if os.geteuid() != 0:
        sys.exit("hosts: must be run as root")
    try:
        options = vars(parser.parse_args())
        options.pop("function")(**options)
    except (base.LabError, RuntimeError, Timeout,
            subprocess.CalledProcessError) as error:
        sys.exit(f"hosts: {error}")


if __name__ == "__main__":
    main()
