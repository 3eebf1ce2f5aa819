/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_KEPT_MEMORY_H
#define KMR_CORE_KEPT_MEMORY_H

/*
 * Decides how long a node keeps a guest's memory after its QEMU has ended
 * (docs/design/checkpoints.md). The engine itself finds out what that memory
 * holds, so no safety rule depends on these decisions.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/pair.h"

/* The memory itself may be why a standby fails, as with a poisoned page. */
#define KMR_KEPT_MEMORY_TRIES 3u

/* All zeros describe the memory of a running QEMU. */
struct kmr_kept_memory {
    uint64_t until_ms; /* when it expires; 0 while a QEMU uses it */
    unsigned tries;    /* standbys that got it since the last one was in sync */
};

/* Returns how long this VM's memory is kept, or 0 if it is not. */
uint32_t kmr_kept_memory_ms(const struct kmr_pair *pair);

/* Returns true if the local QEMU's memory is worth keeping from now on. */
bool kmr_kept_memory_is_due(const struct kmr_pair *pair);

/*
 * Follows the pair after a step, and at `until_ms`. Returns why the memory must
 * be discarded now, as a static string, or NULL.
 */
const char *kmr_kept_memory_step(struct kmr_kept_memory *kept,
                                 const struct kmr_pair *pair, uint64_t now_ms);

/* Notes that the memory was passed to the local standby. */
void kmr_kept_memory_reuse(struct kmr_kept_memory *kept);

/* Remembers the local QEMU's last peer. This is part of each step. */
void kmr_kept_memory_reconcile(struct kmr_pair *pair, uint64_t now_ms);

/*
 * Returns true if `peer` probably has the guest's memory. This assumes that it
 * has our settings. A wrong guess only costs a full copy.
 */
bool kmr_kept_memory_is_on(const struct kmr_pair *pair,
                           const struct kmr_peer *peer, uint64_t now_ms);

#endif
