/*
 * Pages that stay writable between checkpoints
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_HOT_PAGES_H
#define MIGRATION_HOT_PAGES_H

/*
 * Bring the dirty log of the video memory @mr up to date, but leave all pages
 * writable.  Returns false, and does nothing, if an ordinary sync of @mr costs
 * no more.  Called with the BQL held.
 */
bool hot_pages_sync_display(MemoryRegion *mr);

#endif
