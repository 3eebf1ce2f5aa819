# SPDX-License-Identifier: GPL-2.0-or-later
"""Tries kemarictl's guard on random clusters, without a lab."""
