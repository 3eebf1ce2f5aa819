/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_DBUS_POLICY_H
#define KMR_DAEMON_DBUS_POLICY_H

/* Maintains the policy for libvirt-dbus (docs/design/operations.md). */

#include "daemon/context.h"

/* Updates the policy now and then periodically, if libvirt-dbus is there. */
void kmr_dbus_policy_start(struct kmr_daemon *daemon);

#endif
