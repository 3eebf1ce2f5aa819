# SPDX-License-Identifier: GPL-2.0-or-later
"""Stops one thread of QEMU at a chosen ioctl, to hold a race's window open."""

import contextlib
import os
import signal
from pathlib import Path

from kmrtest.engine.network import call_libc

# from <linux/ptrace.h>, <linux/wait.h> and <asm/unistd_64.h>
SYSCALL, SEIZE, INTERRUPT, TRACESYSGOOD = 24, 0x4206, 0x4207, 1
WALL, NR_IOCTL = 0x40000000, "16"


@contextlib.contextmanager
def trace_and_kill(thread):
    """Yields a function that runs `thread` until an ioctl has returned.

    At the end, the process is killed before the thread can continue.
    """
    def step():
        nonlocal status
        number = status >> 8  # Larger numbers are ptrace's own stops.
        call_libc("ptrace", SYSCALL, thread, None,
                  number if number < signal.NSIG else 0)
        status = os.waitpid(thread, WALL)[1]
        call = Path(f"/proc/{thread}/syscall").read_text().split()
        return (status >> 8 == signal.SIGTRAP | 0x80 and call[0] == NR_IOCTL
                and int(call[2], 16))

    def run_past(request):
        while step() != request:
            pass
        step()

    call_libc("ptrace", SEIZE, thread, None, TRACESYSGOOD)
    try:
        call_libc("ptrace", INTERRUPT, thread, None, None)
        status = os.waitpid(thread, WALL)[1]
        yield run_past
    finally:
        os.kill(thread, signal.SIGKILL)
        os.waitpid(thread, WALL)
