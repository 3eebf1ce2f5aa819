# SPDX-License-Identifier: GPL-2.0-or-later
"""Builds the Debian packages, and clean Debian root directories."""

import contextlib
import os
import platform
import shutil
import subprocess
import tempfile
from pathlib import Path
from unittest import mock

from kmrtest import build


def local_release():
    return platform.freedesktop_os_release()["VERSION_CODENAME"]


def build_package(script, *options):
    """Runs a script of packaging/, and returns the path of its package."""
    return Path(subprocess.check_output(
        [build.TOP / "packaging" / script, *options], text=True,
        env={**os.environ, **build.ccache_environment()}).strip())


def packages(release):
    """Returns kemari and its QEMU: from $KEMARI_PACKAGES, or newly built."""
    if directory := os.environ.get("KEMARI_PACKAGES"):
        return sorted(Path(directory).glob("kemari*.deb"))
    options = [] if release == local_release() else ["--release", release]
    return [build_package(script, *options)
            for script in ("build", "build-qemu")]


def other_emulator(release, qemu):
    """Returns kemari-qemu-`qemu`, which is kept apart from packages()."""
    return build_package("build-qemu", "--release", release, "--qemu", qemu,
                         "--output", build.CACHE / "packages" / release / qemu)


def pack(name, version, directory, files, scripts):
    """Makes a package of `files` {path: source} and `scripts` {name: text}."""
    package = Path(directory) / f"{name}_{version}_amd64.deb"
    with tempfile.TemporaryDirectory() as top:
        os.chmod(top, 0o755)
        control = Path(top, "DEBIAN")
        control.mkdir()
        for path, source in files.items():
            Path(top, path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, Path(top, path))
        for script, text in scripts.items():
            (control / script).write_text(text)
            (control / script).chmod(0o755)
        (control / "control").write_text(
            f"Package: {name}\nVersion: {version}\nArchitecture: amd64\n"
            "Section: admin\nPriority: optional\n"
            "Maintainer: none\nDescription: a package for tests\n")
        subprocess.run(["dpkg-deb", "-Znone", "--build", top, package],
                       stdout=subprocess.DEVNULL, check=True)
    return package


def repack_emulator(program, release, version, directory):
    """Returns a package kemari-qemu-`release` around an existing `program`.

    It has the real maintainer scripts, and is made in a moment.
    """
    return pack(
        f"kemari-qemu-{release}", version, directory,
        {f"usr/libexec/kemari/qemu-system-x86_64-{release}": program},
        {script: (build.TOP / "packaging/qemu/debian" / script).read_text()
         for script in ("preinst", "postinst", "prerm", "postrm")})


def newer(package, directory):
    """Returns a package with the same files, and "+newer" in its version."""
    result = Path(directory) / f"{package.stem}+newer.deb"
    with tempfile.TemporaryDirectory() as top:
        subprocess.run(["dpkg-deb", "--raw-extract", package, top], check=True)
        subprocess.run(["sed", "-i", "s/^Version: .*/&+newer/",
                        f"{top}/DEBIAN/control"], check=True)
        subprocess.run(["dpkg-deb", "-Zzstd", "-z1", "--build", top, result],
                       stdout=subprocess.DEVNULL, check=True)
    return result


@contextlib.contextmanager
def signing_key(name):
    """Gives gpg a temporary keyring with a new key."""
    # pytest's directories are too long for the socket of gpg-agent.
    with (tempfile.TemporaryDirectory() as home,
          mock.patch.dict(os.environ, GNUPGHOME=home)):
        subprocess.run(["gpg", "--batch", "--passphrase=",
                        "--quick-generate-key", name, "ed25519"], check=True)
        yield
        subprocess.run(["gpgconf", "--kill", "gpg-agent"], check=True)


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
