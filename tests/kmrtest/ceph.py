# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs Debian's Ceph, with cephx: one monitor, and one OSD in memory."""

import base64
import contextlib
import itertools
import json
import os
import signal
import struct
import subprocess
import tempfile
import uuid
from pathlib import Path

from kmrtest.component import run, unpacked_packages

PORT = 6789
POOL = "vms"
# All users have this AES key. Its header is the type, the time and the length.
KEY = base64.b64encode(struct.pack("<HQH", 1, 0, 16) + os.urandom(16)).decode()
USERS = {
    "mon.": {"mon": "allow *"},
    "client.admin": {"mon": "allow *", "osd": "allow *"},
    "osd.0": {"mon": "allow profile osd", "osd": "allow *"},
    "client.libvirt": {"mon": "profile rbd", "osd": f"profile rbd pool={POOL}"},
    "client.weak": {"mon": "allow r", "osd": f"profile rbd pool={POOL}"}}
# These are arguments of QEMU.
SECRET = "-object", f"secret,id=ceph,format=base64,data={KEY}"
FENCING = "-global", "migration.x-kemari-fence-rbd=on"


def unpack():
    """Returns the directory with Ceph. The first call needs the network."""
    return unpacked_packages(
        "ceph-base", "ceph-common", "ceph-mon", "ceph-osd", "python3-rados",
        "python3-ceph-argparse", "libboost-context1.74.0", "libfuse2",
        "libgoogle-perftools4", "libleveldb1d", "liblua5.3-0", "libsnappy1v5",
        "libtcmalloc-minimal4", "python3-prettytable", "python3-wcwidth")


class Cluster(contextlib.ExitStack):
    """Listens at `address`. Each program runs through the command `wrapper`."""

    def __init__(self, logs, address="127.0.0.1", wrapper=()):
        super().__init__()
        self.address = address
        self._logs = Path(logs)
        self._images = itertools.count()
        self._data = Path(self.enter_context(tempfile.TemporaryDirectory()))
        root = unpack()
        self._libraries = root / "usr/lib/x86_64-linux-gnu"
        self._prefix = [
            *wrapper, "env", f"PATH={root}/usr/bin:/usr/bin",
            f"LD_LIBRARY_PATH={self._libraries}:{root}/lib/x86_64-linux-gnu",
            f"PYTHONPATH={root}/usr/lib/python3/dist-packages",
            f"CEPH_CONF={self._data}/ceph.conf"]
        try:
            self._configure()
            self._boot()
        except BaseException:
            self.close()
            raise

    def _configure(self):
        data, address = self._data, self.address
        settings = dict(
            fsid=uuid.uuid4(), public_addr=address,
            mon_host=f"[v2:{address}:3300,v1:{address}:{PORT}]",
            keyring=data / "keyring", run_dir=data, crash_dir=data,
            mon_data=data / "mon", osd_data=data / "osd", log_to_file=False,
            mon_cluster_log_to_file=False, mon_data_avail_crit=0,
            plugin_dir=self._libraries / "ceph",
            erasure_code_dir=self._libraries / "ceph/erasure-code",
            osd_class_dir=self._libraries / "rados-classes",
            osd_objectstore="memstore", memstore_device_bytes=4 << 30,
            osd_pool_default_size=1, osd_crush_chooseleaf_type=0)
        (data / "ceph.conf").write_text("[global]\n" + "".join(
            f"{name} = {value}\n" for name, value in settings.items()))
        (data / "keyring").write_text("".join(
            f"[{user}]\nkey = {KEY}\n" + "".join(
                f'caps {name} = "{value}"\n' for name, value in caps.items())
            for user, caps in USERS.items()))

    def _start(self, daemon, name, *mkfs_options):
        (self._data / daemon).mkdir()
        command = f"ceph-{daemon}", "--id", name
        self.run(*command, "--mkfs", *mkfs_options)
        with open(self._logs / f"ceph-{daemon}.log", "w") as log:
            process = self.enter_context(subprocess.Popen(
                [*self._prefix, *command, "-d"], stdin=subprocess.DEVNULL,
                stdout=log, stderr=log))
        self.callback(process.kill)
        return process

    def _boot(self):
        self._monitor = self._start("mon", "a")
        osd = str(uuid.uuid4())
        self.run("ceph", "osd", "create", osd)
        self._start("osd", "0", "--osd-uuid", osd)
        self.run("ceph", "osd", "pool", "create", POOL, 4)

    def run(self, *command, **options):
        return run(*self._prefix, *command, timeout=120, **options)

    def create_image(self, mib, *options):
        """Returns the name of a new image in POOL."""
        name = f"image{next(self._images)}"
        self.run("rbd", "create", "--size", mib, *options, f"{POOL}/{name}")
        return name

    def blocklist(self):
        """Returns the time of expiry, as text, of each blocklisted address."""
        return json.loads(self.run("ceph", "osd", "dump", "--format=json",
                                   stderr=None))["blocklist"]

    @contextlib.contextmanager
    def frozen_monitor(self):
        self._monitor.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._monitor.send_signal(signal.SIGCONT)

    def node(self, name, image, user="libvirt"):
        """Returns the options of QEMU's -blockdev, which also need SECRET."""
        return (f"driver=rbd,node-name={name},pool={POOL},image={image},"
                f"server.0.host={self.address},server.0.port={PORT},"
                f"user={user},key-secret=ceph,cache.direct=on")
