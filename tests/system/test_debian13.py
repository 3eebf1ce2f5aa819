# SPDX-License-Identifier: GPL-2.0-or-later
"""Builds and runs Kemari in a root of Debian 13, with that release's libraries.

The root begins with this machine's GCC and Node.js, and ./quickstart installs
the rest. It stays in the cache with what was built in it.
"""

import fcntl
import re
import shutil
from pathlib import Path

import pytest

from kmrtest import build, debian
from kmrtest.component import run
from kmrtest.plugin.failures import copy_logs

# The first test also builds QEMU.
pytestmark = pytest.mark.timeout(5400)

CACHE = "var/cache/kemari"
RESULTS = f"{CACHE}/results"
# These tests run Kemari against the release's corosync, Pacemaker and libvirt.
COMPONENT_TESTS = (
    "unit/adapters", "component/resource_agent", "component/fence_agent",
    "component/examples", "component/kemarictl", "component/kemarid",
    "component/kemarictl_offline", "component/replica_store", "check",
    "component/manual", "mced/days", "mced/daemon")
# As in `make distcheck`, the sources are read-only. There is no network.
MAKE_CHECK = """
export CLANG_FORMAT=/nonexistent FLAKE8=/nonexistent SHELLCHECK=/nonexistent
export CLANG_TIDY=/nonexistent MYPY=/nonexistent
cp -a /kemari /tmp/source
/tmp/source/autogen.sh
mount --bind -o ro /tmp/source /tmp/source
mkdir /tmp/build
cd /tmp/build
unshare --net sh -ec '
    ip link set lo up
    ../source/configure --enable-werror --prefix=/usr --sysconfdir=/etc \\
        --localstatedir=/var
    make -s -j "$(nproc)"
    make -s -j "$(nproc)" check VERBOSE=yes'
"""


def copy_node(root):
    local = root / "usr/local"
    npm = Path(shutil.which("npm")).resolve().parents[1]
    shutil.copy(shutil.which("node"), local / "bin")
    shutil.copytree(npm, local / "lib/npm", symlinks=True)
    (local / "bin/npm").symlink_to("../lib/npm/bin/npm-cli.js")


@pytest.fixture(scope="module")
def built():
    cache = build.CACHE / "releases"
    cache.mkdir(exist_ok=True)
    root = debian.Root(cache / "trixie")
    with open(cache / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.path.exists():
            new = debian.Root(cache / "incomplete")
            shutil.rmtree(new.path, ignore_errors=True)
            new.create("trixie", ["ca-certificates", "build-essential"])
            run(build.TOP / "packaging/copy-gcc", new.path)
            copy_node(new)
            new.path.rename(root.path)
        shutil.rmtree(root / "kemari", ignore_errors=True)
        shutil.copytree(build.TOP, root / "kemari", symlinks=True,
                        ignore=shutil.ignore_patterns(".git", "autom4te.cache"))
        # An interrupted run may have left packages unconfigured.
        root.run("dpkg --configure --pending; /kemari/quickstart build")
        yield root


@pytest.fixture
def root(built, on_failure):
    shutil.rmtree(built / RESULTS, ignore_errors=True)
    on_failure(lambda logs: copy_logs(built / RESULTS, logs))
    return built


def test_make_check_without_warnings(root):
    skipped = re.findall(r"^SKIP: (\S+)", root.run(MAKE_CHECK), re.M)
    # The text of the sources is checked with the tools of one release only.
    assert set(skipped) <= {f"tests/lint/{name}" for name in (
        "format", "javascript", "mypy", "python", "shell", "tidy")}


def test_components(root):
    output = root.run(f"/kemari/quickstart test {' '.join(COMPONENT_TESTS)}")
    assert output.endswith(" passed, 0 failed, 0 skipped\n")


def test_cockpit_page(root, tmp_path):
    # The root lacks this machine's settings for npm, such as its certificates.
    run(build.TOP / "cockpit/build", tmp_path)
    run("cp", "-au", build.CACHE / "npm", root / CACHE)
    root.run("/kemari/quickstart test --ci cluster/cockpit/page")


def test_demo(root):
    assert "nothing was lost" in root.run("/kemari/quickstart demo")
