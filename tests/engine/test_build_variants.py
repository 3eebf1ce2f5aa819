# SPDX-License-Identifier: GPL-2.0-or-later
"""qemu-patches/build makes each variant, and rebuilds only what has changed."""

import os
import re
import shutil
import subprocess
import sys
import uuid
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.engine import series

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(3600)]

# These files of this directory run on QEMU 10.2, each up to a tier.
MAIN_TESTS = {
    "checkpoints": "ci", "devices": "ci", "disk_faults": "ci",
    "guest_faults": "full", "guest_io": "ci", "in_flight": "ci", "kills": "ci",
    "monitor_commands": "full", "output_commit": "ci", "pinned_disks": "ci",
    "recorded_streams": "ci", "replication": "ci", "stream": "ci",
    "verify": "ci",
}

ONE_LINE = """\
--- a/migration/kemari/stream/stream.c
+++ b/migration/kemari/stream/stream.c
@@ -0,0 +1 @@
+const char kemari_test_marker[] = "{}";
"""


def build_with_new_line(patch):
    """Returns the objects that the build has compiled."""
    marker = uuid.uuid4().hex
    patch.write_text(ONE_LINE.format(marker))
    emulator = Path(series.run_build("--patch", patch))
    log = emulator.parents[1].with_suffix(".log")
    try:
        found = marker.encode() in emulator.read_bytes()
        assert found, "the emulator lacks the new line"
        return re.findall(r"Compiling C object \S+/(\S+)", log.read_text())
    finally:
        shutil.rmtree(emulator.parents[1])
        log.unlink()


def test_one_changed_line_compiles_one_file(tmp_path):
    # The first build brings the tree up to date.
    build_with_new_line(tmp_path / "first.patch")
    objects = build_with_new_line(tmp_path / "second.patch")
    assert objects == ["migration_kemari_stream_stream.c.o"]


def test_qemu_10_2_compiles():
    emulator = series.run_build("--qemu", "10.2")
    version = subprocess.check_output([emulator, "--version"], text=True)
    assert "version 10.2." in version


@pytest.mark.parametrize("name", MAIN_TESTS)
def test_qemu_10_2_passes(workdir, name):
    emulator = series.run_build("--qemu", "10.2")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", f"engine/test_{name}.py",
         "--tier", MAIN_TESTS[name]],
        cwd=build.TESTS,
        env={**os.environ, "KEMARI_QEMU": emulator, "KEMARI_RESULTS": workdir})
    assert done.returncode == 0, \
        f"engine/{name} fails with KEMARI_QEMU={emulator}"
