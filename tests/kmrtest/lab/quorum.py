# SPDX-License-Identifier: GPL-2.0-or-later
"""Provides corosync's quorum device and SBD to a lab with two hosts."""

import os
from pathlib import Path

from kmrtest import build
from kmrtest.lab import base, net

# The quorum device expects these nicknames. A client has its cluster's name.
CERTIFICATES = {"QNetd Cert": "Qnetd Server", "Cluster Cert": "kemari"}


def _unpacked(path, package=None):
    # The import needs pytest, which would slow down each start of the PDU.
    from kmrtest.component import unpacked_program
    return str(unpacked_program(path, package or Path(path).name))


def _certificates():
    """Returns one NSS database for the quorum device's server and clients."""
    path = build.CACHE / "qdevice-nssdb"
    if not path.is_dir():
        certutil = _unpacked("usr/bin/certutil", "libnss3-tools")
        with build.making(path) as database:
            database.mkdir()
            noise = database.with_name("noise")
            noise.write_bytes(os.urandom(64))
            base.run([certutil, "-d", database, "-N", "--empty-password"])
            for serial, (nickname, name) in enumerate(CERTIFICATES.items(), 1):
                base.run([certutil, "-d", database, "-S", "-x", "-n", nickname,
                          "-s", f"CN={name}", "-t", "CT,,", "-v", "600",
                          "-m", str(serial), "-z", noise])
    return str(path)


def files(options):
    """Returns the paths of what node/setup installs, or ""."""
    return {"qdevice": _unpacked("usr/sbin/corosync-qdevice")
            if options.qdevice else "",
            "qdevice_nssdb": _certificates() if options.qdevice else "",
            "sbd": _unpacked("usr/sbin/sbd") if options.sbd else ""}


def start_qnetd():
    """Runs the quorum device's server at the storage server's address."""
    base.start("qnetd", net.namespace("storage") + [
        _unpacked("usr/bin/corosync-qnetd"), "-4", "-f", "-s", "req", "-S",
        f"nss_db_dir={_certificates()},lock_file={base.RUN}/qnetd.lock,"
        f"local_socket_file={base.RUN}/qnetd.socket"])
