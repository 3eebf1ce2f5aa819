/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_LINEAGE_H
#define KMR_CORE_LINEAGE_H

/*
 * Keeps unrelated ownership records apart (R11; docs/design/ownership.md).
 *
 * A VM's name does not identify its record. A host may come from another
 * cluster, or return with the record of an earlier VM whose other state files
 * were deleted. The generations of two such "lineages" are not comparable, so
 * their records are never merged. Their holders see each other as foreign, and
 * those of one lineage give up their record if the other is evidently the one
 * in use. That is as safe as the loss of their state files (R3).
 */

#include "core/pair.h"

/*
 * Returns true if this node has to give up its record for the unrelated record
 * `other`, which an online node holds.
 */
bool kmr_lineage_must_yield(const struct kmr_pair *pair,
                            const struct kmr_record *other);

/* Returns an online node whose record is unrelated to ours, or NULL. */
const char *kmr_lineage_foreign_node(const struct kmr_pair *pair);

#endif
