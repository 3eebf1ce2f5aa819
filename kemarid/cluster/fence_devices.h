/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_FENCE_DEVICES_H
#define KMR_CLUSTER_FENCE_DEVICES_H

/*
 * Derives from Pacemaker's configuration how a node would be fenced. `config`
 * is the CIB's <configuration>, and `target` is a node's name. A device that
 * lists no hosts finds them by itself, and is assumed to reach every node.
 */

#include <libxml/tree.h>

/* Returns true if the device with this ID may be relied on. */
typedef bool kmr_fence_devices_filter(const char *id, const void *data);

/*
 * Returns true if the enabled devices can fence `target` after it has died. The
 * optional `works`, which gets `data`, excludes further devices. SBD's watchdog
 * does not count.
 */
bool kmr_fence_devices_cover(const xmlNode *config, const char *target,
                             kmr_fence_devices_filter *works, const void *data);

/* Returns true unless a fence_watchdog device leaves `target` out. */
bool kmr_fence_devices_allow_watchdog(const xmlNode *config,
                                      const char *target);

/* Why the success of a device does not prove that its target is dead. */
enum kmr_fence_doubt {
    KMR_FENCE_DOUBT_NONE,
    KMR_FENCE_DOUBT_FABRIC, /* It only isolates the node. */
    KMR_FENCE_DOUBT_CYCLE,  /* It does not wait for the power to go. */
    KMR_FENCE_DOUBT_ACTION, /* Its action is another one, such as "diag". */
};

/*
 * Tells whether the fencing of `target` can succeed while its QEMUs still run.
 * If so, `ret_device` gets the ID of such a device, to g_free(). A fencing
 * level is harmless if one of its devices is beyond doubt. `listed` names
 * further fabric devices, separated by spaces or commas.
 */
enum kmr_fence_doubt kmr_fence_devices_doubt(const xmlNode *config,
                                             const char *target,
                                             const char *listed,
                                             char **ret_device);

#endif
