# SPDX-License-Identifier: GPL-2.0-or-later
"""Extends pytest with tiers, test names, failure logs and a report."""
