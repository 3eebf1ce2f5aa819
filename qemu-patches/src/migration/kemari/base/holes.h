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

/* The CRC-32 of a page of zeroes */
#define KEMARI_HOLE_CRC 0xc71c0011

/**
 * kemari_holes_checksum:
 *
 * Store the CRC-32 of each of the @n pages at @host in @crcs, without reading a
 * hole.  @n is from 1 to BITS_PER_LONG.  Returns the pages that are left out,
 * because they are in swap.
 */
unsigned long kemari_holes_checksum(uint8_t *host, unsigned n, uint32_t *crcs);

/**
 * kemari_holes_punch:
 *
 * Make the @size bytes of whole pages at @host read as zeroes, and free them as
 * far as their RAM block allows.
 */
void kemari_holes_punch(uint8_t *host, size_t size);

#endif
