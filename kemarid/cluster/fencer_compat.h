/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_FENCER_COMPAT_H
#define KMR_CLUSTER_FENCER_COMPAT_H

/*
 * Defines the names of the fencer's notifications. Pacemaker 3 still sends the
 * notifications, but its public headers no longer name them.
 *
 * Subscribing to an unknown name fails silently, so configure refuses untested
 * versions of Pacemaker. docs/develop/pitfalls.md explains why kemarid uses
 * this interface.
 */
#include <crm/stonith-ng.h>

#ifndef T_STONITH_NOTIFY_DISCONNECT
#define T_STONITH_NOTIFY_DISCONNECT "st_notify_disconnect"
#endif
#ifndef T_STONITH_NOTIFY_FENCE
#define T_STONITH_NOTIFY_FENCE "st_notify_fence"
#endif
#ifndef T_STONITH_NOTIFY_HISTORY
#define T_STONITH_NOTIFY_HISTORY "st_notify_history"
#endif
#ifndef T_STONITH_NOTIFY_HISTORY_SYNCED
#define T_STONITH_NOTIFY_HISTORY_SYNCED "st_notify_history_synced"
#endif

#endif
