# SPDX-License-Identifier: GPL-2.0-or-later
"""Times status and dry runs with many VMs, in turns with the last release.

It needs no lab: the CIB is a file, and kemarid is a mock.
"""

import collections
import contextlib
import itertools
import os
import statistics
import subprocess
import time
from pathlib import Path

from bench.common import argument_parser
from kmrtest import build, component
from kmrtest.engine import network
from kmrtest.mock import cluster as mock

COMMANDS = ("status", "status --full --output-as=json", "stop vm0 --dry-run",
            "reboot vm0 --dry-run", "edit vm0 --vcpus=2 --dry-run")


def measure(program, command):
    """Returns the seconds, and the CPU seconds of it and its children."""
    # Pacemaker's tools run without the mock's wrappers.
    environment = os.environ | {"PATH": f"/usr/sbin:{os.environ['PATH']}"}
    began = time.monotonic()
    child = subprocess.Popen([program, *command.split()], env=environment,
                             stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(child.pid, 0)
    if status != 0:
        raise SystemExit(f"{program} {command} has failed")
    return time.monotonic() - began, usage.ru_utime + usage.ru_stime


def benchmark(programs, runs):
    samples = collections.defaultdict(list)
    for _, command, name in itertools.product(range(runs), COMMANDS, programs):
        samples[command, name].append(measure(programs[name], command))
    print("| Command |", *(f"{name} | its CPU time |" for name in programs))
    print("|---" * (1 + 2 * len(programs)) + "|")
    for command in COMMANDS:
        print(f"| `{command}` |", *(
            f"{statistics.median(values) * 1000:.0f} ms |"
            for name in programs for values in zip(*samples[command, name])))


def main():
    parser = argument_parser("commands", __doc__)
    parser.add_argument("--vms", type=int, default=30, help="default: 30")
    parser.add_argument("--runs", type=int, default=11, help="default: 11")
    parser.add_argument("--other", type=Path, metavar="KEMARICTL",
                        help="compare with this program instead")
    arguments = parser.parse_args()
    if not 2 <= arguments.vms <= 90 or arguments.runs < 1:
        parser.error("--vms must be from 2 to 90, and --runs at least 1")
    other = arguments.other or build.release_stage() / "usr/bin/kemarictl"
    programs = {"other" if arguments.other else build.RELEASE: other,
                "this tree": component.program("kemarictl")}

    # tests/sandbox has made a mount namespace.
    with network.namespace(), contextlib.ExitStack() as stack:
        def spawn(*command):
            log = Path("/run", f"{Path(command[0]).name}.log")
            return stack.enter_context(component.Process(command, log))

        component.mount_tmpfs("/run")
        component.mount_tmpfs("/dev/shm", "mode=1777")
        component.write_settings()
        spawn(component.program("tests/unit/ctl_server")).wait_output("ready")
        cluster = stack.enter_context(mock.cluster(spawn))
        cluster.reset()
        cluster.add_vms(arguments.vms - 2)
        benchmark(programs, arguments.runs)


if __name__ == "__main__":
    main()
