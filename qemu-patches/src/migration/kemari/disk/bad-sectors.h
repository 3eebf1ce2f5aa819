/*
 * Kemari: bad sectors that the guest runs into
 *
 * Management has the guest stopped after an I/O error, because the storage may
 * return.  A bad sector does not, so the guest gets that error.  Only a standby
 * with its own replica can do better, so then the guest is stopped once, for a
 * handover.
 *
 * Both functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_BAD_SECTORS_H
#define MIGRATION_KEMARI_BAD_SECTORS_H

/**
 * kemari_bad_sectors_give_up:
 *
 * Note that the guest resumes without a handover.  While this pair lasts, it
 * gets the error for each sector that has stopped it.
 */
void kemari_bad_sectors_give_up(void);

/**
 * kemari_bad_sectors_mark:
 *
 * Mark this pair's bad sectors in the write-intent bitmaps, for the last
 * checkpoint of a handover.  The next resync of this replica then rewrites
 * them, which makes a disk remap them.
 */
void kemari_bad_sectors_mark(void);

#endif
