# SPDX-License-Identifier: GPL-2.0-or-later
"""The library and the fixtures of Kemari's tests. See tests/README.md."""
