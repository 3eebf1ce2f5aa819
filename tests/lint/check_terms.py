# SPDX-License-Identifier: GPL-2.0-or-later
"""Rejects retired terms in the names and the contents of the given files.

Kemari uses the terms of Pacemaker, libvirt, QEMU and DRBD. Words that also have
a normal meaning here, such as "order", "mark" and "shell", are left to review.
"""

import re
import sys
from pathlib import Path

# This maps each retired term to its replacement. Terms also match as parts of
# identifiers, and a space also matches "_" and "-".
RETIRED = {
    "anew": "again",
    "beats?": "heartbeat",
    "cards?": "NIC",
    "colour[a-z]*": "color",
    "cut off": "isolated, preempt, fence or truncate",
    "disks=own|own disks": "replicated disks",
    "doors?": "remote exec",
    "folders?": "directory",
    "heard|unheard": "reachable or received",
    "in step(?! [0-9])": "in sync",
    "inbox": "event queue",
    "lost ms": "stream_ms",
    "mend(?:s|ed|ing)?": "fix",
    "prices?": "overhead",
    "remedy|remedies": "recovery action",
    "(?:un)?seal(?:s|ed|ing)?": "HMAC",
    "solo": "degraded",
    "strangers?": "unmanaged domain",
    "synchronis[a-z]*": "synchronize",
    "troubles?": "guest fault",
    "witness(?:es)?": "test workload",
}

# Each exemption is a pattern for the path, and a pattern for the allowed text.
EXEMPT = [
    # The list above, the license and the release notes are not checked.
    (r"check_terms\.py|^COPYING|^CHANGELOG", ".+"),
    # The context lines and removed lines of a patch are QEMU's text.
    (r"\.patch$", "^[- @].*"),
    # These cards are not NICs.
    ("", "(smart|memory|sd|ccid)[ -]card"),
    ("cockpit", "(?i)card"),
    # npm generates this file.
    (r"package-lock\.json", ".+"),
    # Linux has this term for a memfd.
    ("kept.memory|ram-file|guest_ram|holes", "(?i)seal"),
    # State files keep their stored format.
    (r"stateformat\.c|test_state_files|test_kernel_faults", '["/]solo["/]'),
    (r"stateformat\.c", '"own disks, "'),
]

TERMS = re.compile("(?<![a-z])(?:%s)(?![a-z])" % "|".join(
    re.sub(" (?=[a-z])", "[ _-]", term) for term in RETIRED))


def replacement(found):
    return next(new for term, new in RETIRED.items()
                if re.fullmatch(term, re.sub("[_-]", " ", found)))


def problems(path):
    """Yields a message for each retired term. Line 0 is the file's name."""
    data = Path(path).read_bytes()
    if b"\0" in data:
        return
    text = f"{path}\n{data.decode(errors='replace')}"
    for paths, allowed in EXEMPT:
        if re.search(paths, path):
            text = re.sub(allowed, "", text, flags=re.M)
    for number, line in enumerate(text.lower().split("\n")):
        for term in TERMS.findall(line):
            yield f'{path}:{number}: replace "{term}": {replacement(term)}'


if __name__ == "__main__":
    sys.exit("\n".join(problem for path in sys.argv[1:]
                       for problem in problems(path)) or 0)
