# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs a command on a node, and interrupts it as a person or a fault would."""

import contextlib
import dataclasses
import os
import select
import signal
import textwrap
import time
from concurrent.futures import ThreadPoolExecutor

from kmrtest.lab import base, cluster, faults

# Some commands wait for a standby without a timeout. After this silence, the
# administrator looks whether anything still happens, and else presses Ctrl-C.
PATIENCE_S = 8
HANG_S = 240


@dataclasses.dataclass
class Result:
    status: int = 0
    output: str = ""
    interrupted: bool = False


def _interrupt(child, node, how):
    if how == "POWER":
        faults.vanish(node)
        return
    # The child is nsenter. Its own child leads the command's process group.
    for pid in base.run(["pgrep", "-P", str(child.pid)], False).stdout.split():
        with contextlib.suppress(ProcessLookupError):
            os.killpg(int(pid), signal.Signals[how])


def run(step, is_stalled=lambda silence_s: False):
    """Runs the step's command line, prints its output, and returns a Result."""
    result = Result()
    pending = step.interruption
    received = time.monotonic()
    deadline = received + HANG_S
    child = cluster.spawn(step.node, "setsid", "bash", "-c",
                          f"exec env --default-signal {step.command}")
    child.stdin.close()
    with child.stdout as pipe:
        while time.monotonic() < deadline:
            if not select.select([pipe], [], [], PATIENCE_S)[0]:
                if is_stalled(time.monotonic() - received):
                    _interrupt(child, step.node, "SIGINT")
                    result.output += "^C\n"
                    result.interrupted = True
                continue
            if not (data := os.read(pipe.fileno(), 1 << 16)):
                break
            received = time.monotonic()
            result.output += data.decode(errors="replace")
            if pending and result.output.count("\n") >= step.lines:
                time.sleep(step.delay_ms / 1000)
                if child.poll() is None:
                    _interrupt(child, step.node, pending)
                    result.output += f"[{pending}]\n"
                    result.interrupted = True
                pending = ""
    print(f"  {step.node}# {step.command}\n"
          + textwrap.indent(result.output, "    "), end="")
    assert time.monotonic() < deadline, f"`{step.command}` hangs"
    result.status = child.wait()
    assert -result.status not in (signal.SIGSEGV, signal.SIGABRT), \
        f"`{step.command}` has crashed"
    return result


def run_both(first, second, lag_ms, is_stalled):
    """Runs two steps at once, and returns their Results."""
    with ThreadPoolExecutor() as pool:
        running = pool.submit(run, first, is_stalled)
        time.sleep(lag_ms / 1000)
        other = run(second, is_stalled)
        return running.result(), other
