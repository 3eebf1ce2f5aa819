# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs Debian's Ceph, with cephx: its OSDs keep their data in memory."""

import base64
import contextlib
import itertools
import json
import os
import re
import signal
import struct
import subprocess
import tempfile
import uuid
from pathlib import Path

from kmrtest.component import run, unpacked_packages
from kmrtest.wait import wait_for

PORT = 6789
POOL = "vms"
# All users have this AES key. Its header is the type, the time and the length.
KEY = base64.b64encode(struct.pack("<HQH", 1, 0, 16) + os.urandom(16)).decode()
USERS = {
    "mon.": {"mon": "allow *"},
    "client.admin": {"mon": "allow *", "osd": "allow *", "mds": "allow *"},
    "mds.a": {"mon": "allow profile mds", "osd": "allow *", "mds": "allow"},
    **{f"osd.{number}": {"mon": "allow profile osd", "osd": "allow *"}
       for number in range(3)},
    "client.libvirt": {"mon": "profile rbd", "osd": f"profile rbd pool={POOL}"},
    "client.weak": {"mon": "allow r", "osd": f"profile rbd pool={POOL}"}}
# These are arguments of QEMU.
SECRET = "-object", f"secret,id=ceph,format=base64,data={KEY}"
FENCING = "-global", "migration.x-kemari-fence-rbd=on"
SECRET_UUID = "5e1a7c52-90d4-4b7e-8a55-3c2f6d1b0e47"


def define_secret(private="yes"):
    """Returns a script. libvirt reveals a private secret only to QEMU."""
    return f"""
        echo "<secret private='{private}'><uuid>{SECRET_UUID}</uuid>
            <usage type='ceph'><name>libvirt</name></usage></secret>" |
            virsh secret-define /dev/stdin &&
        virsh secret-set-value {SECRET_UUID} {KEY} && sync"""


def unpack():
    """Returns the directory with Ceph. The first call needs the network."""
    return unpacked_packages(
        "ceph-base", "ceph-common", "ceph-mds", "ceph-mon", "ceph-osd",
        "python3-rados", "python3-ceph-argparse", "libboost-context1.74.0",
        "libfmt9", "libfuse2", "libgoogle-perftools4", "libleveldb1d",
        "liblua5.3-0", "libsnappy1v5", "libtcmalloc-minimal4",
        "python3-prettytable", "python3-wcwidth")


class Cluster(contextlib.ExitStack):
    """Listens at `address`. Each program runs through the command `wrapper`.

    It has `size` monitors, OSDs and copies of each object; at most three.
    If `wrapper` enters a host with its own Ceph, `installed` is a directory
    that the host shares with this machine.
    """

    def __init__(self, logs, address="127.0.0.1", wrapper=(), size=1,
                 installed=None):
        super().__init__()
        self.address = address
        self.daemons = {}  # The keys are names such as "osd.0".
        self._numbers = range(size)
        self._logs = Path(logs)
        self._images = itertools.count()
        self._data = Path(self.enter_context(
            tempfile.TemporaryDirectory(dir=installed)))
        root = Path("/") if installed else unpack()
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

    def _monitor_address(self, number):
        return (f"[v2:{self.address}:{3300 + number},"
                f"v1:{self.address}:{PORT + number}]")

    def _configure(self):
        data, fsid = self._data, uuid.uuid4()
        settings = dict(
            fsid=fsid, public_addr=self.address,
            mon_host=",".join(map(self._monitor_address, self._numbers)),
            keyring=data / "keyring", run_dir=data, crash_dir=data,
            mon_data=data / "$name", osd_data=data / "$name",
            mds_data=data / "$name", log_to_file=False,
            mon_cluster_log_to_file=False, mon_data_avail_crit=0,
            plugin_dir=self._libraries / "ceph",
            erasure_code_dir=self._libraries / "ceph/erasure-code",
            osd_class_dir=self._libraries / "rados-classes",
            osd_objectstore="memstore", memstore_device_bytes=4 << 30,
            osd_pool_default_size=len(self._numbers),
            osd_crush_chooseleaf_type=0)
        (data / "ceph.conf").write_text("[global]\n" + "".join(
            f"{name} = {value}\n" for name, value in settings.items()))
        (data / "keyring").write_text("".join(
            f"[{user}]\nkey = {KEY}\n" + "".join(
                f'caps {name} = "{value}"\n' for name, value in caps.items())
            for user, caps in USERS.items()))
        self.run("monmaptool", "--create", "--fsid", fsid, *(
            word for number in self._numbers
            for word in ("--addv", number, self._monitor_address(number))),
            data / "monmap")

    def _start(self, daemon, number, *mkfs_options):
        name = f"{daemon}.{number}"
        (self._data / name).mkdir()
        command = f"ceph-{daemon}", "--id", str(number)
        if mkfs_options:
            self.run(*command, "--mkfs", *mkfs_options)
        with open(self._logs / f"ceph-{name}.log", "w") as log:
            process = self.enter_context(subprocess.Popen(
                [*self._prefix, *command, "-d"], stdin=subprocess.DEVNULL,
                stdout=log, stderr=log))
        self.callback(process.kill)
        self.daemons[name] = process

    def _boot(self):
        for number in self._numbers:
            self._start("mon", number, "--monmap", self._data / "monmap")
        for number in self._numbers:
            osd = str(uuid.uuid4())
            self.run("ceph", "osd", "create", osd)
            self._start("osd", number, "--osd-uuid", osd)
        self.run("ceph", "osd", "pool", "create", POOL, 4)

    def run(self, *command, **options):
        return run(*self._prefix, *command, timeout=120, **options)

    def create_image(self, mib, *options):
        """Returns the name of a new image in POOL."""
        name = f"image{next(self._images)}"
        self.run("rbd", "create", "--size", mib, *options, f"{POOL}/{name}")
        return name

    def new_source(self, mib):
        """Returns libvirt's XML of a new image. It needs define_secret()."""
        return (
            f"<source protocol='rbd' name='{POOL}/{self.create_image(mib)}'>"
            f"<host name='{self.address}' port='{PORT}'/>"
            "<auth username='libvirt'>"
            f"<secret type='ceph' uuid='{SECRET_UUID}'/></auth></source>")

    def move_disk(self, xml):
        """Returns the lab's domain with a new image in place of NBD."""
        return re.sub("(?s)<source protocol.*?</source>", self.new_source(64),
                      xml)

    def create_file_system(self):
        for pool in "metadata", "data":
            self.run("ceph", "osd", "pool", "create", pool, 4)
        self.run("ceph", "fs", "new", "cephfs", "metadata", "data")
        self._start("mds", "a")
        wait_for("CephFS", lambda: "up:active" in self.run(
            "ceph", "mds", "stat"), 120, 1)

    def blocklist(self):
        """Returns the time of expiry, as text, of each blocklisted address."""
        return json.loads(self.run("ceph", "osd", "dump", "--format=json",
                                   stderr=None))["blocklist"]

    @contextlib.contextmanager
    def frozen_monitor(self):
        self.daemons["mon.0"].send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.daemons["mon.0"].send_signal(signal.SIGCONT)

    def node(self, name, image, user="libvirt"):
        """Returns the options of QEMU's -blockdev, which also need SECRET."""
        return (f"driver=rbd,node-name={name},pool={POOL},image={image},"
                f"server.0.host={self.address},server.0.port={PORT},"
                f"user={user},key-secret=ceph,cache.direct=on")
