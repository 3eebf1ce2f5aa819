# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs Pacemaker's scheduler on a CIB in a file, without a cluster."""
