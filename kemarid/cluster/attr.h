/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_ATTR_H
#define KMR_CLUSTER_ATTR_H

/*
 * Node attributes and promotion scores, through Pacemaker's attribute
 * manager (transient: they end with the node's membership). Each write is a
 * child (attrd_updater) with a deadline; at most KMR_ATTR_CHILDREN at a time.
 * Only the newest value of a name is ever written (coalescing); a failed
 * write is retried with back-off until it succeeds or a newer value replaces
 * it. Setting what is already written does nothing. Scores are written first.
 *
 * A promotion score is the node attribute `master-RSC` of Pacemaker 2.1
 * (what crm_attribute --promotion writes, with lifetime reboot, after asking
 * the cluster for more than is needed here: 470 ms against 7, measured).
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_ATTR_NAME_MAX 128
#define KMR_ATTR_VALUE_MAX 256
#define KMR_ATTR_NAMES_MAX 4096
#define KMR_ATTR_CHILDREN 4
/* Within these bounds a child gets four times as long as the last one took. */
#define KMR_ATTR_TIMEOUT_MS 5000u
#define KMR_ATTR_TIMEOUT_MAX_MS 300000u

struct kmr_attr;

/* `updater`: the program, "attrd_updater" except in tests; not copied. */
struct kmr_attr *kmr_attr_new(const char *updater);

/* Kills children; what was not written is lost. */
void kmr_attr_free(struct kmr_attr *attr);

/* Sets an attribute of this node; value NULL removes it. Returns 0, -ENOBUFS,
 * or -EINVAL: the name or the value is too long, or has a wrong character. */
int kmr_attr_set(struct kmr_attr *attr, const char *name, const char *value);

/*
 * The same, but writes KMR_ATTR_LATER_MS after the first unwritten change,
 * together with later changes. Each write starts a child and makes Pacemaker
 * recompute, which slows a handover. A client's median wait was 177 ms with the
 * node's health written at once, 128 ms with this delay, and 136 ms with an
 * operator's handover (tests/bench/blackout.py, two cores).
 */
#define KMR_ATTR_LATER_MS 500u
int kmr_attr_set_later(struct kmr_attr *attr, const char *name,
                       const char *value);

/*
 * A score that falls is written only when it has not risen again within
 * KMR_ATTR_SETTLE_MS. A dip of some milliseconds made Pacemaker (2.1.5) begin
 * a demote, cancel the promoted instance's monitor for it, drop the demote
 * when the score came back, and never start the monitor again: from then on
 * nobody would have noticed the VM's death. The score is a hint (R8), so being
 * late with a lower one is safe.
 */
#define KMR_ATTR_SETTLE_MS 700u

/* Promotion score of a resource (its id as OCF_RESOURCE_INSTANCE has it). */
#define KMR_ATTR_SCORE_NONE INT32_MIN /* remove: this copy has no score */
int kmr_attr_set_score(struct kmr_attr *attr, const char *resource,
                       int32_t score);

/* The attribute manager does not have this score yet, and no write of the score
 * has failed. */
bool kmr_attr_score_is_pending(struct kmr_attr *attr, const char *resource,
                               int32_t score);

/* Nothing waits, runs or is to be retried. */
bool kmr_attr_is_idle(const struct kmr_attr *attr);

/* Writes everything once more: after the attribute manager or the cluster on
 * this node was restarted (it forgets). */
void kmr_attr_rewrite(struct kmr_attr *attr);

#endif
