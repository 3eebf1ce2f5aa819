# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks the line length and the relative links of the given Markdown files.

Code blocks, table rows and lines with nothing but a link cannot be wrapped, so
they may be longer.
"""

import re
import sys
from pathlib import Path

COLUMNS = 80
FENCED_CODE = re.compile(r"^ *```.*?^ *```$", re.M | re.S)
INDENTED_CODE = re.compile(r"(?<=\n\n)(    .*\n)+")
UNWRAPPABLE = re.compile(r" *\|.*|[ >!(-]*\[[^]]*\]\(\S*")


def prose(path):
    """Returns the lines of a file, with those of code blocks emptied."""
    text = path.read_text(encoding="utf-8")
    for code in FENCED_CODE, INDENTED_CODE:
        text = code.sub(lambda block: "\n" * block[0].count("\n"), text)
    return text.splitlines()


def anchors(path):
    """Returns the anchors that MyST and forges derive from the headings."""
    return {re.sub(r"[^\w -]", "", line).strip().lower().replace(" ", "-")
            for line in prose(path) if line.startswith("#")}


def problems(path, line):
    if len(line) > COLUMNS and not UNWRAPPABLE.fullmatch(line):
        yield f"the line is longer than {COLUMNS} columns"
    for link in re.findall(r"\]\(([^):\s]+)\)", re.sub("`[^`]*`", "", line)):
        name, _, anchor = link.partition("#")
        target = path.parent / name if name else path
        if not target.is_file():
            yield f"broken link {link}: no such file"
        elif anchor and anchor not in anchors(target):
            yield f"broken link {link}: no such heading"


if __name__ == "__main__":
    sys.exit("\n".join(f"{path}:{number}: {problem}"
                       for path in map(Path, sys.argv[1:])
                       for number, line in enumerate(prose(path), 1)
                       for problem in problems(path, line)) or 0)
