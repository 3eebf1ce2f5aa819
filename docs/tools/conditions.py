#!/usr/bin/python3
# SPDX-License-Identifier: GPL-2.0-or-later
"""Rewrites the tables of docs/preconditions.md from the doctor's rows.

With --check, it changes nothing, and fails if the page is out of date.
It also refuses a row that would advise a command past the guard.
"""

import re
import sys
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
PAGE = TOP / "docs/preconditions.md"
DOCTOR = TOP / "kemarid/kemarictl/doctor"

# Each heading of the page has the rows of these files rows_NAME.c.
HEADINGS = {
    "This node": ["local"],
    "A guest": ["guest", "protection", "remarks"],
    "Causes": ["operations", "data", "boot", "waits"],
    "The cluster": ["sbd", "fencing", "pacemaker", "quorum"],
    "Each node": ["peers", "nodes"],
    "A host for the next standby": ["hosts", "next_host"],
    "On each node": ["services", "resources", "system", "mtu"],
    "On each host": ["hypervisor", "storage", "network"],
    "Between the nodes": ["reports"]}

ROW = re.compile(r"^    /\*((?:(?!\*/).)*)\*/\n    \{\n(.*?)^    \},",
                 re.M | re.S)
VERDICTS = {"REMARK": "ok", "ADVICE": "ok", "ERROR": "warning"}
OCCASIONS = {"ANY_BOOT": "Boots", "NEW_VM": "New VMs", "ADOPT": "`adopt`",
             "DEFINE": "`define`", "FIRST_START": "`start`",
             "START": "`start`"}
# A row has these as its `advice`, and never in its texts.
GUARDED = re.compile(r"kemarictl (start|stop|reboot|reset|discard|force-\w+|"
                     r"handover|rebalance)(?![`\w-])|pcs constraint delete|"
                     r"pcs stonith confirm")

Row = dict[str, str]


def rows(name: str) -> list[Row]:
    source = DOCTOR / f"rows_{name}.c"
    text = source.read_text(encoding="utf-8")
    found = []
    for comment, body in ROW.findall(text):
        row = dict(re.findall(r"\.(\w+) =\s+(.*?),\n", body, re.S))
        row["id"] = row["id"].strip('"')
        row["severity"] = row["severity"].rpartition("_")[2]
        row["meaning"] = " ".join(re.sub(r"\n +\*", "", comment).split())
        found.append(row)
    if len(found) != text.count(".id = "):
        sys.exit(f"{source}: a row has no comment")
    if command := GUARDED.search(re.sub(r'"\s+"', "", text)):
        sys.exit(f"{source}: `{command[0]}` needs an advice of advice.h")
    for choice in re.findall(r"\.row =([^,;]*)[,;]", text):
        for other in re.findall(r'"(.*?)"', choice):
            if other not in [row["id"] for row in found]:
                sys.exit(f"{source}: there is no row {other}")
    return found


def cell(column: str, row: Row) -> str:
    severity = row["severity"]
    if column == "Identifier":
        return f"`{row['id']}`"
    if column == "Verdict":
        return VERDICTS.get(severity, severity.lower())
    if column == "Severity":
        return "ok" if severity == "REMARK" else severity.lower()
    if column == "Refuses":
        words = re.findall(r"KMR_CTL_OCCASION_(\w+)", row.get("refuses", ""))
        return ", ".join(dict.fromkeys(OCCASIONS[word] for word in words))
    return row["meaning"]


def line(columns: list[str], row: Row) -> str:
    if "Refuses" in columns and row["severity"] == "ADVICE":
        row = row | {"meaning": row["meaning"] + "†"}
    text = " | ".join(cell(column, row) for column in columns)
    return f"| {text} |\n".replace("|  |", "| |")


def generate(page: str) -> str:
    order = re.findall(r"kmr_ctl_rows_(\w+)",
                       (DOCTOR / "order.c").read_text(encoding="utf-8"))
    listed = [name for names in HEADINGS.values() for name in names]
    if sorted(order) != sorted(listed):
        sys.exit(f"{PAGE}: the headings do not have the lists of order.c")
    for heading, names in HEADINGS.items():
        old = re.search(rf"^#+ {heading}\n.*?^\| ([^\n]*) \|\n\|---.*?\n"
                        r"((?:\|[^\n]*\n)*)", page, re.M | re.S)
        if not old:
            sys.exit(f"{PAGE}: no table below {heading}")
        table = "".join(line(old[1].split(" | "), row)
                        for name in names for row in rows(name))
        page = page[:old.start(2)] + table + page[old.end(2):]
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
