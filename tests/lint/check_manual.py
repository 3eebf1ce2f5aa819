# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks that the given pages fit the manual's budget, and name no revision.

The budget keeps the manual short enough to be read whole. A revision marks a
past run, which belongs in a release's test report or in a commit message.
"""

import re
import sys
from pathlib import Path

MAX_PAGES = 40
MAX_WORDS = 58_000  # as `wc -w` counts them, with markup

UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
# A hash without a letter or without a digit looks like a number or a word, so
# it counts only if it is introduced as one.
REVISION = re.compile(r"\b(?:(?:[Rr]evision|[Cc]ommit) `?"
                      r"|(?=\w*\d)(?=\d*[a-f]))([0-9a-f]{7,40})\b")


def problems(pages):
    words = 0
    for page in pages:
        text = page.read_text(encoding="utf-8")
        words += len(text.split())
        for number, line in enumerate(text.splitlines(), 1):
            for revision in REVISION.findall(UUID.sub("", line)):
                yield f"{page}:{number}: names the revision {revision}"
    if len(pages) > MAX_PAGES:
        yield f"the manual has {len(pages)} pages; the limit is {MAX_PAGES}"
    if words > MAX_WORDS:
        yield f"the manual has {words} words; the limit is {MAX_WORDS}"


if __name__ == "__main__":
    sys.exit("\n".join(problems([Path(name) for name in sys.argv[1:]])) or 0)
