# SPDX-License-Identifier: GPL-2.0-or-later
"""Builds variants of QEMU from the patch series, and runs QEMU's own tests."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from kmrtest import build

DIRECTORY = build.TOP / "qemu-patches"
PROGRAMS = ("qemu-system-x86_64", "qemu-img", "qemu-io", "qemu-nbd")
# The series adds these tests to QEMU.
ADDED_TESTS = ("tests/unit/test-output-commit", "tests/qtest/kemari-test")

# QEMU's tests prefer KVM, and hang if /dev/kvm can't run a guest. The PID
# namespace kills the emulators that a failed test leaves.
_ISOLATE = ("unshare", "--pid", "--kill-child", "--mount-proc", "sh", "-ec",
            '[ ! -e /dev/kvm ] || mount --bind /dev/null /dev/kvm; "$@"; exit',
            "sh")


def patches(directory=DIRECTORY):
    """Returns the paths of the patches, in the order of the series."""
    names = re.findall(r"^[^#\s]+", (directory / "series").read_text(), re.M)
    return [directory / name for name in names]


def stream_versions():
    """Returns the oldest and the newest stream version of the engine."""
    text = "".join(path.read_text()
                   for path in DIRECTORY.glob("src/migration/**/*.[ch]"))
    return tuple(int(re.search(rf"#define KEMARI_{name} (\d+)", text)[1])
                 for name in ("OLDEST_VERSION", "VERSION"))


@build.prepared
def run_build(*options):
    """Runs qemu-patches/build, and returns what it prints."""
    return subprocess.run([DIRECTORY / "build", *options], check=True,
                          stdout=subprocess.PIPE, text=True).stdout.strip()


def newer_emulator():
    """Returns QEMU 10.2: from $KEMARI_NEWER_QEMU, or newly built."""
    return Path(os.environ.get("KEMARI_NEWER_QEMU")
                or run_build("--qemu", "10.2"))


def outcome(done):
    """Returns "passed", "failed" or "skipped" for a program that prints TAP."""
    results = re.findall(r"^(?:not )?ok\b.*", done.stdout, re.M)
    if done.returncode or any(line.startswith("not") for line in results):
        return "failed"
    if not results or any("# SKIP" in line for line in results):
        return "skipped"
    return "passed"


class Tree:
    """A configured source tree of QEMU. The options are for run_build()."""

    def __init__(self, directory, *options):
        self.directory = Path(directory)
        self.source = self.directory / "source"
        self.build = self.directory / "build"
        run_build("--tree", directory, *options)

    def run(self, *command, cwd=".", **variables):
        """Runs a command below the build directory. stdout includes stderr."""
        meson = self.directory / "meson/usr/lib/python3/dist-packages"
        return subprocess.run(
            [*_ISOLATE, *command], cwd=self.build / cwd,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, errors="replace",
            env={**os.environ, "PYTHON": "/usr/bin/python3",
                 "PYTHONPATH": meson, "PYTHONDONTWRITEBYTECODE": "1",
                 "QTEST_QEMU_BINARY": self.build / "qemu-system-x86_64",
                 "QTEST_QEMU_IMG": self.build / "qemu-img", **variables})

    def compile(self, *targets):
        """Builds PROGRAMS and `targets`, and returns the compiler's output."""
        done = self.run("ninja", "--quiet", f"-j{os.cpu_count()}", *PROGRAMS,
                        *targets)
        assert not done.returncode, f"QEMU does not compile:\n{done.stdout}"
        # Without this directory, QEMU finds the firmware of Debian's packages.
        shutil.rmtree(self.build / "qemu-bundle", ignore_errors=True)
        return done.stdout

    def assert_passes(self, program):
        """Asserts that a GLib test program passes, and skips nothing."""
        done = self.run(program, "--tap", "--keep-going")
        result = outcome(done)
        assert result == "passed", f"{program} {result}:\n{done.stdout}"
