# SPDX-License-Identifier: GPL-2.0-or-later
"""The README's demo loses nothing."""

import json
import subprocess
import sys

import pytest

from kmrtest import build
from kmrtest.lab import cluster


@pytest.mark.parametrize("disks", ["replicated", "shared", "reserved"])
def test_three_failovers(disks, workdir, record_property, request):
    request.addfinalizer(cluster.down)
    output = workdir / "demo.json"
    demo = subprocess.run([sys.executable, "-m", "kmrtest.lab.demo", "--disks",
                           disks, "--json", output], cwd=build.TESTS)
    assert demo.returncode == 0, "the demo has failed; see its output"
    assert not cluster.is_up()
    result = json.loads(output.read_text())
    for count in "lost", "duplicated", "resets", "double_runs":
        assert result[count] == 0, count
    assert len(result["faults"]) == 3
    for fault in result["faults"]:
        assert fault["to"] != fault["from"]
        record_property(f"{fault['name']} blackout_ms", fault["blackout_ms"])
