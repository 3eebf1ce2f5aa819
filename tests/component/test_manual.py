# SPDX-License-Identifier: GPL-2.0-or-later
"""Builds the manual, and checks that defects in a page are detected."""

import re
import sys

import pytest

from kmrtest import build
from kmrtest.component import run
from kmrtest.hosts import install
from kmrtest.plugin.selection import normalize

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

BROKEN_LINKS = "[a](missing.md)\n[b](index.md#absent)\n"


def sphinx(source, output, status=0):
    """Runs the rule of `make html`, without touching the build directory."""
    return run("make", "-f", build.TOP / "docs/local.mk", "html-local",
               "SPHINX_BUILD=sphinx-build", f"srcdir={source}",
               f"manual_output={output}", status=status)


def test_manual_builds(tmp_path):
    sphinx(build.TOP, tmp_path)
    page = (tmp_path / "docs/man/kemarid.8.html").read_text()
    assert "/etc/kemari/kemari.conf" in page
    assert '<a href="kemarictl.8.html">' in page


def test_broken_links_fail_the_build(tmp_path):
    docs = tmp_path / "docs"
    docs.mkdir()
    for name in "conf.py", "manual.css":
        (docs / name).symlink_to(build.TOP / "docs" / name)
    (docs / "index.md").write_text("# Title\n\n" + BROKEN_LINKS)
    output = sphinx(tmp_path, tmp_path / "html", status=2)
    assert "missing" in output and "absent" in output


def test_lint_finds_broken_links_and_long_lines(tmp_path):
    page = tmp_path / "index.md"
    long = "word " * 16 + "x\n"
    page.write_text(f"# Title\n{BROKEN_LINKS}{long}[c](#title)\n"
                    f"```\n{long}```\n| {long}")
    output = run(sys.executable, build.TESTS / "lint/check_markdown.py", page,
                 status=1)
    assert [line.split(":")[1] for line in output.splitlines()] == list("234")


def test_guide_has_the_commands_of_the_readme():
    """tests/system runs only the README's copy of these commands."""
    guide = install.join_lines("".join(
        (build.TOP / f"docs/{page}.md").read_text()
        for page in ("install", "protect"))).splitlines()
    steps = list(install.documented_commands("README.md", "Install"))
    assert steps
    for _, command in steps:
        assert command in guide


def test_table_of_origins_names_existing_tests():
    known = set()
    for path in build.TESTS.rglob("test_*.py"):
        file = normalize(str(path.relative_to(build.TESTS)))
        functions = re.findall(r"(?m)^def test_(\w+)", path.read_text())
        known.update([file], (f"{file}/{name}" for name in functions))
    page = (build.TOP / "docs/develop/architecture.md").read_text()
    table = page.split("\n## Origins\n")[1]
    last_column = " ".join(re.findall(r"(?m)([^|]*)\|$", table))
    named = set(re.findall(r"`(.+?)`", last_column))
    assert named
    assert sorted(named - known) == []
