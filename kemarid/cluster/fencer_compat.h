/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_FENCER_COMPAT_H
#define KMR_CLUSTER_FENCER_COMPAT_H

/*
 * Pacemaker 3 has the fencer's notifications still, and no longer their
 * names: these are the old ones. A name that the fencer does not know gets no
 * error and no notification, so configure refuses a Pacemaker that was not
 * tried. Why this interface, and what comes after it: docs/design/node-fencing.md.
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
