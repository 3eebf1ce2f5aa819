# SPDX-License-Identifier: GPL-2.0-or-later
"""Random faults on three protected VMs. See README.md."""
