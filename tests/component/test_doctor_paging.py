# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests how kemarictl judges the host's paging settings.

Plain files cover the real settings, which a test must not change.
"""

import json
from pathlib import Path

import pytest

from kmrtest.component import cases, kemarictl, mount_tmpfs

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

THP = Path("/sys/kernel/mm/transparent_hugepage")


@cases("numa, anonymous, fixes",
       tuned=(0, "madvise", []),
       debian=(1, "always", ["kernel.numa_balancing = 0"]),
       off=(0, "never", ["/enabled - - - - madvise"]))
def test_settings(empty_state, numa, anonymous, fixes):
    for directory in THP.parent, "/proc/sys/kernel":
        mount_tmpfs(directory)
    THP.mkdir()
    Path("/proc/sys/kernel/numa_balancing").write_text(f"{numa}\n")
    for name, value in ("shmem_enabled", "never"), ("enabled", anonymous):
        (THP / name).write_text("always advise madvise never deny\n".replace(
            value, f"[{value}]", 1))

    report = kemarictl("doctor", "--here", "--output-as=json")

    found = [finding for finding in json.loads(report)["findings"]
             if finding["what"] == "paging"]
    assert [finding["severity"] for finding in found] == (
        ["warning"] * len(fixes) or ["ok"])
    for finding, fix in zip(found, fixes):
        assert fix in finding["text"]
