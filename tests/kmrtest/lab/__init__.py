# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs a Pacemaker cluster on one machine. See tests/lab/README.md."""
