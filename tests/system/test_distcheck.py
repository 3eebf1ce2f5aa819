# SPDX-License-Identifier: GPL-2.0-or-later
"""Builds, checks and installs the release tarball as an unprivileged user."""

import shutil
import tarfile

import pytest

from kmrtest import build
from kmrtest.component import run

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(1800)]


def distcheck(source, *variables):
    """Runs `make distcheck` on a copy of the tree, and returns its output."""
    __tracebackhide__ = True
    shutil.copytree(build.TOP, source, dirs_exist_ok=True,
                    ignore=shutil.ignore_patterns(".git", "_build"))
    ccache = build.ccache_environment("ccache-nobody")
    run("install", "-d", "-o", "nobody", ccache["CCACHE_DIR"])
    run("chown", "-R", "nobody:", source)
    return run(
        "sh", "-c", './autogen.sh && ./configure --quiet && make -s "$@"',
        "sh", "-j2", "distcheck", "VERBOSE=yes",
        "DISTCHECK_CONFIGURE_FLAGS=--quiet CFLAGS=-O2", *variables,
        cwd=source, user="nobody", group="nogroup", extra_groups=[],
        env={**ccache, "TMPDIR": source.parent, "HOME": source, "XZ_OPT": "-0"})


def test_tarball_builds_and_installs(workdir):
    distcheck(workdir, "TESTS=")
    with tarfile.open(*workdir.glob("kemari-*.tar.xz")) as tarball:
        shipped = {name.partition("/")[2] for name in tarball.getnames()}
    missing = {str(path.relative_to(build.TOP))
               for path in build.TESTS.rglob("*.py")} - shipped
    assert not missing, f"EXTRA_DIST lacks {sorted(missing)}"


def test_make_check_passes_in_tarball_without_root(workdir):
    run(build.TOP / "cockpit/modules")  # Only root can write to the cache.
    results = distcheck(workdir).splitlines()
    assert "PASS: tests/unit/test_pair" in results
    assert [line for line in results if line.startswith("SKIP:")] == []
