/*
 * Kemari: large buffers that use memory only where they are touched
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_LAZY_ALLOC_H
#define MIGRATION_KEMARI_LAZY_ALLOC_H

/**
 * kemari_alloc_lazy:
 *
 * Map @size bytes of zeroes, which use memory only when touched, even if QEMU
 * locks its memory.  Returns NULL on failure.
 */
void *kemari_alloc_lazy(size_t size, Error **errp);

/**
 * kemari_free_lazy:
 *
 * Unmap the @size bytes at @p, unless that is NULL.
 */
void kemari_free_lazy(void *p, size_t size);

#endif
