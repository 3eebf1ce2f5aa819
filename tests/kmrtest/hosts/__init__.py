# SPDX-License-Identifier: GPL-2.0-or-later
"""Three complete Debian hosts. See tests/system/README.md."""
