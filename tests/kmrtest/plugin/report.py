# SPDX-License-Identifier: GPL-2.0-or-later
"""Lists the tests, and writes the report of their results."""

import collections
import itertools
import os
import re
from pathlib import Path

import pytest

from kmrtest import build, coverage
from kmrtest.plugin import results
from kmrtest.plugin.selection import CAMPAIGN, TIERS, normalize, tier_of

RESULTS = ("passed", "failed", "skipped", "outdated", "not run")
NOT_RUN = {"result": "not run", "seconds": 0, "revision": "", "inputs": "",
           "figures": ""}
GENERATED_TABLE = re.compile(r"(<!-- generated table: (\S+) -->\n).*?"
                             r"(<!-- end of table -->)", re.S)
COVERAGE = re.compile(r"\n## Line coverage.*?a run of (\d+) tests.*?\n", re.S)
INTRODUCTION = """\
# Test report

`./quickstart test --gate`, `--full` and `--campaigns` generate this page. It
shows the last result of each test, its revision, and a hash of its inputs. A
test is *outdated* if it has passed, but its inputs have changed since.
Durations include setup. Their sum exceeds the duration of a run, because some
tests run side by side.

The figures are single measurements under emulation. With `--full`, Kemari's
programs have coverage counters. A figure's name ends with its unit.
"""


def pytest_addoption(parser):
    group = parser.getgroup("kemari")
    group.addoption("--list", action="store_true",
                    help="only print the tier and the name of each test")
    group.addoption("--report", type=Path, metavar="FILE",
                    help="only write a report of --results, in Markdown")
    group.addoption("--manual", type=Path, metavar="DIR",
                    help="with --report, update this manual's generated tables")


def pytest_configure(config):
    if config.option.list or config.option.report:
        config.pluginmanager.register(Reporter())


class Reporter:
    """Takes the place of the loop that runs the tests."""

    def pytest_runtestloop(self, session):
        config = session.config
        items = sorted(session.items, key=lambda item: item.path)
        if config.option.list:
            for item in items:
                print(f"{tier_of(item):8}  {normalize(item.nodeid)}")
        elif not session.testsfailed:  # A collection error hides tests.
            write_report(config, items)
        return True


def figures_of(record):
    """Returns the numbers that a test has given to record_property()."""
    return ", ".join(f"`{name}` {round(value, 2)}"
                     for name, value in record["properties"].items()
                     if isinstance(value, (int, float)))


def update_tables(manual, records):
    """Copies each test's property "tables", {name: text}, into the manual."""
    tables = {name: f"\n{text}"
              for record in records if record["result"] == "passed"
              for name, text in record["properties"].get("tables", {}).items()}

    def replace(match):
        start, name, end = match.groups()
        return start + tables.pop(name) + end if name in tables else match[0]

    page = manual / "performance.md"
    page.write_text(GENERATED_TABLE.sub(replace, page.read_text()))
    if tables:
        raise pytest.UsageError(f"{page} lacks the generated table "
                                f"{', '.join(tables)}")


def write_report(config, items):
    recorded = {test: {"inputs": "none", **record,
                       "figures": figures_of(record)}
                for test, record in results.load(config).items()}
    path = config.option.report
    previous = path.read_text() if path.exists() else ""
    reported = results.read_report(previous)
    records = []
    for item in items:
        file, name = results.report_key(item.nodeid)
        last = recorded.get(item.nodeid) or reported.get((file, name), NOT_RUN)
        records.append({**last, "tier": tier_of(item), "file": file,
                        "name": name,
                        "result": results.present_result(last, file)})
    tests_in_run = sum(item.nodeid in recorded for item in items)
    path.write_text(render(records, tests_in_run, previous))
    if config.option.manual:
        update_tables(config.option.manual, recorded.values())
    # This file tells ./quickstart that there is nothing left to resume. The
    # tiers and the campaigns have separate runs.
    complete = config.option.results / "complete"
    complete.unlink(missing_ok=True)
    in_run = {tier_of(item) == CAMPAIGN for item in items
              if item.nodeid in recorded}
    if all(record["result"] in ("passed", "skipped") for record in records
           if (record["tier"] == CAMPAIGN) in in_run):
        complete.touch()


def table(heading, columns, rows):
    lines = [columns, ["---"] * len(columns), *rows]
    return f"\n{heading}\n\n" + "".join(
        "| " + " | ".join(str(cell).replace("|", r"\|") for cell in line)
        + " |\n" for line in lines)


def totals(label, records):
    counts = collections.Counter(record["result"] for record in records)
    minutes = sum(record["seconds"] for record in records) / 60
    return [label, *(counts[result] for result in RESULTS), f"{minutes:.0f}"]


def coverage_section(previous, tests_in_run, all_tests):
    """A partial run keeps the figures of a larger run in `previous`."""
    old = COVERAGE.search(previous)
    if old and tests_in_run < min(int(old[1]), all_tests):
        return old[0]
    rows = [[f"`{directory}`", covered, total, f"{100 * covered / total:.0f} %"]
            for directory, (covered, total)
            in sorted(coverage.measure(build.directory()).items()) if total]
    if not rows:
        return ""
    return (table("## Line coverage of the C, without QEMU",
                  ["directory", "executed", "lines", "coverage"], rows)
            + f"\nThe coverage is from a run of {tests_in_run} tests on "
            f"revision {os.environ.get('KEMARI_REVISION', 'unknown')}.\n")


def render(records, tests_in_run, previous):
    files = {file: list(group) for file, group
             in itertools.groupby(records, lambda record: record["file"])}
    columns = [*RESULTS, "minutes"]
    text = INTRODUCTION + table("## Summary", ["tier", *columns], [
        *(totals(tier, [each for each in records if each["tier"] == tier])
          for tier in (*TIERS, CAMPAIGN)), totals("all", records)])
    if tests_in_run < len(records):
        text += (f"\nThe last run had {tests_in_run} of these tests. All other "
                 "results are from earlier runs.\n")
    if incomplete := [totals(f"`{file}`", group)
                      for file, group in files.items()
                      if any(each["result"] != "passed" for each in group)]:
        text += table("## Files that have not passed", ["file", *columns],
                      incomplete)
    text += coverage_section(previous, tests_in_run, sum(
        record["tier"] != CAMPAIGN for record in records))
    text += "\n## Tests\n"
    for file, group in files.items():
        columns = ["tier", "result", "seconds", "revision", "inputs"]
        if any(each["figures"] for each in group):
            columns.append("figures")
        text += table(f"### {file}", ["test", *columns],
                      [[f"`{each['name']}`", *map(each.get, columns)]
                       for each in group])
    return text
