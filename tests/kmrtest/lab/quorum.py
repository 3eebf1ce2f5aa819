# SPDX-License-Identifier: GPL-2.0-or-later
"""Provides corosync's quorum device and SBD to a lab with two hosts."""

from kmrtest.lab import base, net


def _unpacked(directory, name):
    # The import needs pytest, which would slow down each start of the PDU.
    from kmrtest.component import unpacked_program
    return str(unpacked_program(f"{directory}/{name}", name))


def programs(options):
    """Returns the paths of the programs that node/setup installs, or ""."""
    return {"qdevice": _unpacked("usr/sbin", "corosync-qdevice")
            if options.qdevice else "",
            "sbd": _unpacked("usr/sbin", "sbd") if options.sbd else ""}


def start_qnetd():
    """Runs the quorum device's server at the storage server's address."""
    base.start("qnetd", net.namespace("storage") + [
        _unpacked("usr/bin", "corosync-qnetd"), "-4", "-f", "-s", "off", "-S",
        f"lock_file={base.RUN}/qnetd.lock,"
        f"local_socket_file={base.RUN}/qnetd.socket"])
