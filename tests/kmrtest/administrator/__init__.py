# SPDX-License-Identifier: GPL-2.0-or-later
"""The random administrator; see README.md."""
