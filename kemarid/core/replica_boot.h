/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_REPLICA_BOOT_H
#define KMR_CORE_REPLICA_BOOT_H

/*
 * Decides which replica may boot a VM with replicated disks (R8).
 *
 * Safety rule R8 is defined in docs/design/ownership.md.
 */

#include "core/step.h"

/* Returns true if `instance` is the owner or the standby of `record`. */
bool kmr_replica_boot_is_in_record(const struct kmr_record *record,
                                   uint64_t instance);

/* Returns true if the replica is current, but its stored epoch is behind. */
bool kmr_replica_boot_epoch_lags(const struct kmr_pair *pair);

/* R8: returns what keeps the local replica, as last inspected, from booting. */
enum kmr_blocker kmr_replica_boot_blocker(const struct kmr_pair *pair);

/* Returns the instance that had the second current replica, or NULL. */
const struct kmr_inst *kmr_replica_boot_other_current(
    const struct kmr_pair *pair);

/* Fills in `disks.boot`. Call it when a boot claim gets its instance. */
void kmr_replica_boot_plan(struct kmr_pair *pair);

/* Sets the data version in the record `next`, which `claim` proposes. */
void kmr_replica_boot_fill_record(const struct kmr_pair *pair,
                                  enum kmr_claim claim,
                                  struct kmr_record *next);

#endif
