# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests how kemarictl judges the host's paging settings.

Plain files cover the real settings, which a test must not change.
"""

import json
from pathlib import Path

import pytest

from kmrtest.component import cases, kemarictl, mount_tmpfs, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

THP = Path("/sys/kernel/mm/transparent_hugepage")


@cases("numa, shmem, anonymous, config, fixes",
       tuned=(0, "advise", "madvise", "", []),
       debian=(1, "never", "always", "",
               ["kernel.numa_balancing = 0", "/shmem_enabled - - - - advise"]),
       denied=(0, "deny", "always", "", ["/shmem_enabled - - - - advise"]),
       not_kept=(0, "never", "never", "[timeouts]\nkept_memory_ms = 0\n",
                 ["/enabled - - - - madvise"]))
def test_settings(empty_state, numa, shmem, anonymous, config, fixes):
    for directory in THP.parent, "/proc/sys/kernel":
        mount_tmpfs(directory)
    THP.mkdir()
    Path("/proc/sys/kernel/numa_balancing").write_text(f"{numa}\n")
    for name, value in ("shmem_enabled", shmem), ("enabled", anonymous):
        (THP / name).write_text("always advise madvise never deny\n".replace(
            value, f"[{value}]", 1))
    for name in "/run/upper/kemari", "/run/work":
        Path(name).mkdir(parents=True)
    Path("/run/upper/kemari/kemari.conf").write_text(config)
    run("mount", "-t", "overlay", "-o",
        "lowerdir=/etc,upperdir=/run/upper,workdir=/run/work", "etc", "/etc")

    report = kemarictl("doctor", "--here", "--output-as=json")

    found = [finding for finding in json.loads(report)["findings"]
             if finding["what"] == "paging"]
    assert [finding["severity"] for finding in found] == (
        ["warning"] * len(fixes) or ["ok"])
    for finding, fix in zip(found, fixes):
        assert fix in finding["text"]
