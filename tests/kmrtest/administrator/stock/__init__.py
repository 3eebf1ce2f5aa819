# SPDX-License-Identifier: GPL-2.0-or-later
"""An administrator who runs two VMs, and mistreats the cluster around them."""
