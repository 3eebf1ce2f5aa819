/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_ATTR_H
#define KMR_CLUSTER_ATTR_H

/*
 * Writes transient node attributes and promotion scores to Pacemaker's
 * attribute manager. Each write runs attrd_updater with a timeout, at most
 * KMR_ATTR_CHILDREN at a time, and scores first. Only the newest value of an
 * attribute is written. A failed write is retried with back-off until it
 * succeeds or a newer value replaces it.
 *
 * A promotion score is the attribute `master-RESOURCE`. It is written directly,
 * which took 7 ms where `crm_attribute --promotion` took 470 ms.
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

/* Creates a writer. `updater` is "attrd_updater" except in tests, and must
 * outlive the writer. */
struct kmr_attr *kmr_attr_new(const char *updater);

/* Frees the writer and kills its children. Unwritten values are lost. */
void kmr_attr_free(struct kmr_attr *attr);

/* Sets an attribute of this node; value NULL removes it. Returns 0, -ENOBUFS,
 * or -EINVAL: the name or the value is too long, or has a wrong character. */
int kmr_attr_set(struct kmr_attr *attr, const char *name, const char *value);

/*
 * Like kmr_attr_set(), but writes KMR_ATTR_LATER_MS after the first unwritten
 * change, together with later changes. Each write starts a child and makes
 * Pacemaker recompute, which slows a handover. A client's median wait was 177
 * ms with the node's health written at once, 128 ms with this delay, and 136 ms
 * with an operator's handover (tests/bench/blackout.py, two cores).
 */
#define KMR_ATTR_LATER_MS 500u
int kmr_attr_set_later(struct kmr_attr *attr, const char *name,
                       const char *value);

/*
 * A score that falls is written only when it has not risen again within
 * KMR_ATTR_SETTLE_MS. A dip of some milliseconds made Pacemaker (2.1.5) begin a
 * demote, cancel the promoted instance's monitor for it, drop the demote when
 * the score came back, and never start the monitor again: from then on nobody
 * would have noticed the VM's death. The score alone never permits a boot (R8
 * in docs/design/ownership.md), so being late with a lower one is safe.
 */
#define KMR_ATTR_SETTLE_MS 700u

/* Sets the promotion score of `resource`, an id as in OCF_RESOURCE_INSTANCE.
 * Returns the same as kmr_attr_set(). */
#define KMR_ATTR_SCORE_NONE INT32_MIN /* This value deletes the score. */
int kmr_attr_set_score(struct kmr_attr *attr, const char *resource,
                       int32_t score);

/* Returns true if this score is not written yet, and no attempt has failed. */
bool kmr_attr_score_is_pending(struct kmr_attr *attr, const char *resource,
                               int32_t score);

/* Returns true if no write is queued, running or waiting for a retry. */
bool kmr_attr_is_idle(const struct kmr_attr *attr);

/* Writes all attributes again. Call this after a restart of the attribute
 * manager, which loses them. */
void kmr_attr_rewrite(struct kmr_attr *attr);

#endif
