# SPDX-License-Identifier: GPL-2.0-or-later
"""Counts the link's bytes for each byte of bulk I/O, beside the last release.

The Debian guest has 1 GiB, a replicated disk and TLS. The link is shaped, and
the count includes both of its directions and all headers.
"""

import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
import typing
from pathlib import Path

from bench import modes
from bench.common import argument_parser, run
from kmrtest import build
from kmrtest.engine import network
from kmrtest.engine.qtest import FIRMWARE

MIB = 1 << 20
LONG_S = 900
UPLOAD_PORT = 9000
FILES = "buffered", "direct", "reused", "download", "source"
CMDLINE = ("rdinit=/link-init console=ttyS0 quiet no_timer_check "
           "cryptomgr.notests panic=-1")
# udev and systemd would take minutes under emulation, and add their own load.
INIT = f"""#!/busybox sh
/busybox mkdir -p /dev /root
/busybox mount -t devtmpfs dev /dev
/sbin/modprobe -a virtio_pci virtio_blk ext4
until /busybox mount -t ext4 -o ro /dev/vda /root; do /busybox sleep 1; done
/busybox mount --move /dev /root/dev
/busybox mount -t proc proc /root/proc
for name in dev/shm run var/lib/nginx var/log/nginx; do
    /busybox mkdir -p /root/$name
    /busybox mount -t tmpfs tmpfs /root/$name
done
/busybox cp /busybox /root/run
export PATH=/usr/sbin:/usr/bin
exec /busybox chroot /root /bin/bash -c 'modprobe virtio_net
    ip address add {network.GUEST_IP}/24 dev eth0; ip link set eth0 up; nginx
    exec /run/busybox nc -ll -p {modes.SHELL_PORT} -e /bin/bash'
"""
DROP_CACHES = "sync; echo 1 >/proc/sys/vm/drop_caches"
# The programs are read again before the count begins.
WARM_UP = ("cat /dev/null; dd status=none count=0 </dev/null; cp --version; "
           "tar --version; stat .; rm -f none")


class Sample(typing.NamedTuple):
    ratio: float  # link bytes for each byte
    mib_s: float


def make_initrd(directory, debian):
    """Returns Debian's initrd, with BusyBox and INIT."""
    root, path = Path(directory, "initrd.d"), Path(directory, "initrd")
    root.mkdir()
    shutil.copy("/bin/busybox", root)
    (root / "link-init").write_text(INIT)
    (root / "link-init").chmod(0o755)
    ours = subprocess.check_output(["cpio", "--quiet", "-o", "-H", "newc"],
                                   input=b"busybox\nlink-init\n", cwd=root)
    path.write_bytes(ours + Path(debian, "initrd").read_bytes())
    return str(path)


def make_disk(directory, debian, mib):
    """Returns an image with the files that the workloads read."""
    path = directory + "/data"
    with tempfile.TemporaryDirectory(dir=directory) as files:
        for name in FILES:
            Path(files, name).write_bytes(os.urandom(mib * MIB))
        run("debugfs", "-R", f"rdump /usr/include /usr/lib/postgresql {files}",
            debian + "/disk")
        run("mke2fs", "-qF", "-t", "ext4", "-b", "4096", "-d", files, "-E",
            "lazy_itable_init=0,lazy_journal_init=0,root_owner=0:0", path,
            f"{mib * 10 + 256}M")
    return path


class Saved:
    """The guest after its boot. Its writable disk is not mounted yet."""

    def __init__(self, directory, debian, options):
        self.directory = directory
        self.arguments = [
            "-nodefaults", "-display", "none", *FIRMWARE, "-M", "pc",
            "-name", "link,debug-threads=on", "-accel", options.accel,
            "-m", "1G", "-kernel", debian + "/vmlinuz",
            "-initrd", make_initrd(directory, debian), "-append", CMDLINE,
            "-blockdev", "file,node-name=root,read-only=on,cache.direct=on,"
                         f"filename={debian}/disk",
            "-device", "virtio-blk-pci,id=vda,drive=root",
            "-device", "virtio-blk-pci,id=vdb,drive=disk",
            "-device", "virtio-net-pci,netdev=net,romfile="]
        self.disk = make_disk(directory, debian, options.mib)
        self.state = directory + "/state"
        first = modes.Unprotected(self, build.release_emulator())
        first.primary = first.start(first.drive(self.disk), "-S")
        try:
            with first.running(LONG_S):
                first.execute(DROP_CACHES)
            first.migrate("file:" + self.state)
            modes.wait_migration(first.primary, "completed")
        finally:
            first.end()


class Guest(modes.Replicated):
    answer_s = LONG_S
    settings = {"timeout_ms": 60000}  # A busy machine must not end the pair.

    def settled_bytes(self):
        self.primary.wait_checkpoints(3, LONG_S)
        self.counts()  # This fails if the pair has ended.
        return modes.loopback_bytes()


