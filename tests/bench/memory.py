# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures the time without protection of a guest whose memory is full."""

import collections
import contextlib
import statistics
import tempfile
import time

from bench.common import argument_parser, run, use_tls
from bench.disks import INTERVAL_MS
from kmrtest import build
from kmrtest.engine.kept import FREE, KeepingNode, KeepingVm
from kmrtest.engine.qtest import INCOMING, QTEST, TIMEOUT_S, Launcher
from kmrtest.engine.replicated import MIB
from kmrtest.engine.tls import Keys
from kmrtest.wait import wait_for

CHANNELS = 1, 2, 4
CHANGED_MIB = 16  # after each event


@contextlib.contextmanager
def launcher(emulator):
    with tempfile.TemporaryDirectory() as path, \
            contextlib.closing(Launcher(emulator, path)) as qemu:
        yield qemu


@contextlib.contextmanager
def guest(emulator, mib):
    """Yields an unprotected VM, and another node."""
    with launcher(emulator) as qemu:
        a, b = (KeepingNode(qemu, name, mib) for name in "ab")
        vm = KeepingVm(a)
        vm.keys = Keys("psk", qemu.path("psk"))
        a.fill_memory()
        yield vm, b
        for node in a, b:
            node.ram.close()


def migrate(vm, node, channels):
    """Returns the seconds of an ordinary migration, with QEMU's start."""
    began = time.monotonic()
    source, target = vm.primary.machine, node.start(*INCOMING)
    use_tls(node.qemu.directory, source, target)
    for machine, command in (target, "migrate-incoming"), (source, "migrate"):
        machine.command("migrate-set-capabilities", capabilities=[
            {"capability": "multifd", "state": channels > 1}])
        machine.command("migrate-set-parameters", max_bandwidth=0,
                        multifd_channels=channels)
        machine.command(command, uri="unix:" + node.qemu.path("stream"))
    wait_for("the migration", lambda: target.run_state() == "running",
             TIMEOUT_S, 0.05)
    return time.monotonic() - began


def protect(vm, node, channels):
    """Returns the seconds until the VM is protected, with QEMU's start."""
    vm.primary.machine.command("migrate-set-parameters", max_bandwidth=0)
    began = time.monotonic()
    vm.protect(node, sync_channels=channels, interval_ms=INTERVAL_MS)
    return time.monotonic() - began


def measure_full_copies(stock, mib, runs):
    """Returns Kemari's best time, and its number of channels."""
    seconds = collections.defaultdict(list)
    for channels in CHANNELS * runs:
        for emulator, copy in (stock, migrate), (build.emulator(), protect):
            with guest(emulator, mib) as (vm, node):
                seconds[copy, channels].append(copy(vm, node, channels))
    median = {key: statistics.median(each) for key, each in seconds.items()}
    for channels in CHANNELS:
        print(f"full copy, {channels} channels: stock QEMU "
              f"{median[migrate, channels]:.2f} s, Kemari "
              f"{median[protect, channels]:.2f} s")
    theirs, ours = (min((median[copy, each], each) for each in CHANNELS)
                    for copy in (migrate, protect))
    print(f"Kemari's best speed over stock QEMU's: {theirs[0] / ours[0]:.2f}")
    return ours


def measure_kept_memory(mib, full_s, channels):
    with guest(build.emulator(), mib) as (vm, node):
        nodes = {vm.primary, node}
        protect(vm, node, channels)
        for byte, event in enumerate((vm.hand_over, vm.lose_standby,
                                      vm.supersede, vm.fail_over), 1):
            event()
            vm.primary.bus("memset", FREE, CHANGED_MIB * MIB, byte)
            seconds = protect(vm, *nodes - {vm.primary}, channels)
            print(f"kept memory after {event.__name__}: unprotected for "
                  f"{seconds:.2f} s ({seconds / full_s:.2f} of a full copy), "
                  f"sent {vm.sent_bytes() / (mib * MIB):.1%}")
        vm.assert_equal()


def measure_exit(mib):
    """A takeover after a crash of QEMU waits for this."""
    for switch in "off", "on":
        with launcher(build.emulator()) as qemu:
            machine = qemu.start(*QTEST, "-m", str(mib), "-mem-prealloc",
                                 "-run-with", f"async-teardown={switch}")
            machine.run_state()  # The memory is allocated when this returns.
            began = time.monotonic()
            machine.kill()
            print(f"exit with async-teardown={switch}: "
                  f"{(time.monotonic() - began) * 1000:.0f} ms")


def main():
    parser = argument_parser("memory", __doc__)
    parser.add_argument("--mib", type=int, default=4096, help="default: 4096")
    parser.add_argument("--runs", type=int, default=3, help="default: 3")
    parser.add_argument("--stock", metavar="PATH",
                        help="an unpatched QEMU; by default, one is built")
    arguments = parser.parse_args()
    stock = arguments.stock or run(build.TOP / "qemu-patches/build",
                                   "--pristine").splitlines()[-1]
    best = measure_full_copies(stock, arguments.mib, arguments.runs)
    measure_kept_memory(arguments.mib, *best)
    measure_exit(arguments.mib)


if __name__ == "__main__":
    main()
