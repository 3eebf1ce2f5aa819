/*
 * Kemari: guest RAM that outlives its QEMU
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_KEPT_MEMORY_H
#define MIGRATION_KEMARI_KEPT_MEMORY_H

/**
 * kemari_kept_memory_lock:
 *
 * Lock the memfd of the guest's RAM, if a later QEMU could reuse it.
 * Management keeps only memory on which it has seen this lock.  Called with
 * the BQL held.
 */
void kemari_kept_memory_lock(void);

#endif
