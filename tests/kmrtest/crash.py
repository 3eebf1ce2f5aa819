# SPDX-License-Identifier: GPL-2.0-or-later
"""Fails a test whose command has crashed, even if it ignores the status.

Such a command prints nothing, so each assertion that some text, event or file
is absent would hold. SIGKILL and SIGTERM are no crash: tests send them, and so
does fencing.
"""

import re
import shlex
import signal
import subprocess

SIGNALS = (signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL,
           signal.SIGSEGV, signal.SIGSYS, signal.SIGTRAP)
# Shells, timeout(1) and ssh exit with 128 plus the signal of their child.
STATUSES = {status for number in SIGNALS for status in (-number, 128 + number)}
# A script goes on after a crash. Then only bash's or dash's message is left.
NAMES = "|".join(map(signal.strsignal, SIGNALS))
MESSAGE = re.compile(rf"^(\S+: line \d+:)? +\d+ ({NAMES}) |"
                     rf"^({NAMES})( \(core dumped\))?$", re.MULTILINE)


class Crash(Exception):
    """This is no LabError, which loops that poll a node ignore."""


def check(done: subprocess.CompletedProcess) -> None:
    """Raises Crash for a process whose output was captured as text."""
    __tracebackhide__ = True
    errors = done.stdout if done.stderr is None else done.stderr
    if done.returncode in STATUSES or MESSAGE.search(errors):
        raise Crash(f"a command has crashed (exit status {done.returncode}): "
                    f"{shlex.join(map(str, done.args))[-500:]}\n"
                    f"{errors[-3000:]}")