def download(_, mib):
    with socket.create_connection((network.GUEST_IP, 80), LONG_S) as peer:
        peer.sendall(b"GET /download HTTP/1.0\r\n\r\n")
        size = sum(map(len, iter(lambda: peer.recv(MIB), b"")))
    if size < mib * MIB:
        sys.exit("link: the download is incomplete")


def upload(guest, mib):
    def serve():
        with listener, listener.accept()[0] as peer:
            peer.sendall(os.urandom(mib * MIB))

    listener = socket.create_server((network.CLIENT_IP, UPLOAD_PORT))
    threading.Thread(target=serve, daemon=True).start()
    guest.execute(
        f"cat </dev/tcp/{network.CLIENT_IP}/{UPLOAD_PORT} >upload && sync")


def archive(guest, _):
    """The engine is not tuned to this: files of all sizes, and not random."""
    return int(guest.execute("tar -cf archive include postgresql "
                             "&& sync && stat -c %s archive")[0])


def shell(command):
    def workload(guest, mib):
        guest.execute(command.format(mib=mib))
    return workload


DD = "dd status=none bs=1M count={mib}"
# A workload returns its bytes, unless it has moved as many MiB as it was told.
WORKLOADS = {
    "upload": upload,
    "write": shell(DD + " if=/dev/urandom of=written && sync"),
    "read": shell("cat buffered >/dev/null"),
    "direct-read": shell(
        "dd status=none bs={mib}M if=direct iflag=direct of=/dev/null"),
    "copy": shell("cp source copy && sync"),
    "zeroing": shell(DD + " if=/dev/zero of=/dev/shm/zero && rm /dev/shm/zero"),
    "reused-buffer": shell(DD + " if=reused iflag=direct of=/dev/null"),
    "download": download,
    "archive": archive}


def sample(guest, workload, mib):
    guest.execute(DROP_CACHES)
    guest.execute(WARM_UP)
    before, began = guest.settled_bytes(), time.monotonic()
    size = workload(guest, mib) or mib * MIB
    seconds = time.monotonic() - began
    return Sample((guest.settled_bytes() - before) / size, size / MIB / seconds)


def measure(saved, emulator, options):
    guest, samples = Guest(saved, emulator), {}
    guest.compressed = options.compress
    try:
        guest.begin()
        with guest.running(LONG_S):
            guest.execute("mount /dev/vdb /var/www/html && cd /var/www/html")
            for name in options.only:
                samples[name] = sample(guest, WORKLOADS[name], options.mib)
                print(f"{name}: {samples[name].ratio:.3f}", file=sys.stderr)
    finally:
        guest.end()
    return samples


def show(results):
    print("| workload |", " | ".join(
        f"{name}: link bytes | MiB/s" for name in results), "|")
    print("|---|" + "---|---|" * len(results))
    for workload in next(iter(results.values())):
        print(f"| {workload} |", " | ".join(
            f"{each[workload].ratio:.3f} | {each[workload].mib_s:.1f}"
            for each in results.values()), "|")


def main():
    parser = argument_parser("link", __doc__)
    add = parser.add_argument
    add("--mib", type=int, default=128, help="of each workload; default: 128")
    add("--only", nargs="+", choices=WORKLOADS, default=WORKLOADS,
        metavar="WORKLOAD", help=", ".join(WORKLOADS))
    add("--link-mbit", type=int, default=200, metavar="N",
        help="default: 200; 0 leaves the link as it is")
    add("--compress", action="store_true", help="use zstd")
    add("--alone", action="store_true", help="leave the last release out")
    add("--accel", default="tcg", help="default: tcg")
    add("--directory", metavar="DIR", help="for 5 GiB of images")
    add("--json", metavar="FILE", help="also write the results to this file")
    options = parser.parse_args()
    if not 1 <= options.mib <= 512 or options.link_mbit < 0:
        parser.error("--mib must be 1 to 512, and --link-mbit at least 0")
    # These may download, which the network namespace would prevent.
    debian = run(build.TESTS / "guest/debian").split()[-1]
    emulators = {"this build": build.emulator(),
                 build.RELEASE: build.release_emulator()}
    if options.alone:
        del emulators[build.RELEASE]
    with tempfile.TemporaryDirectory(dir=options.directory) as directory, \
            network.namespace():
        modes.make_network(options.link_mbit)
        saved = Saved(directory, debian, options)
        results = {name: measure(saved, emulator, options)
                   for name, emulator in emulators.items()}
    show(results)
    if options.json:
        with open(options.json, "w") as file:
            json.dump({name: {workload: each._asdict()
                              for workload, each in samples.items()}
                       for name, samples in results.items()}, file)


if __name__ == "__main__":
    main()
