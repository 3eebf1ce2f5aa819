# SPDX-License-Identifier: GPL-2.0-or-later
"""The README's demo runs to its end, with timeouts that bear any load."""

import sys

import pytest

from kmrtest import build
from kmrtest.component import run
from kmrtest.lab import cluster

pytestmark = [pytest.mark.quick, pytest.mark.parallel]


def test_demo_loses_nothing(request):
    request.addfinalizer(cluster.down)
    printed = run(sys.executable, "-m", "kmrtest.lab.demo", "--long-timeouts",
                  cwd=build.TESTS)
    assert printed.count("blackout of the client") == 3
