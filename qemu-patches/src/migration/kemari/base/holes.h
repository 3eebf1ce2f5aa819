/*
 * Kemari: the pages of guest RAM that take no memory
 *
 * A hole is a page that the guest has never used, or that a balloon has
 * discarded.  It reads as zeroes, but unless the RAM is anonymous, reading
 * allocates it.  This module also has kemari_page_is_zero().
 *
 * All functions may be called in any thread.  A running guest may fill a hole
 * at any time; the dirty log then has that page.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_HOLES_H
#define MIGRATION_KEMARI_HOLES_H

/**
 * kemari_holes_find:
 *
 * Returns the holes among the @pages, of which bit 0 is the one at @host.  They
 * must lie in one RAM block.
 */
unsigned long kemari_holes_find(uint8_t *host, unsigned long pages);

/**
 * kemari_holes_peek:
 *
 * Returns the content of the @page without allocating memory for it, or NULL if
 * it is in swap.
 */
const uint8_t *kemari_holes_peek(uint8_t *page);

/**
 * kemari_holes_punch:
 *
 * Make the @size bytes of whole pages at @host read as zeroes, and free them as
 * far as their RAM block allows.
 */
void kemari_holes_punch(uint8_t *host, size_t size);

#endif
