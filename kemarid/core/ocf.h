/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_OCF_H
#define KMR_CORE_OCF_H

/*
 * The results of the resource agent's actions, and the promotion score. They
 * are derived from the VM's state machine (pair.h) on demand, and never stored.
 *
 * Each function with a `ret_reason` returns an enum kmr_ocf. The buffer has
 * KMR_REASON_MAX bytes, and is always set if the result is not KMR_OCF_SUCCESS.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/pair.h"

/* The exit codes of the OCF Resource Agent API 1.1, and two internal ones. */
enum kmr_ocf {
    KMR_OCF_SUCCESS = 0,
    KMR_OCF_ERR_GENERIC = 1,
    KMR_OCF_ERR_INSTALLED = 5,
    KMR_OCF_ERR_CONFIGURED = 6,
    KMR_OCF_NOT_RUNNING = 7,
    KMR_OCF_RUNNING_PROMOTED = 8,
    KMR_OCF_FAILED_PROMOTED = 9,
    KMR_OCF_STILL_HERE = 75, /* for the agent: no handover has begun */
    KMR_OCF_DEGRADED = 190,
    KMR_OCF_DEGRADED_PROMOTED = 191,
    KMR_OCF_PENDING = -1, /* Ask again after the next step. */
};

/*
 * Succeeds when the node is ready for a role, or a non-promotable guest runs.
 */
int kmr_ocf_start(const struct kmr_pair *pair, char *ret_reason);

/* Succeeds when the local QEMU is dead, or if it is to keep running. */
int kmr_ocf_stop(const struct kmr_pair *pair, char *ret_reason);

/* Succeeds when the guest runs on this node. */
int kmr_ocf_promote(const struct kmr_pair *pair, char *ret_reason);

/* Returns the result of a promote that is still pending at its timeout. */
int kmr_ocf_promote_timed_out(const struct kmr_pair *pair);

/* Succeeds when this node no longer has the guest, or if that is to stay. */
int kmr_ocf_demote(const struct kmr_pair *pair, char *ret_reason);

/*
 * Succeeds when the node `target` owns the non-promotable VM. `instance` is the
 * QEMU that ran the guest when the migration was requested.
 */
int kmr_ocf_migrate_to(const struct kmr_pair *pair, const char *instance,
                       const char *target, char *ret_reason);

/* Succeeds when the migrated guest runs on this node. */
int kmr_ocf_migrate_from(const struct kmr_pair *pair, char *ret_reason);

/*
 * Reports the role that Pacemaker has assigned, as long as the guest runs
 * somewhere. A `probe` of a resource that was not started reports the actual
 * role.
 */
int kmr_ocf_monitor(const struct kmr_pair *pair, bool probe, char *ret_reason);

/*
 * Pacemaker promotes the node with the highest of these scores. For a negative
 * colocation, it subtracts the other VM's score on the same node. So the scores
 * for a boot exceed those of four standbys, and are at most half of the
 * owner's. A VM never has a standby while it may boot.
 */
#define KMR_SCORE_NONE INT32_MIN    /* stopped everywhere, or non-promotable */
#define KMR_SCORE_OWNER 10000       /* This node runs the guest. */
#define KMR_SCORE_SYNCHRONIZED 1000 /* This node has the standby. */
#define KMR_SCORE_LAST_OWNER 5000   /* The VM may boot, and last ran here. */
#define KMR_SCORE_MEMBER 4950       /* The VM may boot here. */
#define KMR_SCORE_NEVER (-1000000)  /* -INFINITY, which overrides constraints */

/* Returns this node's promotion score, one of KMR_SCORE_*. */
int32_t kmr_ocf_promotion_score(const struct kmr_pair *pair);

#endif
