/*
 * The guest memory that devices have mapped for writing
 *
 * Such memory may change at any time, but gets dirty only when it is unmapped.
 * All functions are thread-safe.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef SYSTEM_DMA_WRITES_H
#define SYSTEM_DMA_WRITES_H

/* Note that @size bytes of RAM at @host have been mapped for writing. */
void dma_writes_begin(void *host, size_t size);

/* Note that the mapping at @host has ended. */
void dma_writes_end(void *host);

/*
 * Mark the part of the @size bytes at @host dirty that is mapped for writing.
 * They must lie in one RAM block.
 */
void dma_writes_set_dirty(void *host, size_t size);

#endif
