/*
 * Guest RAM that a balloon has discarded
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_RAM_DISCARD_H
#define MIGRATION_RAM_DISCARD_H

/*
 * Note that @length bytes at @offset of @rb were discarded, so that a standby
 * frees them too.  The caller marks them dirty.  Called with the BQL held.
 */
void ram_discard_note(RAMBlock *rb, uint64_t offset, uint64_t length);

#endif
