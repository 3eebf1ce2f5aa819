# SPDX-License-Identifier: GPL-2.0-or-later
"""Builds the Debian packages, and clean Debian root directories."""

import os
import platform
import shutil
import subprocess
import tempfile
from pathlib import Path

from kmrtest import build


def local_release():
    return platform.freedesktop_os_release()["VERSION_CODENAME"]


def build_package(script, *options):
    """Runs a script of packaging/, and returns the path of its package."""
    return Path(subprocess.check_output(
        [build.TOP / "packaging" / script, *options], text=True).strip())


def packages(release):
    """Returns kemari and its QEMU: from $KEMARI_PACKAGES, or newly built."""
    if directory := os.environ.get("KEMARI_PACKAGES"):
        return sorted(Path(directory).glob("kemari*.deb"))
    options = [] if release == local_release() else ["--release", release]
    return [build_package(script, *options)
            for script in ("build", "build-qemu")]


def repack_emulator(program, release, version, directory):
    """Returns a package kemari-qemu-`release` around an existing `program`.

    It has the real maintainer scripts, and is made in a moment.
    """
    name = f"kemari-qemu-{release}"
    package = Path(directory) / f"{name}_{version}_amd64.deb"
    with tempfile.TemporaryDirectory() as top:
        os.chmod(top, 0o755)
        control, libexec = Path(top, "DEBIAN"), Path(top, "usr/libexec/kemari")
        control.mkdir()
        libexec.mkdir(parents=True)
        shutil.copy(program, libexec / f"qemu-system-x86_64-{release}")
        for script in "preinst", "postinst", "prerm", "postrm":
            shutil.copy(build.TOP / "packaging/qemu/debian" / script, control)
            (control / script).chmod(0o755)
        (control / "control").write_text(
            f"Package: {name}\nVersion: {version}\nArchitecture: amd64\n"
            "Section: admin\nPriority: optional\n"
            "Maintainer: none\nDescription: an emulator for tests\n")
        subprocess.run(["dpkg-deb", "-Znone", "--build", top, package],
                       stdout=subprocess.DEVNULL, check=True)
    return package


class Root:
    """A Debian installation in a directory. `root / "etc"` is a path in it."""

    def __init__(self, path):
        self.path = path

    def __truediv__(self, name):
        return self.path / name

    def create(self, release, depends=()):
        subprocess.run([build.TESTS / "system/build-root", release, self.path,
                        ", ".join(depends)], check=True)

    def forbid_services(self):
        """Keeps packages from starting services on this machine's network."""
        (self / "usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 101\n")
        (self / "usr/sbin/policy-rc.d").chmod(0o755)

    def run(self, script, status=0):
        """Runs a bash script, checks its exit status and returns its output."""
        __tracebackhide__ = True
        done = subprocess.run(
            [build.TESTS / "system/enter-root", self.path,
             "bash", "-e", "-o", "pipefail", "-c", script],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, errors="replace")
        if done.returncode != status:
            print(done.stdout)
            raise AssertionError(
                f"exit status {done.returncode}, not {status}: {script}")
        return done.stdout
