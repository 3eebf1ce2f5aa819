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
 * Map @size bytes of zeroes, which use memory only when touched.  Aborts on
 * failure.  The caller frees them with munmap().
 */
void *kemari_alloc_lazy(size_t size);

#endif
