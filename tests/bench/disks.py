# SPDX-License-Identifier: GPL-2.0-or-later
"""Compares replicated disks with a shared disk, and with qemu-img convert."""

import os
import statistics
import tempfile
import time

from bench.common import argument_parser, use_tls
from kmrtest import build
from kmrtest.engine import image
from kmrtest.engine.qtest import Launcher, poll
from kmrtest.engine.replicated import MIB, Node, Vm, fill

WRITE_S = 3
COPY_MIB = 512
INTERVAL_MS = 100  # kemarid's


class EncryptedVm(Vm):
    def migrate(self):
        use_tls(self.primary.qemu.directory, self.primary.machine,
                self.standby.machine)
        super().migrate()


class Host(Node):
    """Its QEMU runs the test workload, with one writer."""

    def __init__(self, qemu, name, noise):
        super().__init__(qemu, name, 64 * MIB)
        self.noise = noise

    def start(self, *more):
        guest = build.guest()
        self.machine = self.qemu.start(
            "-M", "q35", "-m", "256", "-kernel", guest / "vmlinuz",
            "-initrd", guest / "initrd", "-append",
            "console=ttyS0 quiet no_timer_check workload.disk=/dev/vda "
            f"workload.writers=1 workload.random_data={self.noise:d}",
            "-blockdev", f"file,node-name=d,filename={self.path},"
            "cache.direct=on", "-device", "virtio-blk-pci,id=vda,drive=d",
            *more)

    def counts(self):
        """Returns the guest's writes, the stream's bytes, and the time."""
        stats = self.machine.command("query-blockstats")[0]["stats"]
        return (stats["wr_operations"], self.machine.kemari()["bytes"],
                time.monotonic())


class Guest(EncryptedVm):
    def reset(self):
        poll("the guest to write", lambda: self.primary.counts()[0] > 100)


def writes(qemu, replicated, noise):
    """Returns the writes per second, and the stream's bytes per write."""
    a, b = Host(qemu, "a", noise), Host(qemu, "b", noise)
    if not replicated:
        a.data_id = b.data_id = None
        b.path = a.path
    Guest(a).protect(b, interval_ms=INTERVAL_MS)
    time.sleep(1)
    before = a.counts()
    time.sleep(WRITE_S)
    count, size, seconds = (new - old for new, old in zip(a.counts(), before))
    qemu.close()
    return count / seconds, size / count


def copies(qemu):
    """Returns the MiB/s of the first sync and of qemu-img. Both flush."""
    a, b = Node(qemu, "a", COPY_MIB * MIB), Node(qemu, "b", COPY_MIB * MIB)
    fill(a, 0, COPY_MIB * MIB)
    os.sync()
    began = time.monotonic()
    image.run("qemu-img", "convert", "-n", "-t", "none", "-T", "none", "-f",
              "raw", "-O", "raw", a.path, b.path)
    convert_s = time.monotonic() - began
    b = Node(qemu, "b", COPY_MIB * MIB)
    os.sync()
    for node in a, b:
        node.protocol += ",cache.direct=on"
    vm = EncryptedVm(a)
    a.machine.command("migrate-set-parameters", max_bandwidth=0)
    vm.start_sync(b, interval_ms=INTERVAL_MS)
    began = time.monotonic()
    vm.confirm()
    ours_s = time.monotonic() - began
    vm.assert_in_sync()
    qemu.close()
    return COPY_MIB / ours_s, COPY_MIB / convert_s


def main():
    parser = argument_parser("disks", __doc__)
    parser.add_argument("--runs", type=int, default=10)
    parser.add_argument("--directory", help="for the images")
    arguments = parser.parse_args()
    runs = []
    for number in range(arguments.runs):
        with tempfile.TemporaryDirectory(prefix="kemari-disks-",
                                         dir=arguments.directory) as directory:
            qemu = Launcher(build.emulator(), directory)
            try:
                runs.append([figures for noise in (False, True) for figures in
                             zip(writes(qemu, True, noise),
                                 writes(qemu, False, noise))] + [copies(qemu)])
            finally:
                qemu.close()
        print(f"# {number + 1} of {arguments.runs}", flush=True)
    for title, pairs in zip(("O_DSYNC writes/s, replicated and shared",
                             "stream bytes/write, replicated and shared",
                             "random data: O_DSYNC writes/s",
                             "random data: stream bytes/write",
                             "MiB/s, first copy and qemu-img convert"),
                            zip(*runs)):
        ratios = [one / other for one, other in pairs]
        one, other = map(statistics.median, zip(*pairs))
        print(f"{title}: {one:.0f} and {other:.0f}; ratio "
              f"{statistics.median(ratios):.2f} "
              f"({min(ratios):.2f} to {max(ratios):.2f})")


if __name__ == "__main__":
    main()
