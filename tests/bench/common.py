# SPDX-License-Identifier: GPL-2.0-or-later
"""Helpers that several benchmarks use."""

import argparse
import math
import statistics
import subprocess
import tempfile

from kmrtest import build
from kmrtest.engine.qtest import FIRMWARE
from kmrtest.engine.tls import Keys
from kmrtest.qmp import QemuError


def argument_parser(name, description):
    return argparse.ArgumentParser(prog=f"tests/bench/run {name}",
                                   description=description)


def run(*command):
    """Returns the output of a command that must succeed."""
    return subprocess.check_output(command, stdin=subprocess.DEVNULL,
                                   text=True).strip()


def guestless(accel="tcg", mib=16):
    """Returns the command for a small VM that runs only its BIOS."""
    return [build.emulator(), "-nodefaults", "-display", "none", *FIRMWARE,
            "-machine", "pc", "-accel", accel, "-m", str(mib)]


def use_tls(directory, source, target):
    """Encrypts the next stream as kemarid does. The key is in `directory`."""
    unique = tempfile.mkdtemp(dir=directory)
    keys = Keys("psk", f"{unique}/keys-{target.name}")
    keys.use(target, "server")
    keys.use(source, "client")


def protect(directory, primary, standby, timeout=20, **settings):
    """Makes a pair of two machines that have no disks."""
    for one, other in (standby, primary), (primary, standby):
        one.command("x-kemari-prepare", instance=one.instance, generation=1,
                    peer=other.instance, **settings)
        one.enable_kemari()
    use_tls(directory, primary, standby)
    standby.command("migrate-incoming", uri="tcp:127.0.0.1:0")
    port = standby.command("query-migrate")["socket-address"][0]["port"]
    primary.command("migrate", uri=f"tcp:127.0.0.1:{port}")
    event = primary.wait_state("protected", "none", timeout=timeout)
    if event["state"] == "none":
        raise QemuError(event["reason"])


def percentile(values, percent):
    return sorted(values)[min(len(values) * percent // 100, len(values) - 1)]


def spread(values):
    """Returns the median and its 95 % confidence interval, by ranks.

    With fewer than six values, the interval is only their range.
    """
    values = sorted(values)
    n = len(values)
    out = 0
    while sum(math.comb(n, k) for k in range(out + 2)) / 2 ** n <= 0.025:
        out += 1
    return statistics.median(values), values[out], values[-1 - out]
