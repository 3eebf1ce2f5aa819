/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_PACEMAKER_H
#define KMR_KEMARICTL_VM_PACEMAKER_H

/*
 * Pacemaker's view in a snapshot of the cluster. kemarid knows only the actual
 * state of a VM; Pacemaker knows the intended one.
 */

#include "kemarictl/vm/cluster.h"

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

/* Returns the <node> called `name` in crm_mon's output, or NULL. */
const xmlNode *kmr_ctl_pacemaker_node(const struct kmr_ctl_cluster *cluster,
                                      const char *name);

/* Returns the overview's word for the state of a node, such as "online". */
const char *kmr_ctl_pacemaker_node_state(const struct kmr_ctl_cluster *cluster,
                                         const char *name);

/* Returns true if Pacemaker is known to be stopped or stopping on `node`. */
bool kmr_ctl_pacemaker_is_down(const struct kmr_ctl_cluster *cluster,
                               const char *node);

/*
 * Returns a scratch text with a lost node that Pacemaker has yet to fence, and
 * with what to do. Without such a node, it returns NULL.
 */
const char *kmr_ctl_pacemaker_explain_unfenced(
    const struct kmr_ctl_cluster *cluster);

/* Why Pacemaker leaves a resource alone. The texts are scratch values. */
struct kmr_ctl_unmanaged {
    const char *cause;
    const char *command; /* It ends that, or shows more. */
    const char *owner;   /* the resource whose option it is, or NULL */
};

/* Explains that by the maintenance of the cluster, or else of `node` or "". */
struct kmr_ctl_unmanaged kmr_ctl_pacemaker_explain_maintenance(
    const struct kmr_ctl_cluster *cluster, const char *node);

/* Explains that for the <primitive> of a VM that is not managed. */
struct kmr_ctl_unmanaged kmr_ctl_pacemaker_explain_unmanaged(
    const struct kmr_ctl_cluster *cluster, const xmlNode *primitive);

/* Returns true if crm_mon says that stonith-enabled is false. */
bool kmr_ctl_pacemaker_lacks_fencing(const struct kmr_ctl_cluster *cluster);

/* Counts the working devices in crm_mon's <resources>. A clone counts once. */
unsigned kmr_ctl_pacemaker_fence_devices(const xmlNode *resources);

/* Returns the configured state of `pair`, an entry of kemarid's status. */
enum kmr_ctl_target kmr_ctl_pacemaker_target_of(
    const struct kmr_ctl_cluster *cluster, const struct kmr_info_pair *pair);

/*
 * Returns true if the VM is down and its resource was deleted. kemarid keeps
 * the ownership record of such a VM, in case it is configured again.
 */
bool kmr_ctl_pacemaker_is_deleted(const struct kmr_ctl_cluster *cluster,
                                  const struct kmr_info_pair *pair);

#endif
