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
typedef bool kmr_fence_devices_filter(const char *id);

/*
 * Returns true if the enabled devices can fence `target` after it has died. The
 * optional `works` excludes further devices. SBD's watchdog does not count.
 */
bool kmr_fence_devices_cover(const xmlNode *config, const char *target,
                             kmr_fence_devices_filter *works);

/* Returns true unless a fence_watchdog device leaves `target` out. */
bool kmr_fence_devices_allow_watchdog(const xmlNode *config,
                                      const char *target);

/*
 * Returns the ID of a fabric device by which the fencing of `target` can
 * succeed while its QEMUs keep running, to g_free(), or NULL. A fencing level
 * that also has a power device is harmless. `listed` names further fabric
 * devices, separated by spaces or commas.
 */
char *kmr_fence_devices_find_fabric(const xmlNode *config, const char *target,
                                    const char *listed);

#endif
