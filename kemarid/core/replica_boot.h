/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_REPLICA_BOOT_H
#define KMR_CORE_REPLICA_BOOT_H

/*
 * With replicated disks, each node has its own copy of a VM's disks, a replica.
 * Booting from an old one would lose writes (R8 in docs/design/ownership.md).
 * So claim.c asks this module before it proposes ("claims") a boot.
 *
 * The cluster's ownership record (ownership_record.h) names the nodes whose
 * replicas are current, and the version of their data. A version is a timeline,
 * which is one unbroken history of the disks, and an epoch, which counts the
 * boots and changes of roles within it (replica.h). An "instance" is one QEMU
 * process.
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
