# SPDX-License-Identifier: GPL-2.0-or-later
"""Drives the patched QEMU directly over QMP, without a cluster."""
