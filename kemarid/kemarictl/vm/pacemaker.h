/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_PACEMAKER_H
#define KMR_KEMARICTL_VM_PACEMAKER_H

/*
 * Pacemaker's view of the cluster, from crm_mon(8). kemarid knows only the
 * actual state of a VM; Pacemaker knows the intended one. The output of crm_mon
 * is cached for 30 s, and refreshing it blocks for up to 10 s.
 */

#include <stdbool.h>

#include <libxml/tree.h>

#include "common/info.h"

/* The options that each clone gets; see ocf_kemari_vm(7). */
#define KMR_CTL_META                                   \
    "notify=true interleave=true failure-timeout=60s " \
    "resource-stickiness=INFINITY allow-unhealthy-nodes=true clone-min=1"

/* The state that the cluster configuration intends for a VM. */
enum kmr_ctl_target {
    KMR_CTL_TARGET_UNKNOWN,       /* Pacemaker is unreachable. */
    KMR_CTL_TARGET_NONE,          /* The VM has no resource. */
    KMR_CTL_TARGET_STOPPED,       /* The resource is disabled. */
    KMR_CTL_TARGET_NONPROMOTABLE, /* The VM should run without a standby. */
    KMR_CTL_TARGET_PROMOTABLE,    /* The VM should be protected. */
};

/* Starts the next refresh now, if one is due. The caller will soon need it. */
void kmr_ctl_pacemaker_prefetch(void);

/* Refreshes the cache early, if it is older than `max_age_s`. */
void kmr_ctl_pacemaker_refresh(unsigned max_age_s, unsigned timeout_s);

/*
 * Returns the element "summary", "nodes" or "resources" of crm_mon's output, or
 * NULL. The element is valid until the cache is refreshed.
 */
const xmlNode *kmr_ctl_pacemaker_section(const char *name);

/* Returns true if Pacemaker is known to be stopped or stopping on `node`. */
bool kmr_ctl_pacemaker_is_down_on(const char *node);

/* Counts the working fence devices in `resources`. A clone counts once. */
unsigned kmr_ctl_pacemaker_fence_devices(const xmlNode *resources);

/* Returns the ID of each instance of a VM's resource, for g_strfreev(). */
GStrv kmr_ctl_pacemaker_vms(void);

/* Returns the intended state of `pair`, an entry of kemarid's status. */
enum kmr_ctl_target kmr_ctl_pacemaker_target(const struct kmr_info_pair *pair);

/* Returns true if the cluster property stonith-enabled is false. */
bool kmr_ctl_pacemaker_fencing_is_disabled(void);

#endif
