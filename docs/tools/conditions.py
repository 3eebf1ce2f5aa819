#!/usr/bin/python3
# SPDX-License-Identifier: GPL-2.0-or-later
"""Rewrites the tables of docs/preconditions.md from the table of conditions.

With --check, it changes nothing, and fails if the page is out of date.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
PAGE = TOP / "docs/preconditions.md"
SOURCES = [TOP / "kemarid/kemarictl/doctor" / name
           for name in ("condition_table.c", "precondition_table.c")]

# Each heading of the page has the rows of these sections of the sources.
INCIDENTS = {"This node": ["This node"],
             "Causes": ["Causes"],
             "A guest": ["The plights of a guest", "Risks", "Remarks"]}
REFUSING = {"The cluster": ["SBD's watchdog", "Fence devices",
                            "Pacemaker's properties, and the quorum"],
            "Each node": ["Each node"]}
EXCLUDING = {"A host for the next standby": ["What keeps a QEMU off a host"]}

SECTION = re.compile(r"/\* ---- (.*) ---- \*/")
ROW = re.compile(r"^    /\*(.*?)\*/\n    \{\n(.*?)^    \},", re.M | re.S)
VERDICTS = {"REMARK": "ok", "ADVICE": "ok", "ERROR": "warning"}
OCCASIONS = {"ANY_BOOT": "Boots", "NEW_VM": "New VMs", "ADOPT": "`adopt`",
             "DEFINE": "`define`", "FIRST_START": "`start`",
             "START": "`start`"}

Row = dict[str, str]


def rows(text: str) -> Iterator[Row]:
    for comment, body in ROW.findall(text):
        row = dict(re.findall(r"\.(\w+) = (.*?),\n", body, re.S))
        row["id"] = row["id"].strip('"')
        row["severity"] = row["severity"].rpartition("_")[2]
        row["meaning"] = " ".join(re.sub(r"\n +\*", "", comment).split())
        yield row


def sections() -> dict[str, list[Row]]:
    found = {}
    for source in SOURCES:
        text = source.read_text(encoding="utf-8")
        _, *parts = SECTION.split(text)
        own = {name: list(rows(part))
               for name, part in zip(parts[::2], parts[1::2])}
        if sum(map(len, own.values())) != text.count(".id = "):
            sys.exit(f"{source}: a row has no comment")
        found.update(own)
    return found


def cells(heading: str, row: Row) -> list[str]:
    name, meaning, severity = f"`{row['id']}`", row["meaning"], row["severity"]
    if heading in REFUSING:
        words = re.findall(r"(?:KMR_CTL_OCCASION_)?(\w+)",
                           row.get("refuses", ""))
        return [name, meaning + "†" * (severity == "ADVICE"),
                ", ".join(dict.fromkeys(OCCASIONS[word] for word in words))]
    if heading in EXCLUDING or heading == "Causes":
        return [name, meaning]
    return [name, VERDICTS.get(severity, severity.lower()), meaning]


def generate(page: str) -> str:
    found = sections()
    for heading, names in (INCIDENTS | REFUSING | EXCLUDING).items():
        table = "".join(
            "| " + " | ".join(cells(heading, row)) + " |\n"
            for name in names for row in found.pop(name))
        old = re.search(rf"^#+ {heading}\n.*?^\|---.*?\n((?:\|[^\n]*\n)*)",
                        page, re.M | re.S)
        if not old:
            sys.exit(f"{PAGE}: no table below {heading}")
        page = (page[:old.start(1)] + table.replace("|  |", "| |")
                + page[old.end(1):])
    if found:
        sys.exit(f"{PAGE}: no heading for {', '.join(found)}")
    return page


def main() -> None:
    old = PAGE.read_text(encoding="utf-8")
    new = generate(old)
    if new != old and sys.argv[1:] == ["--check"]:
        sys.exit(f"{PAGE} is out of date; run docs/tools/conditions.py")
    if new != old:
        PAGE.write_text(new, encoding="utf-8")


if __name__ == "__main__":
    main()
