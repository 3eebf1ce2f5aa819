/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_FENCER_COMPAT_H
#define KMR_CLUSTER_FENCER_COMPAT_H

/*
 * Defines the names of the fencer's notifications. Pacemaker 3 still sends the
 * notifications, but its public headers no longer name them.
 *
 * Subscribing to an unknown name fails silently, so configure refuses untested
 * versions of Pacemaker. Otherwise kemarid could wait forever.
 *
 * Pacemaker 3.0.1 deprecates libstonithd for external programs, but its
 * successor has no subscription. The alternatives are worse:
 *
 * - pcmk_fence_history() must be polled while a takeover waits, and only
 *   another node's clock tells new entries from old ones. Debian 12 lacks its
 *   header. It would be the fallback.
 * - An alert agent needs configuration, starts a process at the worst moment,
 *   and does not repeat missed events.
 * - The CIB's node_state shows that a node is down, but not that it is off.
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
