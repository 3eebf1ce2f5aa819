# SPDX-License-Identifier: GPL-2.0-or-later
"""Loads the plugins and fixtures of kmrtest."""

import pytest

pytest.register_assert_rewrite("kmrtest")

pytest_plugins = [
    "kmrtest.plugin.selection",
    "kmrtest.plugin.failures",
    "kmrtest.plugin.results",
    "kmrtest.plugin.report",
    "kmrtest.plugin.scheduling",
    "kmrtest.plugin.nested",
    "kmrtest.plugin.offline",
    "kmrtest.component",
    "kmrtest.engine.fixtures",
    "kmrtest.engine.guest_fixtures",
    "kmrtest.lab.fixtures",
    "pytester",
]
