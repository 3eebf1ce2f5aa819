# SPDX-License-Identifier: GPL-2.0-or-later
"""An interrupted run leaves no process, mount, namespace or file."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from kmrtest import build, component

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

SANDBOX = build.TESTS / "sandbox"
LITTER = """
mkdir "$TMPDIR/mount" && mount -t tmpfs litter "$TMPDIR/mount" || exit
setsid unshare --net sleep infinity &
echo "$TMPDIR"
wait
"""


@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM", "SIGKILL"])
def test_interrupted_run_leaves_nothing(name):
    run = subprocess.Popen([SANDBOX, "sh", "-c", LITTER], text=True,
                           stdout=subprocess.PIPE)
    directory = run.stdout.readline().strip()
    assert os.path.isdir(directory)
    run.send_signal(signal.Signals[name])
    # Each process of the run holds this pipe open for as long as it lives.
    run.communicate(timeout=60)
    assert run.returncode != 0
    assert directory not in Path("/proc/self/mounts").read_text()
    if name == "SIGKILL":
        subprocess.run([SANDBOX, "true"], check=True)
    assert not os.path.exists(directory)


def test_exit_status_is_the_commands():
    assert subprocess.run([SANDBOX, "sh", "-c", "exit 7"]).returncode == 7


def test_component_tests_run_without_root(workdir):
    """One test is in root.list; the other needs mounts and a network."""
    def pytest_as_nobody(*names, status):
        return component.run(
            SANDBOX, sys.executable, "-m", "pytest", "--unprivileged",
            "check/test_disk_sources.py", "component/test_kemarictl.py",
            *(f"--only={name}" for name in names), status=status,
            cwd=build.TESTS, user="nobody", group="nogroup", extra_groups=[],
            env={**os.environ, "KEMARI_RESULTS": str(workdir)})

    shutil.chown(workdir, "nobody")
    assert "1 passed, 0 failed" in pytest_as_nobody(
        "unknown_block_device", "death_of_kemarid_is_noticed_before_timeout",
        status=0)
    assert "must be run as root" in pytest_as_nobody("unknown_block_device",
                                                     status=4)
