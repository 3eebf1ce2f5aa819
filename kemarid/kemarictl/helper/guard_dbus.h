/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_GUARD_DBUS_H
#define KMR_KEMARICTL_HELPER_GUARD_DBUS_H

#include "kemarictl/util/command.h"

/*
 * Implements `kemarictl guard-dbus`. It updates the D-Bus policy that keeps
 * cockpit-machines from deleting or changing a VM. See docs/design/guard.md.
 */
int kmr_ctl_guard_dbus_run(const struct kmr_ctl_args *args);

#endif
