# SPDX-License-Identifier: GPL-2.0-or-later
"""Plants faults in a manual, to see that tests/lint/markdown fails."""

import os

import pytest

from kmrtest import build
from kmrtest.component import cases, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

MAN_PAGE = "docs/man/kemarid.8.in"


def lint(tree, files, status):
    __tracebackhide__ = True
    for path, text in files.items():
        (tree / path).parent.mkdir(parents=True, exist_ok=True)
        (tree / path).write_text(text)
    if not (tree / "tests").exists():
        (tree / "tests").symlink_to(build.TESTS)
    return run(build.TESTS / "lint/markdown", status=status,
               env={**os.environ, "top_srcdir": str(tree)})


@cases("path, text, finding",
       word=("docs/design/0.md", "word\n" * 1451, "has 58001 words"),
       word_of_man_page=(MAN_PAGE, "word\n" * 1451, "has 58001 words"),
       page=("docs/empty.md", "", "has 41 pages"))
def test_one_more_exceeds_the_budget(tmp_path, path, text, finding):
    pages = [MAN_PAGE, *(f"docs/design/{number}.md" for number in range(39))]
    lint(tmp_path, {**dict.fromkeys(pages, "word\n" * 1450),
                    "README.md": "word\n", "docs/images/a.svg": "word\n"}, 0)
    assert finding in lint(tmp_path, {path: text}, 1)


@cases("path, text",
       introduced=("docs/index.md", "Measured on revision 12345678.\n"),
       bare=("docs/index.md", "| 1.9 s | 9e8b6cba |\n"),
       dirty=("docs/index.md", "See `b9a17a81-dirty`.\n"),
       man_page=(MAN_PAGE, "Since 1c361654\n"))
def test_revision_is_refused(tmp_path, path, text):
    lint(tmp_path, {"docs/index.md":
                    "86400000 defaced e1000e 0xfed45000, a revision of\n"
                    "5e1a7c52-90d4-4b7e-8a55-3c2f6d1b0e47\n"}, 0)
    assert f"{path}:1: names the revision" in lint(tmp_path, {path: text}, 1)
