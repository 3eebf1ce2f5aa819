/*
 * Kemari: comparison of guest RAM before pre-copy
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_RAM_COMPARE_H
#define MIGRATION_KEMARI_RAM_COMPARE_H

/**
 * kemari_ram_compare_register:
 *
 * Let this QEMU take part in comparisons, if its machine allows that.  Called
 * with the BQL held, before each stream.
 */
void kemari_ram_compare_register(void);

#endif
