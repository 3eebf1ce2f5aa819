/*
 * Kemari: guest RAM that outlives its QEMU
 *
 * All functions are called with the BQL held, unless noted otherwise.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_KEPT_MEMORY_H
#define MIGRATION_KEMARI_KEPT_MEMORY_H

#include "qemu/uuid.h"

/**
 * kemari_kept_memory_check_disks:
 *
 * Forbid the reuse of the RAM if a hotplugged disk has made that unsafe.
 */
void kemari_kept_memory_check_disks(void);

/**
 * kemari_kept_memory_stamp:
 *
 * Store the log of ram-log.h with the RAM, for the next QEMU.  Until the stamp
 * is removed, only the primary's pages may be written to the RAM.
 */
void kemari_kept_memory_stamp(void);

/**
 * kemari_kept_memory_unstamp:
 *
 * Remove the stamp, before this QEMU writes to the RAM by itself.
 */
void kemari_kept_memory_unstamp(void);

/**
 * kemari_kept_memory_dedicate:
 *
 * Remove the stamp, and refuse to replace the RAM, before a feed writes to it.
 */
void kemari_kept_memory_dedicate(void);

/**
 * kemari_kept_memory_resume:
 *
 * Returns the log that the previous QEMU has stored for @pair, or NULL.  The
 * primary has a log for @pair, too, so the stamp stays valid while this standby
 * receives pages.
 */
const unsigned long *kemari_kept_memory_resume(const QemuUUID *pair);

/**
 * kemari_kept_memory_failed_over:
 *
 * End the log of ram-log.h if it would cost the guest its huge pages.  Call
 * this in an unplanned takeover, before the guest runs.
 */
void kemari_kept_memory_failed_over(void);

/**
 * kemari_kept_memory_find_data:
 *
 * Set the bit in @pages for each page of @rb that is not a hole.  Reading a
 * hole of a memfd would allocate it.  Called in any thread, without the BQL.
 */
void kemari_kept_memory_find_data(RAMBlock *rb, unsigned long *pages);

#endif
