# SPDX-License-Identifier: GPL-2.0-or-later
"""Generates TLS credentials for the replication stream."""

import os
import secrets
import struct
import subprocess

USER = "kemari"
NAME = "127.0.0.1"
# With a pre-shared key GnuTLS prefers ChaCha20. AES-NI is ten times as fast.
PSK_PRIORITY = "NORMAL:-CHACHA20-POLY1305"
KINDS = ("psk", "x509")
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
RECORD_HEADER = struct.Struct(">3xH")  # RFC 8446, section 5.1


def count_records(stream):
    at = records = 0
    while at + RECORD_HEADER.size <= len(stream):
        at += RECORD_HEADER.size + RECORD_HEADER.unpack_from(stream, at)[0]
        records += 1
    return records


def openssl(directory, *arguments):
    subprocess.run(("openssl",) + arguments, cwd=directory, check=True,
                   stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                   stderr=subprocess.DEVNULL)


def make_psk(directory):
    path = os.path.join(directory, "keys.psk")
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
        file.write(f"{USER}:{secrets.token_hex(32)}\n")


def make_authority(directory):
    openssl(directory, "req", "-x509", *NEW_KEY, "-subj",
            "/CN=kemari test authority",
            "-addext", "keyUsage=critical,keyCertSign,digitalSignature",
            "-days", "2", "-keyout", "ca-key.pem", "-out", "ca-cert.pem")


def make_x509(directory, address=NAME, authority=None):
    """Issues a server and a client certificate for `address`.

    `authority` is the directory of the CA. By default a new CA is made.
    """
    if not authority:
        make_authority(directory)
        authority = directory
    for kind in ("server", "client"):
        with open(os.path.join(directory, "ext"), "w") as file:
            file.write("basicConstraints=critical,CA:FALSE\n"
                       "keyUsage=critical,digitalSignature\n"
                       f"extendedKeyUsage={kind}Auth\n"
                       f"subjectAltName=IP:{address}\n")
        openssl(directory, "req", "-new", *NEW_KEY, "-subj",
                f"/CN=kemari {kind}", "-keyout", f"{kind}-key.pem",
                "-out", "csr")
        openssl(directory, "x509", "-req", "-in", "csr", "-days", "2",
                "-CA", os.path.join(authority, "ca-cert.pem"),
                "-CAkey", os.path.join(authority, "ca-key.pem"),
                "-CAcreateserial", "-extfile", "ext",
                "-out", f"{kind}-cert.pem")


class Keys:
    """The credentials that both sides of a pair share."""

    def __init__(self, kind, directory):
        self.kind = kind
        self.directory = directory
        os.mkdir(directory)
        {"psk": make_psk, "x509": make_x509}[kind](directory)

    def use(self, machine, endpoint):
        """Makes the next stream of `machine` use TLS.

        `endpoint` is "server" on the standby, and "client" on the primary.
        """
        machine.command("migrate-set-parameters",
                        tls_creds=self.add(machine, endpoint))

    def add(self, machine, endpoint):
        """Returns the ID of these credentials in `machine`."""
        name = f"{os.path.basename(self.directory)}-{endpoint}"
        objects = machine.command("qom-list", path="/objects")
        if not any(each["name"] == name for each in objects):
            more = {}
            if self.kind == "psk":
                more["priority"] = PSK_PRIORITY
                if endpoint == "client":
                    more["username"] = USER
            machine.command("object-add", id=name, endpoint=endpoint,
                            qom_type=f"tls-creds-{self.kind}",
                            dir=self.directory, **more)
        return name
