# SPDX-License-Identifier: GPL-2.0-or-later
"""Measures nginx's reply time in a cluster, on virt-install's default machine.

One client sends a request every 10 ms on average. The VM is protected and
unprotected in turns. The cluster has its default settings.
"""

import os
import random
import re
import shlex
import socket
import statistics
import time

from bench.common import argument_parser, percentile
from bench.modes import ANSWER_S, Shared
from bench.workloads import receive
from kmrtest import build
from kmrtest.engine import network
from kmrtest.lab import base, cluster, disks, pair, postgres
from kmrtest.wait import wait_for

IMAGE = f"{disks.IMAGE_DIR}/vm0.qcow2"
QEMU_LOG = "/var/log/libvirt/qemu/vm0.log"
BOOT_S = 600
SETTLE_S = 2  # Pacemaker is busy for a moment after each change.
PAUSE_S = 0.01  # A fixed pause would lock onto the heartbeats of 10 ms.
REQUEST = b"GET / HTTP/1.1\r\nHost: guest\r\n\r\n"
REQUESTS_MAX = 999  # nginx closes a connection after 1,000.


def kemarictl(command):
    pair.assert_kemarictl("node1", command, 0)


def ask(seconds):
    """Returns the reply times on one connection, in milliseconds."""
    with network.namespace(base.pid_of("client")):
        link = socket.create_connection((postgres.ADDRESS, 80), ANSWER_S)
    times = []
    end = time.monotonic() + seconds
    with link:
        while (began := time.monotonic()) < end and len(times) < REQUESTS_MAX:
            link.sendall(REQUEST)
            answer = b""
            while not answer.endswith(b"</html>\n"):
                answer += receive(link)
            times.append((time.monotonic() - began) * 1000)
            time.sleep(random.uniform(0, 2 * PAUSE_S))
    return times


def define(guest, unit, options):
    """Debian 12's osinfo-db knows only Debian 11. The disk has no loader."""
    pair.on("node1", "mkdir", "-p", disks.IMAGE_DIR)
    pair.on("node1", "qemu-img", "convert", "-O", "qcow2", f"{guest}/disk",
            IMAGE)
    pair.shell(
        "node1", "virt-install --print-xml --import --name vm0 "
        f"--osinfo debian11 --virt-type qemu --disk {IMAGE} "
        "--network bridge=br-guest "
        f"--boot kernel={guest}/vmlinuz,initrd={guest}/initrd,"
        f"kernel_args='{postgres.CMDLINE} quiet systemd.wants={unit}' "
        f"{shlex.join(options)} >/run/vm.xml; virsh define /run/vm.xml")


def boot(guest, options):
    define(guest, "nginx.service", options)
    # Without virtio-vga, virt-install chooses QXL, which has to become VGA.
    kemarictl("adopt vm0 --allow-guest-changes")
    kemarictl("unprotect vm0 --for=1h")
    wait_for("the end of the boot", postgres.is_up, BOOT_S, 2)
    ask(5)  # TCG translates the code of a request.


def standby():
    """Returns the instance that protects the guest, or None."""
    now = pair.qmp("node1", "query-kemari")
    return now["peer"] if now["state"] == "protected" else None


def sample(seconds, protected):
    kemarictl("protect vm0" if protected else "unprotect vm0 --for=1h")
    ask(SETTLE_S)
    before = standby()
    times = ask(seconds)
    if standby() != before or bool(before) != protected:
        raise base.LabError("the pair has changed during a sample")
    return times


def checkpoints(seconds):
    """Returns the medians of the traced checkpoints of a protected VM."""
    def trace(state):
        for name in Shared.trace:
            pair.on("node1", "virsh", "qemu-monitor-command", "--hmp", "vm0",
                    f"trace-event {name} {state}")

    log = disks.live_path("node1", QEMU_LOG)
    start = log.stat().st_size
    trace("on")
    ask(seconds)
    trace("off")
    text = log.read_bytes()[start:].decode()
    values = {}
    for steps in Shared.read_trace(text):
        for step, us in steps.items():
            values.setdefault(f"{step} (us)", []).append(us)
    for unit in "pages", "bytes of devices":
        values[unit] = list(map(int, re.findall(rf"(\d+) {unit}", text)))
    return {name: statistics.median(each) for name, each in values.items()}


def summary(times):
    return (f"median {percentile(times, 50):.2f} ms, 99th percentile "
            f"{percentile(times, 99):.2f} ms, of {len(times)} replies")


def measure(rounds, seconds):
    pooled = {"unprotected": [], "protected": []}
    for number in range(1, rounds + 1):
        for mode, all_times in pooled.items():
            times = sample(seconds, mode == "protected")
            all_times += times
            print(f"round {number}, {mode}: {summary(times)}")
    for mode, times in pooled.items():
        print(f"{mode}: {summary(times)}")
    print("the medians of the checkpoints:")
    for name, value in checkpoints(seconds).items():
        print(f"  {name:24}{value:8.0f}")


def main():
    parser = argument_parser("latency", __doc__)
    add = parser.add_argument
    add("--rounds", type=int, default=3, help="default: 3")
    add("--seconds", type=float, default=5, help="of a sample; default: 5")
    add("--release", action="store_true",
        help="measure the last release in place of this build")
    add("options", nargs="*", help="for virt-install, after --")
    arguments = parser.parse_args()
    guest = postgres.guest()
    if arguments.release:
        os.environ.update(KEMARI_STAGE=str(build.release_stage()),
                          KEMARI_QEMU=build.release_emulator())
    cluster.check_free()
    try:
        cluster.up()
        boot(guest, arguments.options)
        measure(arguments.rounds, arguments.seconds)
    finally:
        cluster.down()


if __name__ == "__main__":
    main()
