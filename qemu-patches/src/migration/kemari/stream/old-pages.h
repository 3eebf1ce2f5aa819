/*
 * Kemari: receiving pages from a primary of Kemari 0.2
 *
 * A guest leaves that release's QEMU by a handover to a new standby, which must
 * therefore read stream version 26.  There, a checkpoint has a table of page
 * IDs, and then XBZRLE deltas against a cache that both sides keep.  The device
 * state's whole pages and the inline data of writes pass through that cache,
 * too.  Nothing is ever sent in this format.
 *
 * All functions are called in the standby's stream thread.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_OLD_PAGES_H
#define MIGRATION_KEMARI_OLD_PAGES_H

#include "io/channel.h"
#include "checkpoint.h"

/* Called when the count of received pages has risen from @before to @now. */
typedef bool KemariProgressFunc(QIOChannel *ioc, uint64_t before, uint64_t now,
                                Error **errp);

/**
 * kemari_old_pages_begin:
 *
 * Expect the old format.  @ram is from kemari_records_list_ram().
 */
bool kemari_old_pages_begin(const GArray *ram, Error **errp);

/**
 * kemari_old_pages_end:
 *
 * Undo kemari_old_pages_begin(), if it was called.
 */
void kemari_old_pages_end(void);

/**
 * kemari_old_pages_are_used:
 *
 * Returns true between those two calls.
 */
bool kemari_old_pages_are_used(void);

/**
 * kemari_old_pages_recv:
 *
 * Receive the table and @n pages of @ram, and add them to @c as changes.
 * kemari_old_pages_recv_data() must follow, for the device state.
 */
bool kemari_old_pages_recv(QIOChannel *ioc, KemariCheckpoint *c, uint32_t n,
                           const GArray *ram, KemariProgressFunc *progress,
                           Error **errp);

/**
 * kemari_old_pages_recv_data:
 *
 * Receive @len bytes of the state of the @devices, or else of inline data.
 */
bool kemari_old_pages_recv_data(QIOChannel *ioc, bool devices, uint8_t *data,
                                size_t len, Error **errp);

#endif
