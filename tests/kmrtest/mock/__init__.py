# SPDX-License-Identifier: GPL-2.0-or-later
"""A cluster for kemarictl that has no guests, and starts in a second."""
